package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// An index of a view is entries of a space of its own, in each partition: the ordered encoding of the indexed columns and
// the row's stored key -> how long the first part is. They are written in the batch that changes the rows, so that they are
// those of the same tick. The rows that are there when an index is made are put into it in pieces, between ticks: behind the
// piece that is being read changes are entered as they come, and before it they are found when it gets there.
//
// Entries are shipped like all that a target stores. But pieces that were put in between two ticks are left out where a replica
// has the later tick already. So a node uses no index but one that it has built itself, as its stored mark says; a new primary
// builds it anew, from what it has.

// indexMarkVersion is the version of the stored format of marks and entries.
const indexMarkVersion = 1

// buildRows is how many rows are put into an index at a time.
const buildRows = 4096

// rowIndex is one index of a partition's rows.
type rowIndex struct {
	Index
	table  *stateTable
	mark   []byte // key of its mark
	owner  string // this node
	built  bool
	wipe   bool   // what is stored of it goes with the next write
	dirty  bool   // its mark isn't stored
	cursor []byte // key of the last row that was put in, while it is being built; nil: none
	bytes  int64
	key    []byte
	value  []byte
}

// entry returns the entry of row i, whose stored key is row.
func (x *rowIndex) entry(d *record.Delta, i int, row []byte) []byte {
	x.key = x.columns(x.key[:0], d, i)
	x.value = binary.AppendUvarint(x.value[:0], uint64(len(x.key)))
	x.key = append(x.key, row...)
	return x.key
}

// columns appends the indexed columns of row i.
func (x *rowIndex) columns(dst []byte, d *record.Delta, i int) []byte {
	for _, c := range x.Columns {
		dst = record.AppendOrdered(dst, &d.Cols[c], i)
	}
	return dst
}

// passed tells whether a row is among those that have been put in.
func (x *rowIndex) passed(row []byte) bool {
	return x.built || x.cursor != nil && bytes.Compare(row, x.cursor) <= 0
}

func (x *rowIndex) add(d *record.Delta, i int, row []byte) error {
	key := x.entry(d, i, row)
	if x.passed(row) {
		x.bytes += int64(len(key) + len(x.value))
	}
	x.dirty = true
	return x.table.Set(key, x.value)
}

func (x *rowIndex) remove(d *record.Delta, i int, row []byte) error {
	key := x.entry(d, i, row)
	if x.passed(row) {
		x.bytes -= int64(len(key) + len(x.value))
	}
	x.dirty = true
	return x.table.Delete(key)
}

// write adds to a batch what isn't stored.
func (x *rowIndex) write(b *storage.Batch) {
	if x.wipe {
		b.DeleteRange(storage.PrefixRange(x.table.prefix))
	}
	x.table.write(b)
	if x.dirty || x.wipe {
		b.Set(x.mark, x.encode())
	}
}

func (x *rowIndex) written() {
	x.table.written(false)
	x.wipe, x.dirty = false, false
}

// encode makes the mark: whose index it is, whether it is complete, and how large.
func (x *rowIndex) encode() []byte {
	out := []byte{indexMarkVersion, 0}
	if x.built {
		out[1] = 1
	}
	out = binary.AppendUvarint(out, uint64(max(0, x.bytes)))
	return append(out, x.owner...)
}

// load finds out whether what is stored is a complete index that this node has built; if not, it is built anew.
func (x *rowIndex) load(store storage.Reader) error {
	raw, closer, err := store.Get(x.mark)
	if err != nil && !errors.Is(err, fault.Of(fault.NotFound)) {
		return err
	}
	if err == nil {
		if len(raw) > 2 && raw[0] == indexMarkVersion && raw[1] == 1 {
			if n, w := binary.Uvarint(raw[2:]); w > 0 && string(raw[2+w:]) == x.owner {
				x.built, x.bytes = true, int64(n)
			}
		}
		if err := closer.Close(); err != nil {
			return err
		}
	}
	x.wipe = !x.built
	return nil
}

// Index is an index as the catalog has it.
type Index struct {
	ID      uint64
	Columns []int // of the rows
}

// IndexFigures are how an index does in a partition.
type IndexFigures struct {
	ID, Bytes uint64
	Built     bool
}

func (x *rowIndex) figures() IndexFigures {
	return IndexFigures{x.ID, uint64(max(0, x.bytes)), x.built}
}

// SetIndexes has these indexes and no others from now on. New ones are built by BuildIndex, unless what is stored will do.
func (p *Partition) SetIndexes(want []Index) error {
	var next []*rowIndex
	for _, d := range want {
		if i := slices.IndexFunc(p.rows.indexes, func(x *rowIndex) bool { return x.ID == d.ID }); i >= 0 {
			next = append(next, p.rows.indexes[i])
			continue
		}
		x := &rowIndex{Index: d, owner: p.o.Node, mark: p.indexMark(d.ID), table: newStateTable(p.o.Store, p.indexPrefix(d.ID))}
		if err := x.load(p.o.Store); err != nil {
			return err
		}
		next = append(next, x)
	}
	// Only once all new ones are loaded: an error before that leaves the indexes as they were.
	if err := p.dropIndexes(want); err != nil {
		return err
	}
	p.rows.indexes = next
	return nil
}

// dropIndexes has the next batch delete the entries of all indexes that keep lacks.
func (p *Partition) dropIndexes(keep []Index) error {
	prefix := p.o.Prefix(storage.SpaceMarks)
	gone := func(id uint64) bool {
		return !slices.ContainsFunc(keep, func(d Index) bool { return d.ID == id })
	}
	drop := func(id uint64) {
		if !slices.Contains(p.rows.dropped, id) {
			p.rows.dropped = append(p.rows.dropped, id)
		}
	}
	for _, x := range p.rows.indexes {
		if gone(x.ID) {
			drop(x.ID)
		}
	}
	it, err := p.o.Store.Iter(storage.PrefixRange(prefix))
	if err != nil {
		return err
	}
	for ok := it.First(); ok; ok = it.Next() {
		if k := it.Key()[len(prefix):]; len(k) == 8 && gone(binary.BigEndian.Uint64(k)) {
			drop(binary.BigEndian.Uint64(k))
		}
	}
	return it.Close()
}

// index returns a complete index; nil: there is none.
func (p *Partition) index(id uint64) *rowIndex {
	for _, x := range p.rows.indexes {
		if x.ID == id && x.built {
			return x
		}
	}
	return nil
}

// HasIndex tells whether an index is complete.
func (p *Partition) HasIndex(id uint64) bool { return p.index(id) != nil }

func (p *Partition) unbuilt() *rowIndex {
	for _, x := range p.rows.indexes {
		if !x.built {
			return x
		}
	}
	return nil
}

// Unbuilt tells whether some index isn't complete.
func (p *Partition) Unbuilt() bool { return p.unbuilt() != nil }

// BuildIndex puts the next rows into the first index that isn't complete, and returns how that one does. All rows must be stored.
func (p *Partition) BuildIndex() (IndexFigures, error) {
	x := p.unbuilt()
	var err error
	if x.built, err = p.buildPiece(x); err != nil {
		return IndexFigures{}, err
	}
	x.dirty = true
	return x.figures(), nil
}

// buildPiece puts the next rows of the store into x.
func (p *Partition) buildPiece(x *rowIndex) (end bool, err error) {
	prefix := p.o.rowsPrefix()
	p.rows.changed++ // snapshots from before have no entries
	from, to := storage.PrefixRange(prefix)
	if x.cursor != nil {
		from = append(append(append([]byte(nil), prefix...), x.cursor...), 0)
	}
	it, err := p.o.Store.Iter(from, to)
	if err != nil {
		return false, err
	}
	c := p.o.Codec
	d := c.newRows()
	inState, err := c.reader()
	ok := err == nil && it.First()
	for n := 0; ok && n < buildRows; {
		row, rows := it.Key()[len(prefix):], 1
		switch {
		case c.layout == appended:
			rows, err = x.addBlockTo(c, row, it.Value())
		case inState != nil:
			rows, err = x.addGroup(inState, row, it.Value())
		default:
			d.Reset()
			if err = c.decode(row, it.Value(), d); err == nil {
				x.cursor = append(x.cursor[:0], row...)
				err = x.add(d, 0, x.cursor)
			}
		}
		if err != nil {
			return false, cmp.Or(it.Close(), err)
		}
		n += rows
		ok = it.Next()
	}
	if e := it.Close(); err == nil {
		err = e
	}
	return err == nil && !ok, err
}

// addGroup puts the rows of a group that an operator has stored into an index that is being built.
func (x *rowIndex) addGroup(r stateRows, group, stored []byte) (rows int, err error) {
	x.cursor = append(append(x.cursor[:0], group...), endOfGroup)
	err = r.each(group, stored, func(key []byte, d *record.Delta, i int) error {
		rows++
		return x.add(d, i, key)
	})
	return rows, err
}

// indexRange is the entries that an index read wants.
type indexRange struct {
	x      *rowIndex
	lo, hi []byte // without the space's prefix; hi nil: to the end
}

// rangeOf returns the entries of r.
func (c *Codec) rangeOf(x *rowIndex, r *plan.IndexRead) (*indexRange, error) {
	var lo []byte
	typed := func(i int, v *record.Value) error {
		if i >= len(x.Columns) || v.Type != c.schema[x.Columns[i]].Type {
			return fault.New(fault.Internal, "views: an index of %d columns was read with the wrong type in column %d", len(x.Columns), i)
		}
		return nil
	}
	for i := range r.Equal {
		if err := typed(i, &r.Equal[i]); err != nil {
			return nil, err
		}
		lo = record.AppendOrderedValue(lo, r.Equal[i])
	}
	out := &indexRange{x: x}
	end := slices.Clone(lo) // both ends begin with the columns that are fixed; Low and High are about the next one
	if r.High != nil {
		if err := typed(len(r.Equal), r.High); err != nil {
			return nil, err
		}
		end = record.AppendOrderedValue(end, *r.High)
	}
	if r.Low != nil {
		if err := typed(len(r.Equal), r.Low); err != nil {
			return nil, err
		}
		lo = record.AppendOrderedValue(lo, *r.Low)
	}
	out.lo = lo
	if len(end) > 0 {
		_, out.hi = storage.PrefixRange(end)
	}
	return out, nil
}

// keys returns the range of the stored entries.
func (r *indexRange) keys() (lo, hi []byte) {
	prefix := r.x.table.prefix
	lo = slices.Concat(prefix, r.lo)
	if r.hi != nil {
		return lo, slices.Concat(prefix, r.hi)
	}
	_, hi = storage.PrefixRange(prefix)
	return lo, hi
}

// has tells whether row i is among those of the range.
func (r *indexRange) has(d *record.Delta, i int) bool {
	key := r.x.columns(nil, d, i) // readers share the index
	return bytes.Compare(key, r.lo) >= 0 && (r.hi == nil || bytes.Compare(key, r.hi) < 0)
}

// entries leads from an index's entries to rows.
type entries struct {
	rows        []byte // what the rows' keys begin with
	from        storage.Reader
	room, value []byte
	blocks      *blockRows // layout appended; else nil
	inState     stateRows  // the rows are in entries of groups; else nil
}

// key returns the stored key of the row of an entry.
func (e *entries) key(entry, length []byte) ([]byte, error) {
	n, w := binary.Uvarint(length)
	if w <= 0 || n > uint64(len(entry)) {
		return nil, badRow("index entry")
	}
	return entry[n:], nil
}

// row returns the key of the row of an entry, and the value that has the row, until the next call.
func (e *entries) row(entry, length []byte) (key, value []byte, err error) {
	if key, err = e.key(entry, length); err != nil {
		return nil, nil, err
	}
	named := key
	if e.inState != nil {
		if named, err = e.inState.group(key); err != nil {
			return nil, nil, err
		}
	}
	e.room = append(append(e.room[:0], e.rows...), named...)
	stored, closer, err := e.from.Get(e.room)
	if err != nil {
		return nil, nil, err
	}
	e.value = append(e.value[:0], stored...)
	return key, e.value, closer.Close()
}
