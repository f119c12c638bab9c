package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"slices"
	"sort"
	"strconv"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/columnar"
	"github.com/millrace/millrace/storage"
)

// copyBatchRows bounds the rows that a scan of a copy decodes from the store at a time.
const copyBatchRows = 1024

// CopyReader receives the rows of a partition in the order of their keys, some from column files and some as deltas.
type CopyReader interface {
	// Load reads what it needs of a file, whose columns have the names of CopyColumn. It must fail unless the file has the metadata. An error
	// makes the scan read those rows from the store.
	Load(file io.ReaderAt, size int64, metadata []byte) error
	// Emit takes the rows from the lo-th up to the hi-th of the last file.
	Emit(lo, hi int) error
	// Push takes other rows, which it must not keep.
	Push(d *record.Delta) error
}

// CopyColumn returns the name that a column has in the files of a copy.
func CopyColumn(position int) string { return strconv.Itoa(position) }

// CopyScan describes a scan of all rows of a partition.
type CopyScan struct {
	Tick    ids.Tick
	Skipped []bool // as in Keys
	Reader  CopyReader

	// FileRows and FileBytes are the sizes at which a file is complete. With 0 rows, the scan builds no files.
	FileRows  int
	FileBytes int64
	// MinRows is the size from which a partition gets a copy.
	MinRows int
	// Free returns the free disk space in bytes.
	Free func() uint64
}

// copyScanner runs a CopyScan.
type copyScanner struct {
	CopyScan
	copy  *columnCopy
	parts []copyPart // as they were before the snapshot was taken
	due   []bool     // for each of them, whether the scan builds it again; nil: none
	at    *AsOf
	now   position // of the snapshot

	undo   *undo
	undone []string // its keys in order, from the current part on

	rows    *record.Delta // changed rows
	keyFile columnar.Reader
	key     []byte
}

// Scan reads all rows of a partition as of a tick, which the partition has reached, with the help of its copy. It builds the parts of the copy that
// are missing or have changed much. It returns false and reads nothing if the caller must read the rows itself.
func (cs *Copies) Scan(ctx context.Context, src CopySource, req CopyScan) (done bool, err error) {
	s := &copyScanner{CopyScan: req}
	_ = src.WithRows(ctx, false, func(p *Partition, last ids.Tick) error { // the caller's own read meets the same error
		s.copy = cs.find(src, p, last, req.FileRows > 0 && p.rows.count >= int64(req.MinRows))
		return nil
	})
	if s.copy == nil {
		return false, nil
	}
	s.copy.scanned.Store(time.Now().UnixNano())
	defer s.close()
	if s.begin(ctx) != nil {
		return false, nil
	}
	if s.undo, err = s.copy.codec.undo(s.at.later, func([]byte, *record.Delta, int) bool { return true }); err != nil {
		return false, err
	}
	if int64(len(s.undo.rows))*changeCost > s.now.count {
		return false, nil
	}
	s.undone, s.rows = slices.Sorted(maps.Keys(s.undo.rows)), s.copy.codec.newRows()
	return true, s.run(ctx)
}

// begin takes the parts, and then a snapshot. In that order, the parts list all changes up to the scan's tick, no file is newer than the snapshot,
// and the snapshot's undo lists the changes in between.
func (s *copyScanner) begin(ctx context.Context) error {
	c := s.copy
	if err := c.lock(ctx); err != nil {
		return err
	}
	defer c.unlock()
	if err := c.follow(ctx); err != nil {
		return err
	}
	s.parts = slices.Clone(c.parts)
	if due := s.dueParts(); due != nil && c.startBuilding(s.Free, s.FileBytes) {
		s.due = due
	}
	return c.source.WithRows(ctx, true, func(p *Partition, last ids.Tick) (err error) {
		s.now = position{last, p.rows.count}
		s.at, err = p.AsOf(s.Tick, nil)
		return err
	})
}

func (s *copyScanner) close() {
	if s.at != nil {
		s.at.done()
	}
	if s.due != nil {
		s.copy.endBuilding(s.FileBytes)
	}
}

// end returns the start of the part after the i-th, which is empty if there is none.
func (s *copyScanner) end(i int) string {
	if i+1 < len(s.parts) {
		return s.parts[i+1].start
	}
	return ""
}

// takeUndone returns the next keys of the undo that are below a bound, or all if that is empty.
func (s *copyScanner) takeUndone(below string) []string {
	n := len(s.undone)
	if below != "" {
		n, _ = slices.BinarySearch(s.undone, below)
	}
	keys := s.undone[:n]
	s.undone = s.undone[n:]
	return keys
}

func (s *copyScanner) run(ctx context.Context) error {
	var b *copyBuilder
	if s.due != nil {
		b = newCopyBuilder(s)
		defer b.finish(ctx) // a scan that ends early keeps the files that it has completed
	}
	for i := 0; i < len(s.parts); i++ {
		if err := ctx.Err(); err != nil {
			return err
		}
		first := i
		if b == nil || b.failed || !s.due[i] {
			if err := s.readPart(ctx, i); err != nil {
				return err
			}
			continue
		}
		for i+1 < len(s.parts) && s.due[i+1] {
			i++
		}
		b.begin(s.parts[first].start)
		if err := s.readRows(ctx, s.parts[first].start, s.end(i), s.takeUndone(s.end(i)), b); err != nil {
			return err
		}
		b.endFile(ctx, s.end(i))
	}
	return nil
}

// readPart reads the i-th part from its file if it can, and otherwise by row.
func (s *copyScanner) readPart(ctx context.Context, i int) error {
	p, undone := &s.parts[i], s.takeUndone(s.end(i))
	if p.file != nil && !p.file.damaged.Load() {
		changes := p.changes
		if len(undone) > 0 {
			changes = withKeys(changes, undone)
		}
		if s.load(p.file, changes) == nil {
			p.file.merged.Add(int64(len(p.changes)))
			return s.merge(changes, p.file.rows, s.Reader.Emit)
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		p.file.damaged.Store(true)
	}
	return s.readRows(ctx, p.start, s.end(i), undone, nil)
}

var errWrongFile = errors.New("a file of a column copy is missing or misplaced")

func (f *copyFile) metadata() []byte { return binary.BigEndian.AppendUint64(nil, f.id) }

// load has the reader load a file, and locates some keys in it.
func (s *copyScanner) load(f *copyFile, changes []*keyChange) error {
	if f.rows == 0 {
		s.locate(changes, &record.Delta{})
		return nil
	}
	it, err := s.at.from.Iter(storage.PrefixRange(fileKey(s.copy.prefix, f.id)))
	if err != nil {
		return err
	}
	defer it.Close() // before any rows are emitted: their reader may be slow
	if !it.First() {
		return errWrongFile
	}
	file, size, err := it.Section(0)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(changes, func(k *keyChange) bool { row, _ := k.located(); return row < 0 }) {
		keys, err := s.readKeys(f, file, size)
		if err != nil {
			return err
		}
		s.locate(changes, keys)
	}
	return s.Reader.Load(file, size, f.metadata())
}

// readKeys returns the rows of a file with only their key columns.
func (s *copyScanner) readKeys(f *copyFile, file io.ReaderAt, size int64) (*record.Delta, error) {
	r, codec := &s.keyFile, s.copy.codec
	if err := r.Open(file, size); err != nil {
		return nil, err
	}
	if r.Rows != f.rows || len(r.Columns) != len(codec.schema) || !bytes.Equal(r.Metadata, f.metadata()) {
		return nil, errWrongFile
	}
	keys := &record.Delta{N: f.rows, Cols: make([]record.Column, len(codec.schema))}
	for _, col := range codec.key {
		var v columnar.Vector
		if err := r.Read(&r.Columns[col], nil, &v); err != nil {
			return nil, err
		}
		if len(v.Codes) == 0 {
			keys.Cols[col] = v.Values
		} else {
			keys.Cols[col].Gather(&v.Values, v.Codes)
		}
	}
	return keys, nil
}

// locate finds the places of keys among some rows, unless they are known.
func (s *copyScanner) locate(changes []*keyChange, rows *record.Delta) {
	for _, k := range changes {
		if row, _ := k.located(); row >= 0 {
			continue
		}
		row := sort.Search(rows.N, func(i int) bool { return string(s.keyOf(rows, i)) >= k.key })
		k.locate(row, row < rows.N && string(s.keyOf(rows, row)) == k.key)
	}
}

// keyOf returns the stored key of a row. It is valid until the next call.
func (s *copyScanner) keyOf(rows *record.Delta, i int) []byte {
	s.key = s.copy.codec.appendKey(s.key[:0], rows, i)
	return s.key
}

// merge passes on n rows through emit, except that it reads the rows of some keys, which have been located among them, as of the scan's tick.
func (s *copyScanner) merge(changes []*keyChange, n int, emit func(lo, hi int) error) error {
	next := 0 // the first of the n rows that has been neither emitted nor replaced
	for len(changes) > 0 {
		if row, _ := changes[0].located(); row > next {
			if err := emit(next, row); err != nil {
				return err
			}
			next = row
		}
		for s.rows.Reset(); len(changes) > 0; changes = changes[1:] {
			row, found := changes[0].located()
			if row > next || s.rows.N >= copyBatchRows || s.rows.N > 0 && s.rows.Bytes() >= int64(s.at.o.ReadBytes) {
				break
			}
			if err := s.readRow(changes[0].key); err != nil {
				return err
			}
			if found {
				next++
			}
		}
		if s.rows.N > 0 {
			if err := s.Reader.Push(s.rows); err != nil {
				return err
			}
		}
	}
	if next == n {
		return nil
	}
	return emit(next, n)
}

// readRow appends the row of a key to s.rows, if it had one as of the scan's tick.
func (s *copyScanner) readRow(key string) error {
	if old, changed := s.undo.rows[key]; changed {
		if old >= 0 {
			s.rows.AppendRow(s.undo.old, int(old), 1)
		}
		return nil
	}
	codec := s.copy.codec
	decode := codec.decode
	if codec.upserted != nil {
		decode = (&upsertedReader{codec: codec}).one
	}
	return getEntry(s.at.from, append(s.at.o.rowsPrefix(), key...), func(value []byte) error { return decode([]byte(key), value, s.rows) })
}

// readRows reads the keys from one up to another from the store. undone is those of them that the undo has. A builder, if there is one, receives the
// rows of the snapshot and not those of the scan's tick, so that a scan of the past cannot put deleted rows into a copy.
func (s *copyScanner) readRows(ctx context.Context, from, below string, undone []string, b *copyBuilder) error {
	keys, current, batch := Keys{from: []byte(from)}, *s.at, copyBatchRows
	if below != "" {
		keys.below = []byte(below)
	}
	if b != nil {
		batch = min(batch, s.FileRows)
	} else if len(undone) == 0 {
		keys.Skipped = s.Skipped
	}
	current.later, current.done = nil, nil
	scan, err := current.Scan(keys)
	if err != nil {
		return err
	}
	err = scan.Drain(ctx, batch, func(d *record.Delta) error {
		if b != nil {
			b.add(ctx, d)
		}
		n := 0
		if len(undone) > 0 {
			last := s.keyOf(d, d.N-1)
			n = sort.Search(len(undone), func(i int) bool { return undone[i] > string(last) })
		}
		if n == 0 {
			return s.Reader.Push(d)
		}
		changes := withKeys(nil, undone[:n])
		undone = undone[n:]
		s.locate(changes, d)
		return s.merge(changes, d.N, func(lo, hi int) error { return s.Reader.Push(rowsFrom(d, lo, hi)) })
	})
	if err != nil {
		return err
	}
	changes := withKeys(nil, undone) // above all stored rows
	s.locate(changes, &record.Delta{})
	return s.merge(changes, 0, nil)
}
