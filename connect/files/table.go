package files

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// tableSink writes the data and delete files of an Iceberg table. Each snapshot holds whole commits.
//
// A changed row is deleted by key and written again, so the sink never reads the table. An equality delete applies only to older snapshots, so a row that
// the same snapshot has written before is deleted by position.
type tableSink struct {
	spec    connect.SinkSpec
	table   *icebergTable
	key     []*shape // the columns of an equality delete file
	roll    rolling
	probed  time.Time
	notices []string
	now     func() time.Time

	// The snapshot that is being gathered.
	rows    *openFile
	deletes *openFile
	files   []dataFile       // already in the store
	latest  map[string]int64 // the position in rows of each key's row, or gone
	stale   []int64          // positions of rows that later ones replace
	buf     []byte
	values  []record.Value
}

// gone is the position of a deleted row in latest.
const gone = -1

// mostKeys bounds the keys of a snapshot, because they are held in memory.
const mostKeys = 1 << 20

// Iceberg's field IDs for the columns of position delete files.
const (
	deletedPathID = 2147483546
	deletedPosID  = 2147483545
)

func tableEncoder(shapes []*shape) func(io.Writer) (encoder, error) {
	return func(w io.Writer) (encoder, error) { return newParquetEncoder(w, shapes, "zstd"), nil }
}

func openTable(ctx context.Context, spec connect.SinkSpec, open Opener) (connect.Sink, error) {
	o := spec.Options
	for _, name := range []string{"partition_by", "envelope", "compression"} {
		if o.Has(name) {
			return nil, &connect.OptionError{Option: name, Message: name + " is not supported with format = 'iceberg'"}
		}
	}
	shapes := newSinkShapes(spec.Columns, o)
	for _, i := range spec.Key {
		if shapes[i].kind == kindDouble || len(shapes[i].below) > 0 {
			return nil, &connect.OptionError{Option: "key", Message: fmt.Sprintf("Iceberg cannot identify rows by %s, which has type %s", spec.Columns[i].Name, spec.Columns[i].TypeName())}
		}
		shapes[i].exact = true // rounding would merge keys
	}
	table, err := openIcebergTable(ctx, spec, shapes, open)
	if err != nil {
		return nil, err
	}
	return &tableSink{spec: spec, table: table, roll: newRolling(o), notices: roundingNotice(spec), now: time.Now}, nil
}

func (s *tableSink) Check(ctx context.Context) error {
	hasRows, err := s.table.check(ctx)
	if hasRows && len(s.spec.Key) == 0 {
		s.notices = append(s.notices, "the table already has rows; the records of a stream are added to them")
	}
	return err
}

// Notice implements connect.Noticer.
func (s *tableSink) Notice() string { return strings.Join(s.notices, "; ") }

func (s *tableSink) Position(ctx context.Context) (uint64, bool, error) {
	if err := s.table.begin(ctx); err != nil {
		return 0, true, err
	}
	// The field IDs are known only now.
	s.key, s.probed = nil, s.now()
	for leaf, i := range s.spec.Key {
		k := *s.table.shapes[i]
		k.leaf = leaf
		s.key = append(s.key, &k)
	}
	return s.table.tick, true, s.reset()
}

// reset discards what is gathered and begins a new snapshot.
func (s *tableSink) reset() (err error) {
	s.discard()
	s.latest, s.stale, s.files = map[string]int64{}, nil, nil
	if s.rows, err = newOpenFile(tableEncoder(s.table.shapes)); err != nil || len(s.key) == 0 {
		return err
	}
	s.deletes, err = newOpenFile(tableEncoder(s.key))
	return err
}

func (s *tableSink) Write(ctx context.Context, c *connect.Commit) error {
	// In a shared table the sink cannot tell its rows from those of others. It then adds all rows, if the user asked for that.
	replace := c.Whole && !s.table.isShared
	if c.Whole && !replace && c.Previous != 0 {
		return connect.ErrCantReplace
	}
	if c.Whole {
		if err := s.reset(); err != nil {
			return err
		}
	}
	first := uint64(0)
	for change, err := range c.Changes {
		if err != nil {
			return err
		}
		if first == 0 || change.Tick < first {
			first = change.Tick
		}
		if err := s.take(c, change, replace); err != nil {
			return err
		}
		if c.Whole && s.rows.rows%1000 == 0 && s.rows.enc.size() >= s.roll.size {
			if err := s.putRows(ctx, c.Tick); err != nil {
				return err
			}
		}
	}
	s.roll.took(c.Tick, first, s.now())
	size := s.rows.enc.size()
	if s.deletes != nil {
		size += s.deletes.enc.size()
	}
	if c.Whole || s.roll.full(size, size) || len(s.latest) >= mostKeys {
		return s.commit(ctx, c.Tick, replace)
	}
	return nil
}

func (s *tableSink) take(c *connect.Commit, change *connect.Change, replace bool) error {
	err := s.add(change, c.Whole, replace)
	if _, unfit := errors.AsType[*unfitError](err); unfit {
		return c.Refuse(change, err)
	}
	return err
}

func (s *tableSink) add(change *connect.Change, whole, replace bool) error {
	at := s.rows.rows
	switch {
	case change.Delete && len(s.key) == 0:
		return &unfitError{"a row cannot be deleted without a key; set the option key"}
	case change.Delete:
		at = gone
	default:
		if err := s.rows.add(change.Row); err != nil || len(s.key) == 0 || replace {
			return err
		}
	}
	s.buf, s.values = s.buf[:0], s.values[:0]
	for _, i := range s.spec.Key {
		s.values = append(s.values, change.Row[i])
		s.buf = record.AppendOrderedValue(s.buf, change.Row[i])
	}
	before, seen := s.latest[string(s.buf)]
	if !seen {
		if err := s.deletes.add(s.values); err != nil {
			return err
		}
	} else if before != gone {
		s.stale = append(s.stale, before)
	}
	if !whole { // which has each key once, and may have too many to remember
		s.latest[string(s.buf)] = at
	}
	return nil
}

// newName returns the name of a data file. It is unique, so that a stale writer cannot overwrite a file of the table.
func (s *tableSink) newName(tick uint64) string {
	return path.Join(s.table.files.folder, "data", fmt.Sprintf("%s-%016d-%s-%s.parquet", fileName(s.spec.Name), tick, s.table.files.tag, strings.ToLower(rand.Text()[:12])))
}

// stored adds a file to the snapshot.
func (s *tableSink) stored(name string, size int64, f dataFile) {
	f.Path, f.Format, f.Size = s.table.files.store.URL(name), "PARQUET", size
	s.files = append(s.files, f)
}

// putRows stores the rows so far as a data file.
func (s *tableSink) putRows(ctx context.Context, tick uint64) error {
	if s.rows.rows == 0 {
		return nil
	}
	name := s.newName(tick)
	size, err := s.rows.put(ctx, s.table.files.store, name)
	if err != nil {
		return err
	}
	s.stored(name, size, dataFile{Content: contentRows, Records: s.rows.rows})
	s.rows.temp.Close() // its contents are stored
	s.rows, err = newOpenFile(tableEncoder(s.table.shapes))
	return err
}

// putPositionDeletes deletes the stale rows of the data file that was stored last.
func (s *tableSink) putPositionDeletes(ctx context.Context, tick uint64) error {
	if len(s.stale) == 0 {
		return nil
	}
	shapes := newShapes(record.Schema{{Name: "file_path", Type: record.Text}, {Name: "pos", Type: record.BigInt}})
	shapes[0].id, shapes[1].id = deletedPathID, deletedPosID
	slices.Sort(s.stale) // the format requires it
	file, name := []byte(s.files[len(s.files)-1].Path), s.newName(tick)
	size, err := putRows(ctx, s.table.files.store, name, tableEncoder(shapes), func(yield func([]record.Value) bool) {
		for _, at := range s.stale {
			if !yield([]record.Value{{Type: record.Text, Bytes: file}, {Type: record.BigInt, Int: at}}) {
				return
			}
		}
	})
	s.stored(name, size, dataFile{Content: contentPositionDeletes, Records: int64(len(s.stale))})
	return err
}

func (s *tableSink) putEqualityDeletes(ctx context.Context, tick uint64) error {
	if s.deletes == nil || s.deletes.rows == 0 || !s.table.hasRows {
		return nil
	}
	ids := make([]int32, len(s.key))
	for i, k := range s.key {
		ids[i] = int32(k.id)
	}
	name := s.newName(tick)
	size, err := s.deletes.put(ctx, s.table.files.store, name)
	s.stored(name, size, dataFile{Content: contentEqualityDeletes, Records: s.deletes.rows, EqualityIDs: &ids})
	return err
}

// commit makes a snapshot of what is gathered.
func (s *tableSink) commit(ctx context.Context, tick uint64, replace bool) error {
	// Probing before the uploads keeps new files out of a directory that is being deleted.
	if err := s.table.probe(ctx); err != nil {
		return err
	}
	for _, put := range []func(context.Context, uint64) error{s.putRows, s.putPositionDeletes, s.putEqualityDeletes} {
		if err := put(ctx, tick); err != nil {
			return err
		}
	}
	if err := s.table.commit(ctx, tick, s.files, replace); err != nil {
		return err
	}
	s.probed = s.now()
	s.roll.wrote()
	return s.reset()
}

func (s *tableSink) Flush(ctx context.Context) (uint64, error) {
	var err error
	if now := s.now(); s.roll.old(now, s.table.tick) && s.roll.tick > s.table.tick {
		err = s.commit(ctx, s.roll.tick, false)
	} else if now.Sub(s.probed) >= probeEvery {
		s.probed, err = now, s.table.probe(ctx)
	}
	if err == nil {
		err = s.table.deleteExpired(ctx)
	}
	return s.table.tick, err
}

func (s *tableSink) discard() {
	for _, f := range []*openFile{s.rows, s.deletes} {
		if f != nil {
			f.temp.Close() // its contents are not needed
		}
	}
	s.rows, s.deletes = nil, nil
}

func (s *tableSink) Close() error {
	s.discard()
	return s.table.close()
}

// Drop lets another sink take over the table. The rows remain.
func (s *tableSink) Drop(ctx context.Context) error { return s.table.release(ctx) }
