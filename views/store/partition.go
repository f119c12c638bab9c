package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"

	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

const maxTick = ids.Tick(math.MaxUint64)

// ReasonNotRetained is the reason of the error for a tick whose past is gone.
const ReasonNotRetained = "TICK_NOT_RETAINED"

// Store is the node's state store.
type Store interface {
	storage.Reader
	Snapshot() *storage.Snapshot
	Place(key []byte, size int, encode func(dst []byte)) *storage.Placed
}

// Options are what a Partition is made with.
type Options struct {
	Store     Store
	Node      string // this node's: an index that another one has built isn't used
	Partition ids.PartitionID
	Codec     *Codec
	Last      bool                    // the stage is the last one: its output is the view's rows
	Prefix    func(space byte) []byte // what the keys of a space begin with, in memory of its own

	// ReadBytes and RestBytes are for scans: how many bytes of rows, about, come at a time, and how much is read before the iterator is closed and
	// another one opened, so that the store can free memory.
	ReadBytes, RestBytes int
	// UndoBytes bounds the encoded output deltas that a read takes back to reach an older tick.
	UndoBytes int

	// Watch is called every few rows while a delta is applied; its error ends that. nil: nothing may end it.
	Watch func(more int64) error
	// WatchState is called with the growth of the state and rows in memory, and during long scans. Its error fails the access. It may be nil.
	WatchState func(more int64) error
}

// Partition is all that a stage keeps in one partition. Not safe for concurrent use; AsOf and Points, once made, are read beside it.
type Partition struct {
	cachesRows bool // keyed rows that are stored apart from the state have been read by key

	o      Options
	expiry expiry
	state  *stateTable
	rows   *rowStore
	deltas deltaLog
	texts  texts
	small  SmallRows

	// retracted is the last tick whose output may have removed a row. It is maintained only for layout keyed.
	retracted ids.Tick

	obsoleteCopy bool // see findObsoleteCopy

	snapMu sync.Mutex // of snap and what it refers to
	snap   *snapshot
}

// New returns a partition over what the store has. Restore or Empty says what that is.
func New(o Options) *Partition {
	p := &Partition{o: o}
	p.clear()
	return p
}

func (p *Partition) clear() {
	p.expiry, p.small = expiry{}, SmallRows{}
	p.state = newStateTable(p.o.Store, p.o.Prefix(storage.SpaceState))
	if p.o.Codec.upserted != nil {
		p.state.tail = &tail{}
	}
	p.rows = newRowStore(p.state, p.o.Prefix(storage.SpaceRows), p.o.Codec)
	p.rows.watch, p.rows.texts, p.rows.placer = p.o.Watch, &p.texts, p.o.Store.Place
	p.state.watch, p.rows.table.watch = p.o.WatchState, p.o.WatchState
	p.deltas = deltaLog{prefix: p.o.Prefix(storage.SpaceDeltas), p: p.o.Partition, texts: &p.texts, placer: p.o.Store.Place}
	if p.o.Codec.layout == appended {
		p.deltas.rows = p.rows
	}
}

// Empty tells that nothing is stored, so that the store needn't be asked. The limit has to be set.
func (p *Partition) Empty() {
	p.state.complete = true
	p.rows.table.complete = p.rows.table.limit > 0
}

// Discard gives up all that is in memory after an error in the middle of a tick.
func (p *Partition) Discard() {
	_ = p.Release() // else the store can't be closed
	p.GiveUp()
	p.clear()
}

// GiveUp lets go of the rows and deltas that lie in the store already, but aren't stored yet: they never will be.
func (p *Partition) GiveUp() {
	p.rows.dropPlaced()
	p.deltas.dropPlaced()
}

// State is what the stage's operators keep their state in.
func (p *Partition) State() opstate.State { return p.state }

// Release closes what scans and lookups have left open. It has to follow each piece of work.
func (p *Partition) Release() error {
	err := errors.Join(p.state.release(), p.rows.table.release())
	for _, x := range p.rows.indexes {
		err = errors.Join(err, x.table.release())
	}
	return err
}

// Describe puts into m what Restore needs, as of the batch that is being written.
func (p *Partition) Describe(m *internalv1.TargetProgress) {
	m.Rows, m.NextRow, m.StateBytes, m.Floor = p.rows.count, p.rows.next, p.bytes(), uint64(p.FloorAfter())
}

// Restore goes on with what is stored, as Describe has told it, and returns the last tick that may have had output: up to the floor some may
// have been dropped by now, and a reader below must not take that for silence.
func (p *Partition) Restore(m *internalv1.TargetProgress, created ids.Tick) (last ids.Tick, err error) {
	p.rows.count, p.rows.next, p.rows.bytes = m.Rows, m.NextRow, 0
	p.texts.stored = m.Version >= SharedTextsVersion
	p.state.bytes = m.StateBytes
	p.deltas.floor = ids.Tick(m.Floor)
	if err := errors.Join(p.deltas.load(p.o.Store), p.findObsoleteCopy()); err != nil {
		return 0, err
	}
	done := ids.Tick(m.Done)
	p.retracted = done
	last = max(min(done, created), p.deltas.floor)
	if n := len(p.deltas.blocks); n > 0 {
		last = max(last, p.deltas.blocks[n-1].last)
	}
	if p.deltas.rows == nil {
		return last, nil
	}
	if done < created && !p.o.Codec.stamped {
		return last, p.rows.resumeHistory(created)
	}
	appended, err := p.rows.lastAppended(p.o.Store)
	return max(last, appended), err
}

// keptRows is how many rows of a tick that only come are at least kept as they are until they are stored, which saves a copy. Fewer of them take less
// memory encoded, as do those with many equal texts.
const keptRows = 64

// Keeps tells whether the last stage's output of a tick is kept as it is. What is large isn't: it goes to the store at once, where it is read.
func (p *Partition) Keeps(out *record.Delta) bool {
	return p.o.Last && p.o.Codec.layout == appended && out.N >= keptRows && rowBytes(out) < storage.LargeBytes && !p.texts.repeat(out)
}

// SharesTexts tells whether what is stored may have deltas with shared texts, which versions before SharedTextsVersion can't read.
func (p *Partition) SharesTexts() bool { return p.texts.stored }

// Apply takes the stage's output of a tick, the highest so far. own tells that out won't change any more.
func (p *Partition) Apply(tick ids.Tick, out *record.Delta, own bool) error {
	var kept TickDelta
	if p.o.Codec.layout == keyed && slices.ContainsFunc(out.Weights, func(w int64) bool { return w < 0 }) {
		p.retracted = tick
	}
	if p.o.Last {
		var err error
		if kept, err = p.rows.apply(tick, p.o.Codec.rowsOf(out), own); err != nil {
			return err
		}
	}
	switch {
	case out.N == 0:
	case kept.Tick != 0:
		p.deltas.keep(kept)
	case own:
		p.deltas.addRows(tick, out)
	default:
		p.deltas.add(tick, out)
	}
	return nil
}

// ApplyHistory takes a piece of the stage's output of the view's history, which has no output deltas.
func (p *Partition) ApplyHistory(created ids.Tick, out *record.Delta) error {
	switch c := p.o.Codec; {
	case c.stamped:
		return p.rows.appendStamped(created, out)
	case c.layout == appended:
		return p.rows.appendHistory(created, out)
	}
	_, err := p.rows.apply(created, p.o.Codec.rowsOf(out), false)
	return err
}

// Silent tells whether ApplyHistory would do no more with rows than count them: the operators' state has them, and no index.
func (p *Partition) Silent() bool {
	_, ok := p.o.Codec.inState()
	return ok && p.o.Codec.upserted == nil && p.o.Last && len(p.rows.indexes) == 0
}

// CountHistory is ApplyHistory of a Silent partition, for so many rows more.
func (p *Partition) CountHistory(more int64) {
	p.rows.changed++
	p.rows.count += more
}

// EndHistory tells that the history is complete: output deltas are kept from there on.
func (p *Partition) EndHistory(created ids.Tick) {
	p.deltas.floor = created
	for _, s := range [...]*stateTable{p.state, p.rows.table} {
		if s.tail != nil && (s != p.state || p.o.Codec.upserted == nil) {
			s.dropTail()
		}
		s.pace = nil
	}
}

// BeginTransfer prepares an empty partition for the state and the rows of another view, which mostly arrive in the order of their keys. Until
// EndHistory, it calls pace for each entry that it sets or writes.
func (p *Partition) BeginTransfer(pace func()) {
	for _, s := range [...]*stateTable{p.state, p.rows.table} {
		s.tail, s.pace = cmp.Or(s.tail, &tail{}), pace
	}
}

// Between returns up to maxBytes of the output deltas of ticks in (after, upto], in order, and whether that is all of them.
func (p *Partition) Between(after, upto ids.Tick, maxBytes int) (out []TickDelta, all bool, err error) {
	out, all, err = p.deltas.between(p.o.Store, after, upto, maxBytes)
	if err == nil && p.o.Codec.expiring {
		err = p.o.Codec.hideExpired(out)
	}
	return out, all, err
}

// Floor is the tick above which all output deltas are here.
func (p *Partition) Floor() ids.Tick { return p.deltas.floor }

// FloorAfter is what Floor will be when the batch of Write and Trim is committed.
func (p *Partition) FloorAfter() ids.Tick { return p.deltas.floorAfter() }

// SetLimit bounds the clean state that is kept in memory, in bytes; where rows are read to be written, or by key, they get half of it.
func (p *Partition) SetLimit(bytes int) {
	if p.o.Last && p.o.Codec.layout == weighted || p.cachesRows {
		bytes /= 2
		p.rows.table.limit = bytes
	}
	p.state.limit = bytes
}

func (p *Partition) limits() int { return 2 * (p.state.limit + p.rows.table.limit) }

// Memory is what state and rows take in memory, in bytes, about.
func (p *Partition) Memory() int { return p.state.memory() + p.rows.table.memory() + p.small.memory() }

// ForgetSpent gives up the older half of the clean state where keys seldom come again, and tells whether that holds for much that isn't stored: then
// little is gained by storing it later.
func (p *Partition) ForgetSpent() (spent bool) {
	for _, s := range [...]*stateTable{p.state, p.rows.table} {
		if s.spent() {
			s.forgetOld()
			spent = true
		}
	}
	return spent || p.state.tail.size()+p.rows.table.tail.size() > leastGeneration
}

// Loading reports whether many rows above a table's stored keys wait for a flush. The store ingests them more cheaply the more there are.
func (p *Partition) Loading() bool { return p.state.tail.size() > cachedTail/2 }

// Overfull tells whether more is in memory than the limit allows besides what isn't stored, so that it should be.
func (p *Partition) Overfull() bool {
	return p.state.changing()+p.rows.table.changing() > p.limits()+p.DirtyBytes()
}

// ForgetOld gives up the older half of the clean state if there is more than the limit allows, and tells whether there was.
func (p *Partition) ForgetOld() bool {
	if p.Memory()-p.DirtyBytes() <= p.limits() {
		return false
	}
	p.state.forgetOld()
	p.rows.table.forgetOld()
	return true
}

// ForgetState gives up all of the operators' state in memory, and the cached rows. Nothing may be dirty.
func (p *Partition) ForgetState() {
	p.small = SmallRows{}
	if p.state.forget(); p.cachesRows {
		p.rows.table.forget()
	}
}

// ForgetDeltas frees the oldest output deltas in memory that are stored, when all take more than limit bytes.
func (p *Partition) ForgetDeltas(limit int) { p.deltas.forget(limit) }

// CachedDeltaBytes returns the memory of the output deltas that are also stored.
func (p *Partition) CachedDeltaBytes() int { return p.deltas.memory - p.deltas.dirty }

// ForgetOlderDeltas frees the output deltas in memory that are stored, up to a tick.
func (p *Partition) ForgetOlderDeltas(tick ids.Tick) { p.deltas.forgetOlder(tick) }

// DirtyBytes is what isn't stored yet of state, rows and indexes.
func (p *Partition) DirtyBytes() int { return p.state.dirtyBytes + p.rows.dirtyBytes() }

// UnstoredBytes is the memory that a flush frees or makes clean: DirtyBytes, and the newest output deltas.
func (p *Partition) UnstoredBytes() int { return p.DirtyBytes() + p.deltas.dirty }

// RowsDirty tells whether rows aren't stored, or what the indexes have of them.
func (p *Partition) RowsDirty() bool { return p.rows.dirty() }

// BatchBytes is about how large a batch with all that isn't stored is. low is that of Trim.
func (p *Partition) BatchBytes(low ids.Tick) int {
	if p.o.Last {
		low = 0
	}
	return p.DirtyBytes() - p.rows.largeBytes + min(p.deltas.unstored(low), storage.LargeBytes) // what is more doesn't go through the batch
}

// PlacedBytes is what lies in the store of rows and deltas that aren't stored yet.
func (p *Partition) PlacedBytes() int { return p.rows.placedBytes + p.deltas.placed }

// Write adds to a batch what isn't stored of state, rows and indexes. Trim and, once it is committed, Written have to follow.
func (p *Partition) Write(b *storage.Batch) {
	for _, id := range p.rows.dropped {
		b.DeleteRange(storage.PrefixRange(p.indexPrefix(id)))
		b.Delete(p.indexMark(id))
	}
	if p.obsoleteCopy {
		p.DropRows(b)
	}
	p.writeExpired(b)
	p.rows.write(b)
	p.state.write(b) // behind the rows, as its keys are: a batch that is in order is sorted at once
}

// Trim adds to a batch the newest output deltas and the deletion of those that lie further back from done than retain and aren't above low, or are
// too many for maxBytes. It returns how many bytes stay although they lie further back. retain is 0 for an earlier stage: what isn't above low is never
// stored then.
func (p *Partition) Trim(b *storage.Batch, done, retain ids.Tick, maxBytes int64, low ids.Tick) (late int64) {
	p.deltas.write(b, done, retain, maxBytes, low)
	return p.deltas.late
}

// KeepDeltas exempts the deltas after a tick from the size limit of Trim, which calls after only above that limit.
func (p *Partition) KeepDeltas(after func() ids.Tick) { p.deltas.keptAfter = after }

// DropRows adds to a batch the deletion of all rows: those of an earlier stage's history, which nobody needs any more.
func (p *Partition) DropRows(b *storage.Batch) {
	b.DeleteRange(storage.PrefixRange(p.o.Prefix(storage.SpaceRows)))
	p.rows.bytes, p.rows.table.bytes = 0, 0
}

// Written notes that the batch was committed. tight: there is no room in memory for more than the limit.
func (p *Partition) Written(tight bool) {
	p.obsoleteCopy = false
	p.state.written(tight)
	p.rows.written(tight)
	p.deltas.written()
	p.expiry.written()
}

// bytes is what is stored of state and rows, about.
func (p *Partition) bytes() int64 { return p.state.bytes + p.rows.table.bytes + p.rows.bytes }

// StoredBytes is about what is kept in the state store, the past of the rows included.
func (p *Partition) StoredBytes() int64 { return max(0, p.bytes()) + p.deltas.disk }

// Figures are what a partition holds: rows, and bytes of state, of rows with their indexes and past.
type Figures struct {
	Rows, State, Kept uint64
	Indexes           []IndexFigures
}

// Figures returns what the partition holds.
func (p *Partition) Figures() Figures {
	f := Figures{
		Rows: uint64(max(0, p.rows.count)), State: uint64(max(0, p.state.bytes)),
		Kept: uint64(max(0, p.rows.table.bytes+p.rows.bytes)) + uint64(p.deltas.disk),
	}
	for _, x := range p.rows.indexes {
		i := x.figures()
		f.Kept += i.Bytes
		f.Indexes = append(f.Indexes, i)
	}
	return f
}

// OperatorRange holds what an operator of the stage has stored. It may be called at any time.
func (p *Partition) OperatorRange(op byte) (lo, hi []byte) {
	return storage.PrefixRange(append(p.o.Prefix(storage.SpaceState), op))
}

func (p *Partition) indexPrefix(id uint64) []byte {
	return binary.BigEndian.AppendUint64(p.o.Prefix(storage.SpaceIndex), id)
}

func (p *Partition) indexMark(id uint64) []byte {
	return binary.BigEndian.AppendUint64(p.o.Prefix(storage.SpaceMarks), id)
}

// rowsPrefix is what the stored keys of the view's rows begin with, or those of the groups that have them.
func (o *Options) rowsPrefix() []byte {
	if prefix, ok := o.Codec.inState(); ok {
		return slices.Concat(o.Prefix(storage.SpaceState), prefix)
	}
	return o.Prefix(storage.SpaceRows)
}
