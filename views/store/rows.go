package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/internal/yield"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// rowStore is the rows of a view in one partition: what changed lately in memory, the rest in the state store.
type rowStore struct {
	codec *Codec
	table *stateTable // keyed and weighted
	state *stateTable // of the stage's operators
	texts *texts
	// reader reads the rows that state has; nil: it wasn't needed yet.
	reader stateRows

	// layout appended: blocks not yet written
	pending      []rowBlock
	pendingBytes int
	largeBytes   int           // of pendingBytes, what doesn't go through a batch
	placedBytes  int           // of blocks that lie in the store
	next         uint64        // rows of the view's history
	open         *record.Delta // those of them that aren't in a full block yet; nil: none
	openTick     ids.Tick
	openDirty    bool

	count   int64 // rows; a row of weight w counts w times
	bytes   int64 // of appended rows
	keyB    []byte
	nextB   []byte
	valB    []byte
	skip    []bool
	indexes []*rowIndex
	dropped []uint64 // indexes of which something is stored
	// changed counts the deltas applied, so that a snapshot knows whether it is still the newest.
	changed uint64
	stored  uint64 // changed as of what is stored
	// watch is called every few rows while a delta is applied; its error ends that. nil: nothing may end it.
	watch  func(more int64) error
	placer placer
}

// placer is Store.Place.
type placer func(key []byte, size int, encode func(dst []byte)) *storage.Placed

// watchEvery is after how many rows watch is called.
const watchEvery = 4096

func (r *rowStore) watched(i int) error {
	if i%watchEvery != 0 || r.watch == nil {
		return nil
	}
	return r.watch(0)
}

// rowBlock is a block of layout appended, encoded or not.
type rowBlock struct {
	key  [blockKeyBytes]byte // tick, number
	raw  []byte              // nil: see rows
	rows *record.Delta
	size int // bytes, encoded

	placed *storage.Placed // has what is encoded; nil: see raw
}

// What a block of layout appended is and holds at most, about. Whoever computes a view's rows again must make the same
// keys, so that it replaces all that another primary has stored before it: how a tick is cut into blocks is a function of its
// rows; and rows of the history, which comes in pieces of any size, fill one block after the other.
const (
	blockKeyBytes    = storage.RowBlockKeyLen
	maxBlockRows     = 4096
	maxBlockBytes    = 1 << 20
	historyBlockRows = 256
)

// newRowStore makes one whose rows' keys begin with prefix; state is what the stage's operators keep.
func newRowStore(state *stateTable, prefix []byte, codec *Codec) *rowStore {
	return &rowStore{codec: codec, state: state, table: newStateTable(state.store, prefix)}
}

// apply adds a stage's output delta of a tick. It returns the delta in the form in which it is kept, if it is kept as such.
// own tells that d won't change any more.
func (r *rowStore) apply(tick ids.Tick, d *record.Delta, own bool) (kept TickDelta, err error) {
	if d.N == 0 {
		return kept, nil
	}
	r.changed++
	switch r.codec.layout {
	case keyed:
		if err := r.indexKeyed(d); err != nil {
			return kept, err
		}
		if _, ok := r.codec.inState(); ok {
			for i := range d.N {
				r.count += d.Weight(i)
			}
			return kept, nil
		}
		return kept, r.applyKeyed(d)
	case weighted:
		return kept, r.applyWeighted(d)
	}
	return r.append(tick, d, own)
}

func (r *rowStore) applyKeyed(d *record.Delta) error {
	r.skip = append(r.skip[:0], make([]bool, d.N)...)
	// What disappears comes first; but a changed row is mostly its old form and its new one side by side.
	for i := range d.N {
		if err := r.watched(i); err != nil {
			return err
		}
		w := d.Weight(i)
		r.count += w
		if w > 0 {
			continue
		}
		r.keyB = r.codec.appendKey(r.keyB[:0], d, i)
		if i+1 < d.N && d.Weight(i+1) > 0 {
			if r.nextB = r.codec.appendKey(r.nextB[:0], d, i+1); bytes.Equal(r.keyB, r.nextB) {
				r.skip[i+1] = true
				if err := r.set(r.keyB, d, i+1); err != nil {
					return err
				}
				continue
			}
		}
		if err := r.table.Delete(r.keyB); err != nil {
			return err
		}
	}
	for i := range d.N {
		if err := r.watched(i); err != nil {
			return err
		}
		if d.Weight(i) < 0 || r.skip[i] {
			continue
		}
		r.keyB = r.codec.appendKey(r.keyB[:0], d, i)
		if err := r.set(r.keyB, d, i); err != nil {
			return err
		}
	}
	return nil
}

// set stores row i under its key.
func (r *rowStore) set(key []byte, d *record.Delta, i int) error {
	r.valB = record.AppendRow(r.valB[:0], d, r.codec.rest, i)
	return r.table.Set(key, r.valB)
}

func (r *rowStore) applyWeighted(d *record.Delta) error {
	for i := range d.N {
		if err := r.watched(i); err != nil {
			return err
		}
		r.keyB = r.codec.appendKey(r.keyB[:0], d, i)
		old, ok, err := r.table.Get(r.keyB)
		if err != nil {
			return err
		}
		var w int64
		if ok {
			var n int
			if w, n = binary.Varint(old); n <= 0 {
				return badRow("weight")
			}
		}
		was := w
		w += d.Weight(i)
		r.count += d.Weight(i)
		if err := r.indexRow(d, i, r.keyB, was != 0, w != 0); err != nil {
			return err
		}
		if w == 0 {
			err = r.table.Delete(r.keyB)
		} else {
			r.valB = binary.AppendVarint(r.valB[:0], w)
			err = r.table.Set(r.keyB, r.valB)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *rowStore) append(tick ids.Tick, d *record.Delta, own bool) (TickDelta, error) {
	kept := TickDelta{Tick: tick}
	if err := r.countAppended(d); err != nil {
		return kept, err
	}
	r.closeHistory()
	// Who looks for one row decodes its block, so blocks are small.
	per := d.N
	if size := rowBytes(d); d.N > maxBlockRows || size > maxBlockBytes {
		per = min(maxBlockRows, max(1, int(int64(d.N)*maxBlockBytes/size)))
	}
	if err := r.indexBlocks(tick, 0, per, d); err != nil {
		return kept, err
	}
	if own {
		kept.rows = d
	}
	for lo := 0; lo < d.N; lo += per {
		piece := d
		if per < d.N {
			piece = rowsFrom(d, lo, min(lo+per, d.N))
		}
		if b := r.addRows(tick, uint64(lo/per), piece, own); !own {
			kept.addPiece(b.raw, b.placed)
		}
	}
	return kept, nil
}

// appendHistory adds rows of the view's history, which are all of one tick.
func (r *rowStore) appendHistory(tick ids.Tick, d *record.Delta) error {
	if err := r.countAppended(d); err != nil {
		return err
	}
	r.changed++
	if r.open == nil {
		r.open = record.NewDelta(r.codec.schema, 0)
		r.open.Weights = []int64{}
	}
	r.openTick = tick
	if err := r.indexBlocks(tick, r.next, historyBlockRows, d); err != nil {
		return err
	}
	for lo := 0; lo < d.N; {
		if err := r.watched(0); err != nil {
			return err
		}
		n := min(historyBlockRows-r.open.N, d.N-lo)
		rows := rowsFrom(d, lo, lo+n)
		for c := range r.open.Cols {
			r.open.Cols[c].AppendAll(&rows.Cols[c])
		}
		for i := range n {
			r.open.Weights = append(r.open.Weights, rows.Weight(i))
		}
		lo += n
		r.open.N += n
		r.next += uint64(n)
		r.openDirty = true
		if r.open.N == historyBlockRows {
			r.addRows(tick, r.next/historyBlockRows-1, r.open, false)
			r.open.Reset()
			r.openDirty = false
		}
	}
	return nil
}

// resumeHistory reads the block of the history that isn't full.
func (r *rowStore) resumeHistory(tick ids.Tick) error {
	n := int(r.next % historyBlockRows)
	if n == 0 {
		return nil
	}
	b := rowBlock{}
	b.number(tick, r.next/historyBlockRows)
	value, closer, err := r.table.store.Get(r.table.storeKey(b.key[:]))
	if err != nil {
		return err
	}
	r.open = record.NewDelta(r.codec.schema, n)
	r.open.Weights = []int64{}
	r.openTick = tick
	err = r.codec.decode(b.key[:], value, r.open)
	if e := closer.Close(); err == nil {
		err = e
	}
	if err == nil && r.open.N != n {
		return fault.New(fault.Corrupted, "a view's history has %d rows in its last block, not %d", r.open.N, n)
	}
	return err
}

// closeHistory makes a block of what is left of the history.
func (r *rowStore) closeHistory() {
	if r.openDirty { // encoded as write does it: what is stored doesn't depend on when that was
		r.addRows(r.openTick, r.next/historyBlockRows, r.open, true)
	}
	r.open, r.openDirty = nil, false
}

// countAppended counts rows, none of which may be taken back.
func (r *rowStore) countAppended(d *record.Delta) error {
	for i := range d.N {
		w := d.Weight(i)
		if w <= 0 {
			return fault.New(fault.Internal, "views: a row was deleted from an append-only view")
		}
		r.count += w
	}
	return nil
}

// rowBytes is what the values of d take, whatever else comes with them.
func rowBytes(d *record.Delta) (n int64) {
	for i := range d.Cols {
		c := &d.Cols[i]
		n += 8 * int64(d.N)
		if c.Type.Varlen() {
			n += int64(c.Offsets[d.N] - c.Offsets[0])
		}
	}
	return n
}

// rowsFrom returns rows [lo, hi) of d, which may use its memory.
func rowsFrom(d *record.Delta, lo, hi int) *record.Delta {
	for i := range d.Cols {
		if d.Cols[i].Validity != nil && lo&7 != 0 { // the bitmap can't be cut there
			return d.Gathered(rowsBetween(lo, hi))
		}
	}
	out := &record.Delta{Cols: make([]record.Column, 0, len(d.Cols))}
	out.Slice(d, lo, hi)
	return out
}

func rowsBetween(lo, hi int) []int32 {
	out := make([]int32, hi-lo)
	for i := range out {
		out[i] = int32(lo + i)
	}
	return out
}

// addRows adds a block, which it returns. Unless the rows are its own it encodes them now: a large block to the store.
func (r *rowStore) addRows(tick ids.Tick, number uint64, d *record.Delta, own bool) rowBlock {
	b := rowBlock{}
	b.number(tick, number)
	if own {
		b.rows, b.size = d, record.EncodedBytes(d)
	} else {
		r.encode(&b, d)
	}
	r.pending = append(r.pending, b)
	r.bytes += int64(blockKeyBytes + b.size)
	if b.placed != nil {
		r.placedBytes += b.size
		r.pendingBytes += placedOverhead
		return b
	}
	r.pendingBytes += blockKeyBytes + b.size
	if b.size >= storage.LargeBytes {
		r.largeBytes += b.size
	}
	return b
}

// encode encodes a block's rows, into the store if it takes them.
func (r *rowStore) encode(b *rowBlock, d *record.Delta) {
	b.raw, b.placed = r.texts.encode(d, func(size int, fill func([]byte)) *storage.Placed {
		b.size = size
		return r.place(b, fill)
	})
	if b.placed == nil {
		b.size = len(b.raw)
	}
}

// place has a block encoded into the store. It returns nil if that doesn't take it.
func (r *rowStore) place(b *rowBlock, encode func(dst []byte)) *storage.Placed {
	if b.size < storage.LargeBytes {
		return nil
	}
	return r.placer(slices.Concat(r.table.prefix, b.key[:]), b.size, encode)
}

// dropPlaced leaves the blocks that lie in the store to what is stored.
func (r *rowStore) dropPlaced() {
	for i := range r.pending {
		if p := r.pending[i].placed; p != nil {
			p.Drop()
		}
	}
	r.pending, r.pendingBytes, r.largeBytes, r.placedBytes = nil, 0, 0, 0
}

func (b *rowBlock) number(tick ids.Tick, number uint64) {
	binary.BigEndian.PutUint64(b.key[:], uint64(tick))
	binary.BigEndian.PutUint64(b.key[8:], number)
}

// indexKeyed brings the indexes of layout keyed up to date: what disappears comes first.
func (r *rowStore) indexKeyed(d *record.Delta) error {
	if len(r.indexes) == 0 {
		return nil
	}
	for _, coming := range []bool{false, true} {
		for i := range d.N {
			if (d.Weight(i) > 0) != coming {
				continue
			}
			r.keyB = r.codec.appendKey(r.keyB[:0], d, i)
			if err := r.indexRow(d, i, r.keyB, !coming, coming); err != nil {
				return err
			}
		}
	}
	return nil
}

// indexRow enters in the indexes that a row, which was there or not, is there or not.
func (r *rowStore) indexRow(d *record.Delta, i int, key []byte, was, is bool) error {
	if was == is {
		return nil
	}
	for _, x := range r.indexes {
		var err error
		if is {
			err = x.add(d, i, key)
		} else {
			err = x.remove(d, i, key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *rowStore) dirtyBytes() int {
	n := r.pendingBytes + r.table.dirtyBytes
	for _, x := range r.indexes {
		n += x.table.dirtyBytes
	}
	return n
}

// dirty tells whether rows aren't stored, or what the indexes have of them.
func (r *rowStore) dirty() bool {
	_, inState := r.codec.inState()
	return inState && r.changed != r.stored || len(r.pending) > 0 || r.openDirty || r.table.dirtyBytes > 0 || slices.ContainsFunc(r.indexes, func(x *rowIndex) bool { return len(x.table.dirty) > 0 })
}

// write adds what isn't stored yet to a batch.
func (r *rowStore) write(b *storage.Batch) {
	r.table.write(b)
	for _, x := range r.indexes {
		x.write(b)
	}
	var turn yield.Turn
	for i := range r.pending {
		r.writeBlock(b, &r.pending[i])
		turn.Check()
	}
	if r.openDirty {
		block := rowBlock{rows: r.open, size: record.EncodedBytes(r.open)}
		block.number(r.openTick, r.next/historyBlockRows)
		r.writeBlock(b, &block)
		if block.placed != nil {
			block.placed.Drop() // the batch has it
		}
	}
}

func (r *rowStore) writeBlock(b *storage.Batch, block *rowBlock) {
	if block.placed == nil {
		block.placed = r.place(block, block.copyTo)
	}
	if block.placed != nil {
		b.SetPlaced(slices.Concat(r.table.prefix, block.key[:]), block.placed)
		return
	}
	key, value := b.SetDeferred(len(r.table.prefix)+blockKeyBytes, block.size)
	copy(key[copy(key, r.table.prefix):], block.key[:])
	block.copyTo(value)
}

// copyTo puts the encoded block into dst, which is as large.
func (b *rowBlock) copyTo(dst []byte) {
	if b.rows == nil {
		copy(dst, b.raw)
		return
	}
	if n := len(record.MarshalDelta(dst[:0:len(dst)], b.rows)); n != len(dst) {
		invariants.Failed("a block of %d bytes has an encoded length of %d", len(dst), n)
	}
}

// written forgets what the committed batch of write has stored.
func (r *rowStore) written(tight bool) {
	r.stored = r.changed
	r.table.written(tight)
	for _, x := range r.indexes {
		x.written()
	}
	r.dropped = r.dropped[:0]
	r.dropPlaced()
	r.openDirty = false
}

// lastAppended returns the tick of the newest stored block, 0 if there is none.
func (r *rowStore) lastAppended(from storage.Reader) (ids.Tick, error) {
	it, err := from.Iter(storage.PrefixRange(r.table.prefix))
	if err != nil {
		return 0, err
	}
	last := ids.Tick(0)
	if it.Last() {
		key := it.Key()[len(r.table.prefix):]
		if len(key) != blockKeyBytes {
			_ = it.Close()
			return 0, badRow("key")
		}
		last = ids.Tick(binary.BigEndian.Uint64(key))
	}
	return last, it.Close()
}

// getAll is get for many keys. It returns the index in d of each key's row, or -1. The result is nil if none has a row.
func (r *rowStore) getAll(keys [][]byte, d *record.Delta, cache bool) (rows []int, err error) {
	for i, key := range keys {
		before := d.N
		if err = r.read(key, d, cache, len(keys) > fewLookups); err != nil {
			break
		}
		if d.N > before {
			if rows == nil {
				rows = slices.Repeat([]int{-1}, len(keys))
			}
			rows[i] = before
		}
	}
	return rows, cmp.Or(err, r.state.closeFinder(), r.table.closeFinder())
}

// get appends the row with this key as it is now to d. cache is as in Partition.Point.
func (r *rowStore) get(key []byte, d *record.Delta, cache bool) error {
	return r.read(key, d, cache, false)
}

// read implements get. If the key is one of many, it opens the table's finder, which the caller closes.
func (r *rowStore) read(key []byte, d *record.Delta, cache, many bool) error {
	table, entry, decode := r.table, key, r.codec.decode
	if prefix, ok := r.codec.inState(); ok {
		var err error
		if r.reader == nil {
			if r.reader, err = r.codec.reader(); err != nil {
				return err
			}
		}
		group, err := r.reader.group(key)
		if err != nil {
			return err
		}
		r.keyB = append(append(r.keyB[:0], prefix...), group...)
		table, entry, decode = r.state, r.keyB, r.reader.one
	}
	value, known, ok := table.peek(entry)
	switch {
	case !known && table.unstored(entry):
		return nil
	case !known && many:
		value, ok, err := table.findStored(entry)
		if !ok {
			return err
		}
		if cache {
			table.cache(entry, value)
		}
		return decode(key, value, d)
	case !known:
		return getEntry(table.store, table.storeKey(entry), func(value []byte) error {
			if cache {
				table.cache(entry, value)
			}
			return decode(key, value, d)
		})
	case !ok:
		return nil
	}
	return decode(key, value, d)
}
