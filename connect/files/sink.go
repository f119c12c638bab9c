package files

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage/objstore"
)

// Columns of the envelope "changes".
const (
	opColumn   = "_op"
	tickColumn = "_tick"
)

// sink writes plain files. It gathers commits until a file is large or old enough. It then records the tick in the journal, writes the files, and records
// that they are complete. After a crash in between, the same changes arrive again, and the missing files are written.
type sink struct {
	spec    connect.SinkSpec
	store   Store
	layout  *layout
	changes bool // the envelope
	journal journal
	set     *fileSet
	roll    rolling
	again   uint64    // the tick of files that an earlier writer may have written in part, or 0
	started bool      // Write has been called
	probed  time.Time // when the journal was last known to exist
	notices []string
	row     []record.Value
	now     func() time.Time
}

// OpenSink returns a sink of files.
func OpenSink(ctx context.Context, spec connect.SinkSpec, open Opener) (connect.Sink, error) {
	format := spec.Options.Text("format")
	switch {
	case spec.Options.Has("table") && format != "iceberg":
		return nil, &connect.OptionError{Option: "table", Message: "the option table requires format = 'iceberg'"}
	case !spec.Options.Has("table") && !spec.Options.Has("path"):
		return nil, &connect.OptionError{Option: "path", Message: "the option path is missing", Hint: "write the directory of the files, such as path = 'lake/hot'"}
	case format == "iceberg":
		return openTable(ctx, spec, open)
	}
	compression, err := compressionOf(spec.Options, format)
	if err != nil {
		return nil, err
	}
	s := &sink{spec: spec, now: time.Now, roll: newRolling(spec.Options), changes: len(spec.Key) > 0}
	if e := spec.Options.Text("envelope"); e != "" {
		s.changes = e == "changes"
	}
	columns := spec.Columns
	if s.changes {
		if columns.Index(opColumn) >= 0 || columns.Index(tickColumn) >= 0 {
			return nil, &connect.OptionError{Option: "envelope", Message: "the envelope 'changes' adds the columns _op and _tick, and the rows already have one of them", Hint: "rename that column"}
		}
		columns = append(columns[:len(columns):len(columns)], record.Field{Name: opColumn, Type: record.Text}, record.Field{Name: tickColumn, Type: record.BigInt})
	}
	if s.layout, err = newLayout(spec.Options, columns, format, compression); err != nil {
		return nil, err
	}
	if s.changes {
		for _, p := range s.layout.partitions {
			if !slices.Contains(spec.Key, p.column) {
				return nil, &connect.OptionError{Option: "partition_by", Message: fmt.Sprintf("%s is not part of the key, so a deletion could not be written to the row's directory", columns[p.column].Name)}
			}
		}
	}
	if s.store, s.layout.root, err = open(ctx, spec.Options, spec.Options.Text("path")); err != nil {
		return nil, err
	}
	s.journal = journal{store: s.store, folder: path.Join(s.layout.root, journalFolder, spec.ID)}
	s.set = newFileSet(s.store, s.layout)
	if format == "parquet" {
		s.notices = roundingNotice(spec)
	}
	return s, nil
}

var notInNames = regexp.MustCompile(`[^\pL\pN_-]+`)

// fileName makes a sink's name one that files can have everywhere, and that nobody passes over.
func fileName(name string) string {
	name = strings.TrimLeft(notInNames.ReplaceAllString(name, "-"), "_-")
	if name == "" {
		return "rows"
	}
	return name
}

// newLayout returns how rows of columns are kept.
func newLayout(o connect.Options, columns record.Schema, format, compression string) (*layout, error) {
	partitions, err := parsePartitions(o.List("partition_by"), columns)
	if err != nil {
		return nil, err
	}
	l := &layout{partitions: partitions}
	// What a folder says isn't in its files, as with Hive and Spark.
	inFolder := map[int]bool{}
	for _, p := range partitions {
		inFolder[p.column] = inFolder[p.column] || p.layout == ""
	}
	var kept record.Schema
	for i, c := range columns {
		if !inFolder[i] {
			l.columns, kept = append(l.columns, i), append(kept, c)
		}
	}
	if len(kept) == 0 {
		return nil, &connect.OptionError{Option: "partition_by", Message: "partition_by uses all columns, so none is left for the files"}
	}
	if format == "parquet" {
		shapes := newSinkShapes(kept, o)
		l.suffix = "." + compression + ".parquet"
		l.encoder = func(w io.Writer) (encoder, error) { return newParquetEncoder(w, shapes, compression), nil }
		return l, nil
	}
	l.suffix = textSuffix(format, compression)
	l.encoder = func(w io.Writer) (encoder, error) { return newTextEncoder(w, kept, format == "csv", compression) }
	return l, nil
}

func (s *sink) Check(ctx context.Context) error {
	if err := checkWritable(ctx, s.store, s.layout.root); err != nil {
		return err
	}
	err := s.store.List(ctx, s.layout.root, func(e objstore.Entry) error {
		if Hidden(strings.TrimPrefix(e.Name, s.layout.root)) {
			return nil
		}
		return errEnough
	})
	if errors.Is(err, errEnough) {
		s.notices = append(s.notices, fmt.Sprintf("%s already has files; they remain, and readers see their rows beside the new ones", s.store.URL(s.layout.root)))
		return nil
	}
	return err
}

// Notice implements connect.Noticer.
func (s *sink) Notice() string { return strings.Join(s.notices, "; ") }

func (s *sink) Position(ctx context.Context) (uint64, bool, error) {
	intact, err := s.journal.load(ctx)
	if err == nil && !intact {
		err = s.startOver(ctx)
	}
	if err != nil {
		return 0, true, err
	}
	last := s.journal.last
	if last.Epoch > s.spec.Epoch {
		return 0, true, errFenced
	}
	if last.Epoch = s.spec.Epoch; last.Writing != 0 && last.Name == "" {
		last.Name = fileName(s.spec.Name)
	}
	if err := s.journal.append(ctx, last); err != nil {
		return 0, true, err
	}
	if last.Whole {
		if err := s.deleteUnfinished(ctx); err != nil {
			return 0, true, err
		}
		return 0, true, s.noteWritten(ctx, 0)
	}
	s.again = last.Writing
	return last.Tick, true, nil
}

// deletionTime is how long a recursive deletion may take from its listing until the sink notices it.
const deletionTime = 5 * time.Minute

// startOver prepares a directory without a journal, in which the sink's earlier files would duplicate rows.
//
// It deletes only files that escaped a deletion of the whole directory: the sink's first file must be gone, and all that remain must be recent. Otherwise
// it fails, because the stream may no longer have the rows of those files.
func (s *sink) startOver(ctx context.Context) error {
	last, own := s.journal.last, regexp.MustCompile(`-(\d{16})-\d+-`+tagOf(s.spec.ID)+`(r\d+)?\.`)
	if last.Epoch > s.spec.Epoch {
		return errFenced
	}
	var escaped []string
	err := s.store.List(ctx, s.layout.root, func(e objstore.Entry) error {
		match := own.FindStringSubmatch(path.Base(e.Name))
		if match == nil || Hidden(path.Base(e.Name)) {
			return nil
		}
		tick, _ := strconv.ParseUint(match[1], 10, 64) // it has 16 digits
		if last.Anchored && e.Name != path.Join(s.layout.root, last.First) && tick+uint64(deletionTime.Microseconds()) > last.Tick {
			escaped = append(escaped, e.Name)
			return nil
		}
		// This is retried soon, because the directory may be in the middle of being deleted.
		return fault.New(fault.Unavailable, "the sink's journal %s was deleted, but files such as %s remain; delete or move the sink's files to have all rows written again",
			s.store.URL(s.journal.folder), s.store.URL(e.Name))
	})
	for i := 0; i < len(escaped) && err == nil; i++ {
		err = s.store.Delete(ctx, escaped[i])
	}
	if err != nil || s.journal.number == 0 {
		return err
	}
	return s.journal.remove(ctx)
}

// deleteUnfinished deletes the files that the journal's last entry announces.
func (s *sink) deleteUnfinished(ctx context.Context) error {
	last := s.journal.last
	pattern := regexp.MustCompile(fmt.Sprintf(`^%s-%016d-\d+%s$`, regexp.QuoteMeta(last.Name), last.Writing, regexp.QuoteMeta(last.Tag+s.layout.suffix)))
	var names []string
	err := s.store.List(ctx, s.layout.root, func(e objstore.Entry) error {
		if pattern.MatchString(path.Base(e.Name)) {
			names = append(names, e.Name)
		}
		return nil
	})
	for _, name := range names {
		err = errors.Join(err, s.store.Delete(ctx, name))
	}
	return err
}

func (s *sink) Write(ctx context.Context, c *connect.Commit) error {
	if c.Replaces() {
		return connect.ErrCantReplace
	}
	// RESUME WITH (start = 'earliest') goes back behind the journal's tick. The files of the earlier round remain.
	if last := s.journal.last; (c.Whole || !s.started) && c.Previous < last.Tick {
		if err := errors.Join(s.set.close(), s.journal.append(ctx, entry{Epoch: s.spec.Epoch, Tick: c.Previous, Round: last.Round + 1})); err != nil {
			return err
		}
		s.again = 0
	}
	s.started = true
	if c.Whole {
		return s.writeWhole(ctx, c)
	}
	after := uint64(0)
	if s.again != 0 && c.Tick >= s.again {
		after = s.again
		if err := s.gather(ctx, c, 0, after); err != nil {
			return err
		}
		if err := s.write(ctx, after); err != nil {
			return err
		}
	}
	if err := s.gather(ctx, c, after, c.Tick); err != nil {
		return err
	}
	if s.again == 0 && (s.roll.full(s.set.sizes()) || s.set.crowded()) {
		return s.write(ctx, c.Tick)
	}
	return nil
}

// writeWhole writes all rows of a view. Files are stored as they fill up.
func (s *sink) writeWhole(ctx context.Context, c *connect.Commit) error {
	if err := s.announce(ctx, c.Tick, true); err != nil {
		return err
	}
	if err := s.gather(ctx, c, 0, c.Tick); err != nil {
		return err
	}
	if err := s.set.write(ctx, s.journal.last, false); err != nil {
		return err
	}
	return s.noteWritten(ctx, c.Tick)
}

// announce records the names of the files that are about to be written.
func (s *sink) announce(ctx context.Context, tick uint64, whole bool) error {
	next := s.journal.last
	next.Writing, next.Whole, next.Name, next.Tag = tick, whole, fileName(s.spec.Name), "-"+tagOf(s.spec.ID)
	if next.Round > 0 {
		next.Tag += fmt.Sprint("r", next.Round)
	}
	return s.journal.append(ctx, next)
}

// gather takes in the changes of the ticks after one, up to another.
func (s *sink) gather(ctx context.Context, c *connect.Commit, after, upTo uint64) error {
	first, taken := uint64(0), 0
	for change, err := range c.Changes {
		if err != nil {
			return err
		}
		if !c.Whole && (change.Tick <= after || change.Tick > upTo) {
			continue
		}
		if first == 0 || change.Tick < first {
			first = change.Tick
		}
		if err := s.take(c, change); err != nil {
			return err
		}
		if taken++; taken%1000 != 0 {
			continue
		}
		if largest, all := s.set.sizes(); c.Whole && (s.roll.full(largest, all) || s.set.crowded()) {
			if err := s.set.write(ctx, s.journal.last, false); err != nil {
				return err
			}
			s.set.number++
		}
	}
	s.roll.took(upTo, first, s.now())
	return nil
}

// take adds a change to the files.
func (s *sink) take(c *connect.Commit, change *connect.Change) error {
	s.row = append(s.row[:0], change.Row...)
	if s.changes {
		op := "upsert"
		if change.Delete {
			op = "delete"
		}
		s.row = append(s.row, record.Value{Type: record.Text, Bytes: []byte(op)}, record.Value{Type: record.BigInt, Int: int64(change.Tick)})
	} else if change.Delete {
		return c.Refuse(change, errors.New("the envelope 'rows' cannot represent a deletion; use envelope = 'changes' or format = 'iceberg'"))
	}
	err := s.set.add(s.row)
	var unfit *unfitError
	if errors.As(err, &unfit) {
		return c.Refuse(change, err)
	}
	return err
}

func (s *sink) Flush(ctx context.Context) (uint64, error) {
	noted, now := s.journal.last.Tick, s.now()
	// While an earlier writer's files are being repeated, a write would cover only some of their rows, and the others would later appear twice.
	if s.again == 0 && s.roll.old(now, noted) && s.roll.tick > noted {
		return s.roll.tick, s.write(ctx, s.roll.tick)
	}
	if now.Sub(s.probed) < probeEvery {
		return noted, nil
	}
	s.probed = now
	return noted, s.journal.probe(ctx)
}

// write stores the gathered rows, which are all changes up to a tick.
func (s *sink) write(ctx context.Context, tick uint64) error {
	if s.set.rows > 0 {
		if s.journal.last.Writing != tick {
			if err := s.announce(ctx, tick, false); err != nil {
				return err
			}
		}
		if err := s.set.write(ctx, s.journal.last, s.again != 0); err != nil {
			return err
		}
	}
	return s.noteWritten(ctx, tick)
}

func (s *sink) noteWritten(ctx context.Context, tick uint64) error {
	s.again, s.set.number, s.probed = 0, 0, s.now()
	s.roll.wrote()
	err := s.journal.append(ctx, entry{Epoch: s.spec.Epoch, Tick: tick, Round: s.journal.last.Round, First: s.set.first})
	if errors.Is(err, errDeleted) && s.journal.last.Writing != 0 { // these files may have been written after the deletion
		return errors.Join(err, s.deleteUnfinished(ctx))
	}
	return err
}

func (s *sink) Close() error { return errors.Join(s.set.close(), s.store.Close()) }

// Drop deletes the sink's journal. The files remain.
func (s *sink) Drop(ctx context.Context) error { return s.journal.remove(ctx) }
