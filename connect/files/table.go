package files

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/parquet-go/parquet-go"

	"github.com/millrace/millrace/connect"
)

// tableSink gathers changes and commits them to an Iceberg table. Each snapshot holds whole commits. DESIGN.md describes how rows are deleted.
type tableSink struct {
	spec    connect.SinkSpec
	table   *icebergTable
	roll    rolling
	ratio   float64 // of the size of the last data files to the size of their spooled rows
	probed  time.Time
	notices []string
	failed  error // of a commit, which has consumed a part of the gathered changes
	now     func() time.Time

	// The snapshot that is being gathered.
	rows  spool
	keys  keySet // the number of each changed key's row in the spool, or gone
	stale bitmap // the spooled rows that later changes have replaced
	files []addedFile

	shredder shredder
	key      parquet.Row
	values   []any
}

// gone is the row number of a deleted key.
const gone = -1

// minRatio bounds the spool, which is not compressed, to a multiple of the option size.
const minRatio = 0.125

func openTable(ctx context.Context, spec connect.SinkSpec, open Opener) (connect.Sink, error) {
	o := spec.Options
	if o.Has("envelope") {
		return nil, &connect.OptionError{Option: "envelope", Message: "envelope is not supported with format = 'iceberg'"}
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
	return &tableSink{spec: spec, table: table, roll: newRolling(o), ratio: 2 * minRatio, shredder: newShredder(shapes), notices: roundingNotice(spec), now: time.Now}, nil
}

func (s *tableSink) Check(ctx context.Context) error {
	hasRows, err := s.table.check(ctx)
	if hasRows && len(s.spec.Key) == 0 {
		s.notices = append(s.notices, "the table already has rows; the records of a stream are added to them")
	}
	if f := s.table.files; f != nil && f.store.URL("") == "hdfs:///" {
		s.notices = append(s.notices, "the table's metadata names no NameNode, so readers need this cluster as their default file system; to name it, write path = 'hdfs://NAMESERVICE/directory'")
	}
	return err
}

// Notice implements connect.Noticer.
func (s *tableSink) Notice() string { return strings.Join(s.notices, "; ") }

func (s *tableSink) Position(ctx context.Context) (uint64, bool, error) {
	if err := s.table.begin(ctx); err != nil {
		return 0, true, err
	}
	s.probed = s.now()
	s.reset()
	return s.table.tick, true, nil
}

// reset discards what is gathered.
func (s *tableSink) reset() {
	s.rows.reset()
	s.keys, s.stale, s.files = keySet{key: s.table.key}, nil, nil
}

func (s *tableSink) Write(ctx context.Context, c *connect.Commit) error {
	if s.failed != nil {
		return s.failed
	}
	// In a shared table the sink cannot tell its rows from those of others. It then adds all rows, if the user asked for that.
	replace := c.Whole && !s.table.isShared
	if c.Whole && !replace && c.Previous != 0 {
		return connect.ErrCantReplace
	}
	if c.Whole {
		s.reset()
	}
	first := uint64(0)
	for change, err := range c.Changes {
		if err != nil {
			return err
		}
		if first == 0 || change.Tick < first {
			first = change.Tick
		}
		err = s.add(change, replace)
		if _, unfit := errors.AsType[*unfitError](err); unfit {
			err = c.Refuse(change, err)
		} else if err == nil && c.HasAllRows() && s.full() {
			err = s.makeRoom(ctx, c.Tick)
		}
		if err != nil {
			return err
		}
	}
	s.roll.took(c.Tick, first, s.now())
	if c.HasAllRows() || s.full() || s.roll.full(s.estimate(s.rows.largest+int64(len(s.keys.numbers)*len(digest{}))), s.estimate(s.rows.size)) {
		return s.commit(ctx, c.Tick, replace)
	}
	return nil
}

// estimate returns the size that spooled bytes will have in Parquet.
func (s *tableSink) estimate(spooled int64) int64 { return int64(float64(spooled) * s.ratio) }

// full reports whether the gathered changes have reached a bound of the memory or the temporary disk space.
func (s *tableSink) full() bool {
	return s.rows.crowded() || len(s.keys.numbers) >= mostKeys || s.estimate(s.rows.largest) >= s.table.fileSize || s.rows.size/(2*mostSizes) >= s.table.fileSize
}

// makeRoom stores a part of a commit that has all rows.
func (s *tableSink) makeRoom(ctx context.Context, tick uint64) error {
	if len(s.keys.numbers) == 0 {
		return s.putRows(ctx, tick)
	}
	return s.commit(ctx, s.table.tick, false) // the position stays, and repeating these upserts is harmless
}

func (s *tableSink) add(change *connect.Change, replace bool) (err error) {
	t := s.table
	if change.Delete && len(t.key) == 0 {
		return &unfitError{"a row cannot be deleted without a key; set the option key"}
	}
	if err := s.shredder.shred(change.Row); err != nil {
		return err
	}
	number := int64(gone)
	if !change.Delete {
		if s.values, err = t.partitioner.appendTuple(s.values[:0], s.shredder.columns); err != nil {
			return err
		}
		if number = s.rows.rows; number%64 == 0 {
			s.stale = append(s.stale, 0)
		}
		err = s.rows.add(tuple{t.partitioner.typ, s.values}, s.shredder.row)
	}
	if err != nil || len(t.key) == 0 || replace {
		return err
	}
	s.key = s.key[:0]
	for _, k := range t.key {
		s.key = append(s.key, s.shredder.columns[k.leaf][0])
	}
	if before, existed := s.keys.put(s.key, number); existed && before != gone {
		s.stale.set(before)
	}
	return nil
}

// putRows stores the spooled rows as data files, and empties the spool.
func (s *tableSink) putRows(ctx context.Context, tick uint64) error {
	size := int64(0)
	for _, key := range slices.Sorted(maps.Keys(s.rows.partitions)) {
		files, err := s.putPartition(ctx, s.rows.partitions[key], tick)
		if err != nil {
			return err
		}
		for _, f := range files {
			s.files, size = append(s.files, f), size+f.Size
		}
	}
	if s.rows.size >= spoolBuffered { // in smaller files, the metadata distorts the ratio
		s.ratio = min(max(float64(size)/float64(s.rows.size), minRatio), 1)
	}
	s.rows.reset()
	if s.stale = nil; len(s.files) > maxTableFiles {
		return errTooManyFiles
	}
	return nil
}

func (s *tableSink) putPartition(ctx context.Context, p *spooled, tick uint64) ([]addedFile, error) {
	w := &tableWriter{table: s.table, content: contentRows, shapes: s.table.shapes, tuple: p.tuple, tick: tick}
	defer w.close()
	err := s.rows.each(p, func(number int64, row parquet.Row) error {
		if s.stale.has(number) {
			return nil
		}
		return w.write(ctx, row)
	})
	if err == nil {
		err = w.flush(ctx)
	}
	return w.files, err
}

// commit makes a snapshot of what is gathered.
func (s *tableSink) commit(ctx context.Context, tick uint64, replace bool) (err error) {
	defer func() { s.failed = err }()
	// Probing before the uploads keeps new files out of a directory that is being deleted.
	if err := s.table.probe(ctx); err != nil {
		return err
	}
	if err := s.putRows(ctx, tick); err != nil {
		return err
	}
	var deleteOld func(*contents, *fileChanges) error
	if len(s.keys.numbers) > 0 {
		deleteOld = func(c *contents, ch *fileChanges) error {
			return s.table.deleteKeys(ctx, c, &s.keys, func(*liveFile, int64) bool { return true }, ch)
		}
	}
	if err := s.table.commit(ctx, tick, fileChanges{added: s.files, whole: replace}, deleteOld); err != nil {
		return err
	}
	s.probed = s.now()
	s.roll.wrote()
	s.reset()
	return nil
}

func (s *tableSink) Flush(ctx context.Context) (uint64, error) {
	var err error
	if now := s.now(); s.roll.old(now, s.table.tick) && s.roll.tick > s.table.tick {
		err = s.commit(ctx, s.roll.tick, false)
	} else if now.Sub(s.probed) >= probeEvery {
		s.probed, err = now, s.table.probe(ctx)
	}
	if err == nil {
		err = s.table.maintain(ctx)
	}
	if err == nil {
		err = s.table.deleteExpired(ctx)
	}
	return s.table.tick, err
}

func (s *tableSink) Close() error {
	s.reset()
	return s.table.close()
}

// Drop lets another sink take over the table. The rows remain.
func (s *tableSink) Drop(ctx context.Context) error { return s.table.release(ctx) }
