package partition

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/tiering"
	"github.com/millrace/millrace/storage"
)

// erasedPerWrite bounds the bytes of the batches that one write of an erasure replaces, because appends queue behind it.
const erasedPerWrite = 1 << 20

// Eraser removes erased records from this node's replicas. It has no lock, because calls of Erase do not overlap.
type Eraser struct {
	replicas      *replicaTable
	store         *storage.Store
	tier          *tiering.Tier
	reader        *Reader
	files         *Files
	links         *Links
	commitTimeout time.Duration

	// erasable is a Raft index. All views have passed the erasures up to it, and this node has yet to be rewritten for the later ones. A repair
	// must therefore omit the records of the former, and keep those of the latter for the views. It is stored under metaKeyErasable.
	erasable atomic.Uint64
}

const metaKeyErasable = "partition erasable"

func (e *Eraser) loadErasable() error {
	value, err := e.store.Load(nil, storage.MetaKey(metaKeyErasable))
	if fault.KindOf(err) == fault.NotFound {
		return nil
	}
	index, _ := binary.Uvarint(value)
	e.erasable.Store(index)
	return err
}

func (e *Eraser) raiseErasable(index uint64) error {
	if index <= e.erasable.Load() {
		return nil
	}
	b := e.store.NewBatch()
	defer b.Close()
	b.Set(storage.MetaKey(metaKeyErasable), binary.AppendUvarint(nil, index))
	err := e.store.Commit(b, true)
	if err == nil {
		e.erasable.Store(index)
	}
	return err
}

// Erase removes the records that were erased up to a Raft index from the logs, column files, summaries and segments of this node's replicas, or
// only of its primaries. The store may keep them until it is purged. Call it for the primaries of all nodes first: only they know whether views
// still need the records. Calls must not overlap.
//
// It continues with the other logs after an error, and may be repeated. Errors: replica.ReasonInUse; Unavailable; those of the archive.
func (e *Eraser) Erase(ctx context.Context, index uint64, primariesOnly bool) (first error) {
	if !primariesOnly {
		if err := e.raiseErasable(index); err != nil {
			return err
		}
	}
	var passes []*erasePass
	e.replicas.all(func(hd *hosted) {
		hd.View(func(r *replica.Replica) {
			if r.Removed() || primariesOnly && r.Role() != replica.RolePrimary {
				return
			}
			for s := range r.Catalog().Streams {
				if r.Rewriter().NeedsErasing(s, index) {
					passes = append(passes, &erasePass{eraser: e, hd: hd, index: index, log: replica.LogState{Stream: s}})
				}
			}
		})
	})
	for _, p := range passes {
		first = cmp.Or(first, p.run(ctx))
	}
	if first == nil && !primariesOnly {
		// The masks end after this call, so damage to a write-ahead log must no longer be able to undo the rewrite.
		first = e.store.Flush()
	}
	return first
}

// erasePass rewrites one replica of one log. It has no stored progress, and each of its steps is idempotent.
type erasePass struct {
	eraser *Eraser
	hd     *hosted
	index  uint64
	log    replica.LogState // its Version follows the pass's own writes
	masks  logformat.Masks

	// Column files and summaries have a transaction's rows at its commit marker, so the touched offsets include those markers.
	touchedBy []offsets.Set // for each mask
	touched   offsets.Set
	// Summaries have a batch's rows at its first offset, so stale has the touched offsets and the whole batches around them.
	stale offsets.Builder
}

func (p *erasePass) run(ctx context.Context) error {
	for _, step := range []func(context.Context) error{p.begin, p.findTouched, p.discardFiles, p.rewriteBatches, p.rewriteSegments, p.deleteSummaries} {
		if err := cmp.Or(ctx.Err(), step(ctx)); err != nil {
			return err
		}
	}
	err := error(replica.ErrLogChanged)
	p.hd.Update(func(r *replica.Replica) {
		if r.Rewriter().NoteErased(p.log.Stream, p.log.Version, p.masks.Index()) {
			err = nil
		}
	})
	return err
}

// begin waits until the replica knows that everything which it has received is committed.
func (p *erasePass) begin(ctx context.Context) (err error) {
	if p.log, err = p.hd.Log(p.log.Stream); err != nil {
		return err
	}
	wait, cancel := context.WithTimeout(ctx, p.eraser.commitTimeout)
	defer cancel()
	for received := p.log.Next; p.log.Committed < received || p.log.SegmentPending || p.log.Version.Sealing; {
		if retry.Pause(wait, retry.Soon) != nil {
			return fault.New(fault.Unavailable, "partition %d has uncommitted batches", p.log.Partition)
		}
		if p.log, err = p.hd.Log(p.log.Stream); err != nil {
			return err
		}
	}
	p.masks = p.log.Catalog.Masks(p.log.Partition, p.log.Stream).UpTo(p.index)
	p.hd.awaitWrites(ctx)
	return nil
}

func (p *erasePass) findTouched(context.Context) error {
	l := &p.log
	for _, m := range p.masks {
		var touched offsets.Builder
		for _, r := range m.Offsets {
			touched.Add(r.From, r.To)
		}
		err := p.eraser.reader.endedFrom(l.Partition, l.Stream, max(m.Offsets[0].From, l.Start), func(marker ids.Offset, t *logformat.EndedTransaction) bool {
			if t.Commits && m.Offsets.Intersects(t.First, marker) {
				touched.Add(marker, marker+1)
			}
			return t.Stable < m.Offsets.End()
		})
		if err != nil {
			return err
		}
		set := touched.Set()
		for _, r := range set {
			p.stale.Add(r.From, r.To)
		}
		p.touchedBy = append(p.touchedBy, set)
	}
	p.touched = p.stale.Set()
	if low, _ := p.eraser.links.lowWater(l.Partition, l.Stream); l.Primary && low < min(p.touched.End(), l.Committed) {
		return fault.New(fault.Unavailable, "a view over %q has yet to pass the erased records; resume it if it is paused", l.Catalog.Streams[l.Stream].GetStream().GetName()).
			WithReason(replica.ReasonInUse)
	}
	return nil
}

// readers returns the streams that decode the log. Each has its own column files and summaries.
func (p *erasePass) readers() []ids.StreamID {
	c := p.log.Catalog
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.Streams)), func(s ids.StreamID) bool { return c.LogOf(s) != p.log.Stream })
}

// discardFiles deletes the touched column files, and restores their batches. The sealer builds the files again later.
func (p *erasePass) discardFiles(ctx context.Context) (err error) {
	files := &ColumnFiles{owner: p.eraser.files, hd: p.hd, log: p.log.Stream, version: p.log.Version}
	for _, files.stream = range p.readers() {
		for after := ids.Offset(0); len(p.touched.From(after)) > 0; {
			var r columnscan.Range
			after, err = files.Next(max(after, p.touched.From(after)[0].From), func(file io.ReaderAt, size int64) error {
				r, _ = columnscan.RangeOf(file, size) // the range of a damaged file begins at 0, so the file is discarded
				return nil
			})
			switch {
			case err != nil:
			case after == 0:
				after = p.touched.End()
			case !p.touched.Intersects(r.From, after):
			case p.eraser.store.Tight():
				err = fault.New(fault.Exhausted, "the disk has no space to unseal the batches that have erased records")
			default:
				err = files.Discard(ctx, after)
				p.eraser.links.noteUnsealed(p.log.Partition, files.stream, r.From, after)
			}
			if err != nil {
				return err
			}
		}
	}
	p.log.Version, err = files.settledVersion(ctx)
	return err
}

func (p *erasePass) rewriteBatches(ctx context.Context) error {
	for next := p.log.Local; len(p.touched.From(next)) > 0; {
		var batches []replica.StoredBatch
		var err error
		if batches, next, err = p.nextBatches(next); err == nil {
			err = p.write(ctx, nil, batches, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// nextBatches returns the new values of some batches from an offset on, and where to continue.
func (p *erasePass) nextBatches(from ids.Offset) (batches []replica.StoredBatch, next ids.Offset, err error) {
	at := logformat.Locator{Partition: p.log.Partition, Stream: p.log.Stream, Next: from}
	it, err := p.eraser.store.Iter(storage.LogKey(at.Partition, at.Stream, 0), storage.LogKey(at.Partition, at.Stream, p.log.Committed))
	if err != nil {
		return nil, 0, err
	}
	defer it.Close()
	for size := 0; size < erasedPerWrite; {
		if !at.Seek(it) {
			return batches, math.MaxUint64, it.Error()
		}
		head, stored, err := at.Decode(it)
		if err != nil {
			return nil, 0, p.hd.ReportDamage(err)
		}
		if head.End() <= at.Next {
			return batches, math.MaxUint64, nil
		}
		if p.masks.Of(&head) != nil {
			if head.Form == logformat.Sealed {
				return nil, 0, replica.ErrLogChanged
			}
			payload, err := p.masks.Erase(&head, stored)
			if err != nil {
				return nil, 0, err
			}
			if p.stale.Add(head.Base, head.End()); !bytes.Equal(payload, stored) {
				batches = append(batches, replica.StoredBatch{Base: head.Base, End: head.End(), Value: append(head.Bytes(len(payload)), payload...)})
				size += logformat.HeaderLen + len(payload)
			}
		}
		rest := p.touched.From(head.End())
		if len(rest) == 0 {
			return batches, math.MaxUint64, nil
		}
		at.Next = max(head.End(), rest[0].From)
	}
	return batches, at.Next, nil
}

// write calls Rewriter.Redact, and waits for the disk.
func (p *erasePass) write(ctx context.Context, derived []logformat.Mutation, batches, entries []replica.StoredBatch) error {
	err := error(replica.ErrLogChanged)
	p.hd.Update(func(r *replica.Replica) {
		if r.Rewriter().Redact(p.log.Stream, p.log.Version, derived, batches, entries) {
			p.log.Version, err = r.Log(p.log.Stream).Version, nil
		}
	})
	p.hd.awaitWrites(ctx)
	p.log.Version.Sealing = false // if the write is still pending, the next one is refused
	return cmp.Or(err, ctx.Err())
}

// staleSummaries finds the summaries whose ranges overlap some offsets. A summary begins no earlier than its predecessor of the same level ends.
type staleSummaries struct {
	offsets offsets.Set
	ends    map[[2]uint64]ids.Offset // by stream and level
}

func (p *erasePass) staleSummaries() staleSummaries {
	return staleSummaries{p.stale.Set(), map[[2]uint64]ids.Offset{}}
}

// next reports whether a summary is stale. Those of a stream must be passed in the order of their ends.
func (s staleSummaries) next(stream, level uint64, end ids.Offset) bool {
	from := s.ends[[2]uint64{stream, level}]
	s.ends[[2]uint64{stream, level}] = end
	return s.offsets.Intersects(from, end)
}

func (p *erasePass) deleteSummaries(ctx context.Context) error {
	var deletions []logformat.Mutation
	stale := p.staleSummaries()
	for _, stream := range p.readers() {
		it, err := p.eraser.store.Iter(logformat.SummaryKey(p.log.Partition, stream, 0, 0), logformat.SummaryKey(p.log.Partition, stream+1, 0, 0))
		if err != nil {
			return err
		}
		for ok := it.First(); ok; ok = it.Next() {
			key := it.Key()
			if _, end, _ := logformat.ParseSummaryKey(key); stale.next(uint64(stream), uint64(key[len(key)-1]), end) {
				deletions = append(deletions, logformat.Mutation{Key: bytes.Clone(key)})
			}
		}
		if err := it.Close(); err != nil {
			return err
		}
	}
	return p.write(ctx, deletions, nil, nil)
}
