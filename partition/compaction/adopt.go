package compaction

import (
	"context"
	"math"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/ring"
)

// After a table has been widened, each new partition adopts its rows: it copies the last record of each of its keys from the old partition, unless it
// has a record of that key itself. The copies are appended as compaction appends its own, so they change no row. See "Widening a table" in ../DESIGN.md.

// adoptPause is the delay before an interrupted adoption continues.
const adoptPause = 200 * time.Millisecond

// errUncommittedRows postpones rows that an open transaction has written. They need a copy only if it aborts.
var errUncommittedRows = fault.New(fault.Unavailable, "an open transaction has written rows that have yet to be copied")

// adoption identifies the copying into one new partition. Its progress is only in memory: a new primary starts over, and finds the existing copies.
type adoption struct {
	partition ids.PartitionID
	table     ids.StreamID
	attempt   uint64
}

// adoptRows is the loop that copies rows to the new partitions whose primary is here, one at a time.
func (c *Compactor) adoptRows(ctx context.Context) {
	next := map[adoption]uint64{} // the lowest hash of the keys that have yet to be copied
	var again <-chan time.Time
	var copying catalog.Subset[*internalv1.StreamDef] // the tables whose new partitions may lack rows
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.adoptions:
		case <-again:
		}
		unfinished := map[adoption]uint64{}
		for _, def := range copying.Of(c.cluster.Streams(), catalog.CopiesRows) {
			c.driver.Each(func(hd replica.Handle) {
				a := adoption{hd.ID(), ids.StreamID(def.Stream.Id), def.Widening.Attempt}
				if from, err := c.adopt(ctx, hd, a, next[a]); err != nil {
					unfinished[a] = from
					if ctx.Err() == nil && !fault.Retryable(err) {
						c.log.Warn("cannot copy the rows of a widened table; retrying", "partition", a.partition, "table", def.Stream.Name, "error", err)
					}
				}
			})
		}
		if next, again = unfinished, nil; len(next) > 0 {
			again = time.After(adoptPause)
		}
	}
}

// adopt copies the rows whose keys have a hash of at least from. After an error it returns the hash at which to continue.
func (c *Compactor) adopt(ctx context.Context, hd replica.Handle, a adoption, from uint64) (uint64, error) {
	for {
		var l *compacted
		var err error
		hd.View(func(r *replica.Replica) { l, err = a.target(r) })
		if l == nil {
			return from, err
		}
		pass := &adoptionPass{compactionPass: compactionPass{compactor: c, hd: hd, l: l, seen: l.Local}, first: from, last: math.MaxUint64}
		if err := pass.run(ctx); err != nil {
			return from, err
		}
		if pass.last == math.MaxUint64 {
			hd.Update(func(r *replica.Replica) { r.Sequencer().NoteAdopted(a.table, a.attempt) })
			return from, nil
		}
		from = pass.last + 1
	}
}

// target returns the log into which this node must copy rows, or nil if there is nothing to do.
func (a adoption) target(r *replica.Replica) (*compacted, error) {
	_, hasClosed := r.Sequencer().ClosedTick()
	def := r.Catalog().Streams[a.table]
	switch w := def.GetWidening(); {
	case r.Role() != replica.RolePrimary || !catalog.CopiesRows(def) || w.Attempt != a.attempt:
		return nil, nil
	case !isNewPartition(def, r.ID()) || r.Sequencer().Adopted(a.table, a.attempt):
		return nil, nil
	case !hasClosed: // it may not know yet how much of its log is committed
		return nil, fault.New(fault.Unavailable, "partition %d is waiting for its first tick", r.ID())
	}
	return describeTable(r, def), nil
}

// isNewPartition reports whether the current widening of a table has given it a partition of the cluster.
func isNewPartition(def *internalv1.StreamDef, p ids.PartitionID) bool {
	slot, ok := ring.TopicOf(def.Stream.Topic).Partition(p, 0)
	return ok && slot >= int(def.Widening.From)
}

// adoptionPass copies the rows whose keys have a hash in a range. It narrows the range until the keys fit in memory.
type adoptionPass struct {
	compactionPass
	first, last uint64 // inclusive
}

func (p *adoptionPass) run(ctx context.Context) error {
	if err := p.prepare(); err != nil {
		return err
	}
	if err := p.readParent(ctx, false, p.noteLive); err != nil {
		return err
	}
	if err := p.catchUp(ctx); err != nil || len(p.live) == 0 {
		return err
	}
	if err := p.readParent(ctx, true, func(m *internalv1.MovedRecord) error { return p.copyIfLive(ctx, m) }); err != nil {
		return err
	}
	if len(p.pending) > 0 {
		if err := p.flush(ctx); err != nil {
			return err
		}
	}
	// The committed log itself proves that the pass is complete: it must now have a record of every key.
	if err := p.catchUp(ctx); err != nil || len(p.live) == 0 {
		return err
	}
	return errUncommittedRows
}

func (p *adoptionPass) readParent(ctx context.Context, contents bool, fn func(*internalv1.MovedRecord) error) error {
	w, layout := p.l.widening, ring.TopicOf(p.l.def.Topic)
	slot, _ := layout.Partition(p.hd.ID(), 0)
	parent, _ := layout.Place(slot % int(w.From))
	req := &internalv1.MovedRecordsRequest{
		Log: uint64(p.l.Stream), Attempt: w.Attempt, Partition: uint32(slot), FirstHash: p.first, LastHash: p.last, Contents: contents,
	}
	return p.compactor.cluster.AskMovedRecords(ctx, parent, req, func(resp *internalv1.MovedRecordsResponse) error {
		for _, m := range resp.Records {
			if err := fn(m); err != nil {
				return err
			}
		}
		return nil
	})
}

// noteLive records the offset of a key's last record in the old partition.
func (p *adoptionPass) noteLive(m *internalv1.MovedRecord) error {
	if logformat.KeyHash(m.RowKey) > p.last {
		return nil
	}
	p.forget(string(m.RowKey))
	if !m.Deleted {
		p.live[string(m.RowKey)] = ids.Offset(m.Offset)
		p.keyBytes += int64(len(m.RowKey)) + keyCost
	}
	for p.keyBytes > p.compactor.cfg.MemoryBytes && len(p.live) > 1 && p.last > p.first {
		p.last = p.first + (p.last-p.first)/2
		for key := range p.live {
			if logformat.KeyHash([]byte(key)) > p.last {
				p.forget(key)
			}
		}
	}
	return nil
}

func (p *adoptionPass) forget(key string) {
	if _, ok := p.live[key]; ok {
		delete(p.live, key)
		p.keyBytes -= int64(len(key)) + keyCost
	}
}

func (p *adoptionPass) copyIfLive(ctx context.Context, m *internalv1.MovedRecord) error {
	if at, ok := p.live[string(m.RowKey)]; !ok || at != ids.Offset(m.Offset) {
		return nil
	}
	l := liveRecord{key: string(m.RowKey), offset: ids.Offset(m.Offset), schema: m.Schema}
	l.record.key, l.record.hasKey, l.record.value = m.Key, m.Key != nil, m.Value
	p.pending = append(p.pending, l)
	if p.pendSize += len(m.Key) + len(m.Value); p.pendSize < copyBatchBytes {
		return nil
	}
	return p.flush(ctx)
}
