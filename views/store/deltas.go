package store

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sort"
	"unsafe"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// deltaLog keeps a target's output deltas for as long as the retention says: the newest in memory, all of them in the
// state store, in blocks of what was flushed together. A block's key is its last tick and then its first: another
// primary's block with the same last tick may begin elsewhere, and must not take this one's place. Of such blocks the one
// that goes back furthest comes first.
//
// A large delta is encoded into the store at once, as a block of its own. All blocks of a flush have its last tick in their keys: with their own they would
// come before another primary's block that goes back further, whose first deltas a reader would then take for some that it has seen.
//
// Where rows are only appended, they are the deltas: no blocks are stored, and what isn't in memory is read from the rows.
type deltaLog struct {
	prefix []byte // of the blocks' keys
	p      ids.PartitionID
	rows   *rowStore // layout appended: where the deltas are; else nil
	texts  *texts
	placer placer
	floor  ids.Tick    // the deltas of all ticks above are here
	recent []TickDelta // in order
	stored int         // of recent, how many are in blocks too
	memory int         // bytes of recent
	dirty  int         // of these, of the deltas that aren't stored
	placed int         // bytes of the deltas that aren't stored, but lie in the store
	blocks []deltaBlock
	gone   ids.Tick // the blocks with a last tick below it were deleted since the log was loaded
	disk   int64    // bytes of blocks
	late   int64    // of these, of blocks that stay only as somebody still needs them

	keptAfter func() ids.Tick // see Partition.KeepDeltas; may be nil

	// between write and written
	added   deltaBlock
	dropped int      // of blocks
	left    ids.Tick // of recent, up to here they are never stored; 0: all are
}

// recentOverhead is what a delta in memory takes besides its bytes.
const recentOverhead = int(unsafe.Sizeof(TickDelta{}))

// deltaBlock stands for the stored blocks with one last tick, which go together.
type deltaBlock struct {
	last  ids.Tick
	bytes int64
}

// add keeps the delta of tick, the highest so far.
func (l *deltaLog) add(tick ids.Tick, d *record.Delta) {
	if invariants.Enabled {
		l.check(tick, d)
	}
	raw, block := l.texts.encode(d, func(size int, fill func([]byte)) *storage.Placed {
		head := appendHead(nil, tick, size)
		return l.placer(l.key(tick, tick), len(head)+size, func(dst []byte) { fill(dst[copy(dst, head):]) })
	})
	if block != nil {
		l.placed += block.Size()
	}
	l.keep(TickDelta{Tick: tick, raw: raw, block: block})
}

// addRows keeps the delta of tick, the highest so far, as it is, for those who read it here; it is encoded when it is stored.
// Nobody changes d any more.
func (l *deltaLog) addRows(tick ids.Tick, d *record.Delta) {
	if invariants.Enabled {
		l.check(tick, d)
	}
	l.keep(TickDelta{Tick: tick, rows: d})
}

// check checks that ticks rise and no row is there without a weight.
func (l *deltaLog) check(tick ids.Tick, d *record.Delta) {
	last := l.floor
	if n := len(l.recent); n > 0 {
		last = max(last, l.recent[n-1].Tick)
	}
	if tick <= last {
		invariants.Failed("partition %d: received a delta for tick %d after tick %d", l.p, tick, last)
	}
	for i := range d.N {
		if d.Weight(i) == 0 {
			invariants.Failed("partition %d, tick %d: row %d of %d has weight 0", l.p, tick, i, d.N)
		}
	}
}

// keep keeps a delta whose tick is the highest so far.
func (l *deltaLog) keep(d TickDelta) {
	l.recent = append(l.recent, d)
	l.memory += d.size()
	if l.rows == nil { // else the rows count it
		l.dirty += d.size()
	}
}

// write adds blocks with what isn't stored yet to a batch, and the deletion of the blocks that lie further back from
// done than retain and aren't above low, which somebody still needs; or are too many for maxBytes. The oldest are left
// until there is more to delete than a trifle. Without a retention what isn't above low is never stored.
func (l *deltaLog) write(b *storage.Batch, done, retain ids.Tick, maxBytes int64, low ids.Tick) {
	l.added, l.dropped, l.left = deltaBlock{}, 0, 0
	if l.rows != nil {
		return
	}
	fresh := l.recent[l.stored:]
	if retain == 0 {
		if fresh = l.wanted(low); len(fresh) < len(l.recent)-l.stored {
			l.left = l.recent[len(l.recent)-len(fresh)-1].Tick
		}
	}
	l.writeBlocks(b, fresh)
	disk := l.disk + l.added.bytes
	l.late = 0
	if len(l.blocks) == 0 || disk <= maxBytes && done < l.blocks[0].last+retain+retain/8 {
		return
	}
	keptAfter := ^ids.Tick(0)
	if disk > maxBytes && l.keptAfter != nil {
		keptAfter = l.keptAfter()
	}
	for l.dropped < len(l.blocks) {
		last := l.blocks[l.dropped].last
		if goes := disk > maxBytes && last <= keptAfter || last+retain <= done && last <= low; !goes {
			break
		}
		disk -= l.blocks[l.dropped].bytes
		l.dropped++
	}
	for _, block := range l.blocks[l.dropped:] {
		if block.last+retain > done {
			break
		}
		l.late += block.bytes
	}
	if l.dropped > 0 {
		// Not from the first key each time: n ranges within each other cost every reader of the store n² until they are flushed.
		b.DeleteRange(l.bound(l.gone), l.bound(l.blocks[l.dropped-1].last+1))
	}
}

// writeBlocks adds deltas to a batch: those that lie in the store already, and a block of each run of the others.
func (l *deltaLog) writeBlocks(b *storage.Batch, fresh []TickDelta) {
	for len(fresh) > 0 {
		l.added.last = fresh[len(fresh)-1].Tick
		key, n := l.key(fresh[0].Tick, l.added.last), 1
		if block := fresh[0].block; block != nil {
			b.SetPlaced(key, block)
			l.added.bytes += int64(block.Size())
		} else {
			for n < len(fresh) && fresh[n].block == nil {
				n++
			}
			l.added.bytes += writeBlock(b, key, fresh[:n])
		}
		fresh = fresh[n:]
	}
}

// writeBlock adds a block of deltas to a batch, and returns its size.
func writeBlock(b *storage.Batch, key []byte, deltas []TickDelta) int64 {
	size := 0
	var heads []byte
	for i := range deltas {
		n := deltas[i].encodedBytes()
		heads = appendHead(heads, deltas[i].Tick, n)
		size += n
	}
	size += len(heads)
	block := b.SetLong(key, size)
	for i := range deltas {
		length, n := binary.Uvarint(heads[8:])
		block.Add(heads[:8+n])
		heads = heads[8+n:]
		deltas[i].encode(&block, int(length))
	}
	block.End()
	return int64(size)
}

// wanted returns the deltas above low that aren't stored yet.
func (l *deltaLog) wanted(low ids.Tick) []TickDelta {
	fresh := l.recent[l.stored:]
	return fresh[sort.Search(len(fresh), func(i int) bool { return fresh[i].Tick > low }):]
}

// unstored is what the deltas above low that aren't stored yet take, in bytes.
func (l *deltaLog) unstored(low ids.Tick) (n int) {
	if l.rows != nil {
		return 0
	}
	fresh := l.wanted(low)
	for i := range fresh {
		n += fresh[i].size()
	}
	return n
}

// floorAfter is what floor will be when the batch of write is committed.
func (l *deltaLog) floorAfter() ids.Tick {
	floor := max(l.floor, l.left)
	if l.dropped > 0 {
		floor = max(floor, l.blocks[l.dropped-1].last)
	}
	return floor
}

// written notes that the batch of write was committed.
func (l *deltaLog) written() {
	l.floor = l.floorAfter()
	l.dropPlaced()
	l.stored, l.dirty = len(l.recent), 0
	if l.added.bytes > 0 {
		l.blocks = append(l.blocks, l.added)
		l.disk += l.added.bytes
	}
	for _, b := range l.blocks[:l.dropped] {
		l.disk, l.gone = l.disk-b.bytes, b.last
	}
	l.blocks = slices.Delete(l.blocks, 0, l.dropped)
	n := 0
	for n < l.stored && l.recent[n].Tick <= l.floor {
		n++
	}
	for i := n; i < l.stored; i++ {
		if l.recent[i].lies() { // it is read by its keys, and so are those before
			n = i + 1
		}
	}
	l.drop(n)
	l.added, l.dropped, l.left = deltaBlock{}, 0, 0
}

// dropPlaced leaves the deltas that lie in the store to what is stored.
func (l *deltaLog) dropPlaced() {
	if l.placed == 0 {
		return
	}
	for _, d := range l.recent[l.stored:] {
		if d.block != nil {
			d.block.Drop()
		}
	}
	l.placed = 0
}

// drop frees the n oldest deltas in memory.
func (l *deltaLog) drop(n int) {
	for _, d := range l.recent[:n] {
		l.memory -= d.size()
	}
	l.recent = slices.Delete(l.recent, 0, n)
	l.stored -= n
}

func (l *deltaLog) key(first, last ids.Tick) []byte {
	return binary.BigEndian.AppendUint64(l.bound(last), uint64(first))
}

// bound is what the keys of blocks with this last tick begin with.
func (l *deltaLog) bound(last ids.Tick) []byte {
	return binary.BigEndian.AppendUint64(slices.Clip(l.prefix), uint64(last))
}

// forget frees the oldest deltas in memory that are stored, when all take more than limit bytes: a quarter more than
// needed, so that it isn't done each time.
func (l *deltaLog) forget(limit int) {
	if l.memory <= limit {
		return
	}
	n, memory := 0, l.memory
	for n < l.stored && memory > limit-limit/4 {
		memory -= l.recent[n].size()
		n++
	}
	if n > 0 {
		l.drop(n)
	}
}

// forgetOlder frees the deltas in memory that are stored, up to a tick. The last of them stays: it tells that the store has nothing between it and the next.
func (l *deltaLog) forgetOlder(tick ids.Tick) {
	if n := sort.Search(l.stored, func(i int) bool { return l.recent[i].Tick > tick }); n > 1 {
		l.drop(n - 1)
	}
}

// load finds the blocks in the store.
func (l *deltaLog) load(r storage.Reader) error {
	it, err := r.Iter(storage.PrefixRange(l.prefix))
	if err != nil {
		return err
	}
	for ok := it.First(); ok; ok = it.Next() {
		suffix := it.Key()[len(l.prefix):]
		if len(suffix) != 16 {
			_ = it.Close()
			return fault.New(fault.Corrupted, "partition %d of a view: a stored delta has a malformed key", l.p)
		}
		last, n := ids.Tick(binary.BigEndian.Uint64(suffix)), int64(it.ValueLen())
		if len(l.blocks) == 0 || l.blocks[len(l.blocks)-1].last != last {
			l.blocks = append(l.blocks, deltaBlock{last: last})
		}
		l.blocks[len(l.blocks)-1].bytes += n
		l.disk += n
	}
	return it.Close()
}

// notRetained is the error for a tick whose deltas are gone.
func (l *deltaLog) notRetained(after ids.Tick) error {
	return fault.New(fault.NotFound, "tick %d is no longer retained in partition %d; the oldest is %d, so read a newer tick or start from a new snapshot",
		after, l.p, l.floor).WithReason(ReasonNotRetained)
}

// between returns up to maxBytes of the deltas of ticks in (after, upto], in order, and whether that is all of
// them. The slices must not be changed. r sees at least what was flushed so far.
func (l *deltaLog) between(r storage.Reader, after, upto ids.Tick, maxBytes int) (out []TickDelta, all bool, err error) {
	if after < l.changesFloor() {
		return nil, false, l.notRetained(after)
	}
	size := 0
	take := func(d TickDelta) bool {
		if d.Tick > upto {
			return false
		}
		n := d.full()
		if size > 0 && size+n > maxBytes {
			all = false
			return false
		}
		if d.Tick > after {
			out = append(out, d)
			size += n
		}
		return true
	}
	all = true
	// The newest blocks hold ticks that are in memory too. Each is taken from one place: from the store only what is older than memory.
	if (len(l.blocks) > 0 || l.rows != nil) && (len(l.recent) == 0 || after+1 < l.recent[0].Tick) {
		below := upto
		if len(l.recent) > 0 {
			below = min(upto, l.recent[0].Tick-1)
		}
		if after < below {
			read := l.readBlocks
			if l.rows != nil {
				read = l.readRows
			}
			more, err := read(r, after, below, take)
			if err != nil || !more {
				return out, all, err
			}
		}
	}
	i := sort.Search(len(l.recent), func(i int) bool { return l.recent[i].Tick > after })
	for _, d := range l.recent[i:] {
		if d.lies() && d.Tick <= upto {
			if d, err = d.read(); err != nil {
				return nil, false, err
			}
		}
		if !take(d) {
			break
		}
	}
	return out, all, nil
}

// readBlocks hands the stored deltas of ticks in (after, below] to take.
func (l *deltaLog) readBlocks(r storage.Reader, after, below ids.Tick, take func(TickDelta) bool) (more bool, err error) {
	_, hi := storage.PrefixRange(l.prefix)
	it, err := r.Iter(l.bound(after+1), hi)
	if err != nil {
		return false, err
	}
	last := after // blocks that different primaries have made may overlap
	ok := it.First()
	if ok && len(it.Key()) == len(l.prefix)+16 {
		// Of the blocks of that flush, those before the one with the next tick needn't be read.
		flush := ids.Tick(binary.BigEndian.Uint64(it.Key()[len(l.prefix):]))
		ok = it.SeekLT(l.key(after+2, flush)) || it.Error() == nil && it.First()
	}
	for ; ok; ok = it.Next() {
		block := append([]byte(nil), it.Value()...)
		for len(block) > 0 {
			d, rest, err := cutDelta(block)
			if err != nil {
				_ = it.Close()
				return false, err
			}
			block = rest
			if d.Tick > below {
				return true, it.Close()
			}
			if d.Tick <= last {
				continue
			}
			last = d.Tick
			if !take(d) {
				return false, it.Close()
			}
		}
	}
	return true, it.Close()
}

// readRows is readBlocks where the rows are the deltas. All blocks of a tick are one delta.
func (l *deltaLog) readRows(r storage.Reader, after, below ids.Tick, take func(TickDelta) bool) (more bool, err error) {
	prefix := l.rows.table.prefix
	end := binary.BigEndian.AppendUint64(slices.Clip(prefix), uint64(below+1))
	it, err := r.Iter(binary.BigEndian.AppendUint64(slices.Clip(prefix), uint64(after+1)), end)
	if err != nil {
		return false, err
	}
	var d TickDelta // handed over when the next tick begins, as a tick may have several blocks
	for ok := it.First(); ok; ok = it.Next() {
		tick, block, err := l.rows.codec.decodeBlock(it.Key()[len(prefix):], it.Value())
		if err != nil {
			return false, cmp.Or(it.Close(), err)
		}
		if tick != d.Tick {
			if d.Tick != 0 && !take(d) {
				return false, it.Close()
			}
			d = TickDelta{Tick: tick, raw: slices.Clone(it.Value())}
			continue
		}
		if d.rows == nil {
			first, err := record.UnmarshalDelta(d.raw, l.rows.codec.schema)
			if err != nil {
				_ = it.Close()
				return false, err
			}
			d = TickDelta{Tick: tick, rows: withWeights(first)}
		}
		d.rows.AppendAll(block)
	}
	if it.Error() != nil || d.Tick != 0 && !take(d) { // after an error, the tick may lack blocks
		return false, it.Close()
	}
	return true, it.Close()
}
