package files

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/charset"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/storage/objstore"
)

// Bounds of what a source has in memory.
const (
	batchRecords   = 1000
	batchBytes     = 1 << 20
	mostListed     = 100_000 // new files of which a look takes note; the next look finds the others
	describeListed = 5000    // files that CREATE lists, to notice the metadata of a table
)

// source reads the files of a folder, each once, in the order of their names, and those that come as they come.
type source struct {
	spec     connect.SourceSpec
	store    Store
	folder   string
	match    string
	every    time.Duration
	encoding charset.Encoding

	done    doneFiles
	current place // in the file that is being read
}

// place is the position of the split "file".
type place struct {
	Name    string `json:"file"`
	Row     int64  `json:"row"`               // the number of records that were read
	Version uint32 `json:"version,omitempty"` // see versionOf; 0 in positions of earlier releases
}

// currentSplit has the place in the file that is being read.
const currentSplit = "file"

// OpenSource returns a source of files.
func OpenSource(ctx context.Context, spec connect.SourceSpec, open Opener) (connect.Source, error) {
	o := spec.Options
	s := &source{spec: spec, match: o.Text("match"), every: max(o.Duration("every"), 100*time.Millisecond)}
	var err error
	if s.encoding, err = charset.Find(o.Text("encoding")); err != nil {
		return nil, &connect.OptionError{Option: "encoding", Message: err.Error()}
	}
	if s.store, s.folder, err = open(ctx, o, o.Text("path")); err != nil {
		return nil, err
	}
	if i := strings.IndexAny(s.folder, "*?["); i >= 0 && s.match == "" { // path = 'incoming/*.csv'
		i = strings.LastIndexByte(s.folder[:i], '/')
		s.folder, s.match = s.folder[:max(i, 0)], s.folder[i+1:]
		if !strings.Contains(s.match, "/") {
			s.match = "./" + s.match // in this folder alone
		}
	}
	if _, err := path.Match(s.match, ""); err != nil {
		return nil, errors.Join(&connect.OptionError{Option: "match", Message: fmt.Sprintf("malformed pattern %q", s.match), Hint: "write a pattern such as *.csv or 2026-*/*.json"}, s.store.Close())
	}
	return s, nil
}

// below returns a name without the source's folder.
func (s *source) below(name string) string {
	return strings.TrimPrefix(strings.TrimPrefix(name, s.folder), "/")
}

// Hidden reports whether Hadoop's convention hides a relative path.
func Hidden(name string) bool {
	for part := range strings.SplitSeq(name, "/") {
		if strings.HasPrefix(part, ".") || strings.HasPrefix(part, "_") && !strings.Contains(part, "=") {
			return true
		}
	}
	return false
}

// tableLog matches the metadata of an Iceberg, Delta Lake or Hudi table.
var tableLog = regexp.MustCompile(`(^|/)(metadata/[^/]*\.metadata\.json|_delta_log/\d{20}\.json|\.hoodie/hoodie\.properties)$`)

// wants reports whether a file is to be read. Hidden files and files that are being copied are not.
func (s *source) wants(e objstore.Entry) bool {
	below := s.below(e.Name)
	if e.Size == 0 || strings.HasSuffix(below, "._COPYING_") || strings.HasSuffix(below, ".tmp") || Hidden(below) {
		return false
	}
	switch {
	case s.match == "":
		return true
	case !strings.Contains(s.match, "/"):
		below = path.Base(below)
	}
	ok, _ := path.Match(strings.TrimPrefix(s.match, "./"), below)
	return ok
}

// look calls fn for each file to be read. The path may name a single file.
func (s *source) look(ctx context.Context, fn func(objstore.Entry) error) error {
	found := false
	err := s.store.List(ctx, s.folder, func(e objstore.Entry) error {
		found = true
		if s.match == "" && tableLog.MatchString(s.below(e.Name)) {
			return fault.New(fault.Unsupported, "%s belongs to an Iceberg, Delta Lake or Hudi table, whose files include deleted and uncommitted rows; "+
				"read an export of the table, or select files with the option match", s.store.URL(e.Name))
		}
		if !s.wants(e) {
			return nil
		}
		return fn(e)
	})
	if found || s.folder == "" || connect.IsOutage(err) || ctx.Err() != nil {
		return err
	}
	// A policy for a single file denies the listing, and a policy for a directory denies this request. Either answer suffices.
	e, statErr := s.store.Stat(ctx, s.folder)
	switch {
	case connect.IsOutage(statErr):
		return statErr
	case statErr != nil:
		return err
	case e.Size == 0:
		return nil
	}
	return fn(e)
}

var errEnough = errors.New("enough")

// Describe reads the columns of the first file, where it is one of Parquet.
func (s *source) Describe(ctx context.Context) (*connect.Description, error) {
	if err := vet(ctx, s.store, s.folder); err != nil {
		return nil, err
	}
	d := &connect.Description{Format: formats.JSON, Splits: 1}
	if s.spec.Format == formats.Raw {
		d.Format = formats.Raw
	}
	first, listed := "", 0
	err := s.look(ctx, func(e objstore.Entry) error {
		first = cmp.Or(first, e.Name)
		if listed++; listed == describeListed {
			return errEnough
		}
		return nil
	})
	if err != nil && !errors.Is(err, errEnough) {
		return nil, err
	}
	if first == "" {
		d.Notice = fmt.Sprintf("there are no files yet in %s", s.store.URL(s.folder))
	}
	if len(s.spec.Columns) > 0 || d.Format == formats.Raw {
		return d, nil
	}
	if first != "" {
		d.Columns, err = s.columnsOf(ctx, first)
		if err != nil {
			return nil, err
		}
	}
	if len(d.Columns) == 0 {
		return nil, fault.New(fault.Invalid, "declare the columns; they can be inferred only from Parquet files, and %s is not one", s.store.URL(cmp.Or(first, s.folder)))
	}
	return d, nil
}

func (s *source) columnsOf(ctx context.Context, name string) (record.Schema, error) {
	r, err := s.store.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	in := &watched{r: r}
	begin := make([]byte, len(parquetMagic))
	if _, err := io.ReadFull(in, begin); in.err != nil || err != nil || string(begin) != parquetMagic {
		return nil, in.err
	}
	p, err := newParquetRecords(io.MultiReader(strings.NewReader(parquetMagic), in), fileSpec{name: name})
	if err != nil {
		return nil, cmp.Or(in.err, err)
	}
	defer p.close()
	columns := p.file.Schema()
	for part := range strings.SplitSeq(s.below(path.Dir(name)), "/") { // region=north
		if column, _, ok := strings.Cut(part, "="); ok && columns.Index(unescape(column)) < 0 {
			columns = append(columns, record.Field{Name: unescape(column), Type: record.Text})
		}
	}
	return columns, nil
}

func (s *source) Read(ctx context.Context, from connect.Positions, to connect.Intake) error {
	if err := s.done.load(from); err != nil {
		return err
	}
	if text := from[currentSplit]; text != "" {
		if err := json.Unmarshal([]byte(text), &s.current); err != nil {
			return fault.Wrap(fault.Corrupted, err, "the position %q cannot be read", text)
		}
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-timer.C:
		}
		more, err := s.readNew(ctx, to)
		if err != nil {
			return err
		}
		wait := s.every
		if more {
			wait = 0
		}
		timer.Reset(wait)
	}
}

// readNew reads the new files, and reports those that have changed. more is true if it left some for the next call.
func (s *source) readNew(ctx context.Context, to connect.Intake) (more bool, err error) {
	var files []objstore.Entry
	begun := false
	s.done.beginListing()
	err = s.look(ctx, func(e objstore.Entry) error {
		switch state := s.done.see(e); {
		case state == fileRead:
		case e.Name == s.current.Name: // it comes first, because the position has room for only one unfinished file
			files, begun = slices.Insert(files, 0, e), true
		case len(files) < mostListed:
			files = append(files, e)
		default:
			more = true
		}
		return nil
	})
	if err != nil {
		return false, err
	}
	s.done.endListing()
	if !begun && s.current.Name != "" {
		if err := s.abandon(ctx, to); err != nil {
			return false, err
		}
	}
	for _, e := range files {
		to.Behind(currentSplit, -1, time.Since(e.Modified))
		if err := s.handle(ctx, e, to); err != nil {
			return false, err
		}
	}
	to.Behind(currentSplit, 0, 0)
	return more, nil
}

// abandon gives up the unfinished file, which has disappeared.
func (s *source) abandon(ctx context.Context, to connect.Intake) error {
	if s.current.Row > 0 && !s.done.has(s.current) { // a crash can leave the place in a file that is complete
		if err := s.report(ctx, to, errors.New("the file was deleted before it was read to its end")); err != nil {
			return err
		}
	}
	s.current = place{}
	to.Reached(currentSplit, "")
	return nil
}

// errChanged is the reason for not reading a file whose rows may partly be in the stream already.
var errChanged = errors.New("the file changed after it had been read, and its new contents are ignored; to load them, copy the file to a new name")

// handle reads a file, or makes a dead letter that says why it cannot be read.
func (s *source) handle(ctx context.Context, e objstore.Entry, to connect.Intake) (err error) {
	state, version := s.done.see(e), versionOf(e)
	if state == fileNew && s.done.full() {
		return fault.New(fault.Exhausted, "%s has more than %d files that were read; delete or move old ones", s.store.URL(s.folder), mostDone)
	}
	resumed := s.current.Name == e.Name
	if !resumed {
		s.current = place{Name: e.Name}
	}
	if resumed && s.current.Version != 0 && s.current.Version != version || !resumed && state == fileChanged {
		err = &brokenFile{errChanged}
	} else {
		s.current.Version = version
		err = s.readFile(ctx, e, to)
	}
	if errors.Is(err, objstore.ErrMissing) {
		return s.abandon(ctx, to)
	}
	if broken, ok := errors.AsType[*brokenFile](err); ok {
		err = s.report(ctx, to, broken.err)
	}
	if err != nil {
		return err
	}
	s.done.add(e, to)
	s.current = place{}
	to.Reached(currentSplit, "")
	return nil
}

// report shows that the rest of the current file is not read, in a dead letter and in the source's last error.
func (s *source) report(ctx context.Context, to connect.Intake, reason error) error {
	letter := s.deadLetter(fmt.Sprintf("after %d records", s.current.Row), reason)
	s.spec.Log.Warn("a file cannot be read", "file", s.store.URL(s.current.Name), "after", s.current.Row, "error", reason)
	if user, ok := to.(connect.Teller); ok {
		user.Tell(string(letter.Value))
	}
	return to.Send(ctx, letter)
}

// readFile reads a file from the current place on. A *brokenFile means that the rest cannot be read.
func (s *source) readFile(ctx context.Context, e objstore.Entry, to connect.Intake) error {
	r, err := s.store.Open(ctx, e.Name)
	if err != nil {
		return err
	}
	defer r.Close()
	in := &watched{r: r}
	f, err := openRecords(in, s.fileSpec(e.Name))
	if err == nil {
		err = s.send(ctx, f, in, to)
		f.close()
	}
	return cmp.Or(in.err, err) // a failure of the store says nothing about the file
}

func (s *source) fileSpec(name string) fileSpec {
	return fileSpec{
		name: name, columns: s.spec.Columns, raw: s.spec.Format == formats.Raw, encoding: s.encoding, dates: s.spec.Dates,
		folders: folderValues(s.below(path.Dir(name)), s.spec.Columns),
	}
}

// deadLetter says where and why the current file cannot be read.
func (s *source) deadLetter(where string, err error) connect.Record {
	text := connect.ValidText(fmt.Sprintf("%s, %s: %v", s.store.URL(s.current.Name), where, err))
	return connect.Record{Value: []byte(text), Invalid: errors.New(text)}
}

// send hands over the records after the current place.
func (s *source) send(ctx context.Context, f records, in *watched, to connect.Intake) error {
	if err := f.skip(s.current.Row); errors.Is(err, io.EOF) {
		return &brokenFile{errChanged}
	} else if err != nil {
		return err
	}
	batch, size := make([]connect.Record, 0, batchRecords), 0
	flush := func() error {
		if len(batch) == 0 {
			return nil
		}
		if err := to.Send(ctx, batch...); err != nil {
			return err
		}
		s.current.Row += int64(len(batch))
		batch, size = batch[:0], 0
		at, err := json.Marshal(s.current)
		to.Reached(currentSplit, string(at))
		return err
	}
	for {
		value, err := f.next()
		var bad *datafile.LineError
		switch {
		case errors.Is(err, io.EOF) && in.err == nil:
			return flush()
		case in.err != nil:
			return in.err
		case errors.As(err, &bad):
			batch = append(batch, s.deadLetter(f.where(), bad))
		case err != nil:
			return cmp.Or(flush(), err)
		default:
			batch = append(batch, connect.Record{Value: slices.Clone(value)})
		}
		if size += len(batch[len(batch)-1].Value); len(batch) == batchRecords || size >= batchBytes {
			if err := flush(); err != nil {
				return err
			}
		}
	}
}

// Confirm has nothing to do: files stay.
func (s *source) Confirm(context.Context, connect.Positions) error { return nil }

func (s *source) Close() error { return s.store.Close() }

// watched remembers the error of a store, which readers of formats may wrap or hide.
type watched struct {
	r   io.Reader
	err error
}

func (w *watched) Read(p []byte) (int, error) {
	n, err := w.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		w.err = err
	}
	return n, err
}
