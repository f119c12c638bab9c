package queues

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/formats"
)

// finishKey is the key of the records with which a transaction finishes jobs.
const finishKey = "millrace.queue.finish"

// Acknowledgments returns the writes with which a transaction acknowledges jobs. The receipts must be distinct. The commit fails with
// ReasonStaleReceipt unless all are valid.
func (s *Service) Acknowledgments(receipts []Receipt) ([]commits.Write, error) {
	return s.finishWrites(receipts, false)
}

func (s *Service) finishWrites(receipts []Receipt, deadLettered bool) (writes []commits.Write, err error) {
	l, batches := s.layout(), map[ids.PartitionID]*formats.BatchBuilder{}
	for id, jobs := range leasesByShard(receipts) {
		at, err := l.place(id)
		if err != nil {
			return nil, err
		}
		value, err := proto.Marshal(&internalv1.QueueEntry{Shard: id.message(), Finished: jobs, DeadLettered: deadLettered})
		if err != nil {
			return nil, err
		}
		batches[at.partition] = cmp.Or(batches[at.partition], &formats.BatchBuilder{})
		batches[at.partition].Add([]byte(finishKey), true, value)
	}
	for _, p := range slices.Sorted(maps.Keys(batches)) {
		writes = append(writes, commits.Write{Partition: p, Log: ids.StreamID(l.catalog.State.QueueStateLog), Batches: []commits.Batch{{Batch: batches[p].Batch(0)}}})
	}
	return writes, nil
}

// Gate returns the node's partitions for package commits. It accepts a transaction's batch for the state log only if the jobs are still leased,
// and pins them until the transaction has ended.
func (s *Service) Gate() commits.Logs { return gate{s.Logs, s} }

type gate struct {
	*partition.Host
	svc *Service
}

// pin is the jobs that one transaction finishes in one store.
type pin struct {
	store       *store
	transaction uint64
	jobs        map[*shard][]ids.Offset
	from        ids.Offset    // its batch is not below this offset of the state log
	next        ids.Offset    // its marker is not below this offset; only resolvePins uses it
	done        chan struct{} // closed when the jobs have been unpinned
}

func (g gate) finishesJobs(req *partition.AppendRequest) bool {
	st := g.svc.Applied.State()
	if uint64(req.Stream) < st.GetNextObjectId() {
		return uint64(req.Stream) == st.QueueStateLog
	}
	it := formats.NewIter(req.Batch.GetPayload()) // the partition may learn of the log before it sees the batch
	it.Next()
	key, _ := it.Key()
	return string(key) == finishKey
}

func (g gate) Append(req partition.AppendRequest, done func(replica.AppendResult, error)) {
	if !g.finishesJobs(&req) {
		g.Host.Append(req, done)
		return
	}
	p, err := g.svc.pin(&req)
	if err != nil {
		done(replica.AppendResult{}, err)
		return
	}
	g.Host.Append(req, func(res replica.AppendResult, err error) {
		go func() { // the callback must not call the partition
			defer p.store.tasks.Done()
			if err == nil && !p.store.isPrimary() { // another primary may have delivered the jobs in between
				err = errMoved(req.Partition)
			}
			if err != nil { // the transaction cannot commit, even if its batch is in the log
				p.end(false)
			}
			done(res, err)
		}()
	})
}

func (g gate) AppendTogether(reqs []partition.AppendRequest, done func([]replica.AppendResult, error)) bool {
	var pins []*pin
	end := func(committed bool) {
		for _, p := range pins {
			p.end(committed)
			p.store.tasks.Done()
		}
	}
	for i := range reqs {
		if !g.finishesJobs(&reqs[i]) {
			continue
		}
		p, err := g.svc.pin(&reqs[i])
		if err == nil {
			pins = append(pins, p)
		}
		if err != nil || !p.store.isPrimary() { // the two-phase commit retries or reports it
			end(false)
			return false
		}
	}
	if pins == nil {
		return g.Host.AppendTogether(reqs, done)
	}
	accepted := g.Host.AppendTogether(reqs, func(res []replica.AppendResult, err error) {
		if err != nil && !fault.HasReason(err, replica.ReasonChanged) { // only the log has the outcome
			for _, p := range pins {
				p.store.stop(errLoading(p.store.partition))
				p.store.tasks.Done()
			}
		} else {
			end(err == nil)
		}
		done(res, err)
	})
	if !accepted {
		end(false)
	}
	return accepted
}

// pin validates and pins the jobs of a batch. The caller must call Done on the store's tasks when the append has an answer.
func (s *Service) pin(req *partition.AppendRequest) (*pin, error) {
	entries, err := decodeEntries(req.Batch.GetPayload())
	if err != nil {
		return nil, err
	}
	shards := make([]*shard, len(entries))
	for i, e := range entries {
		if shards[i], err = s.shard(shardIDOf(e.Shard)); err != nil {
			return nil, err
		}
	}
	if len(shards) == 0 || shards[0].store != shards[len(shards)-1].store {
		return nil, errMoved(req.Partition)
	}
	st, now := shards[0].store, s.Logs.TimeReached()
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.ended {
		return nil, errMoved(st.partition)
	}
	p := &pin{store: st, transaction: req.Transaction, jobs: map[*shard][]ids.Offset{}, from: st.end, next: st.end, done: make(chan struct{})}
	for i, e := range entries {
		if err := p.add(now, shards[i], e); err != nil {
			p.unpin(false)
			return nil, err
		}
	}
	st.pins[p] = true
	st.tasks.Add(1)
	return p, nil
}

func (p *pin) add(now int64, sh *shard, e *internalv1.QueueEntry) error {
	state := ledger.Leased
	if e.DeadLettered {
		state = ledger.Dead
	}
	sh.ledger.Advance(now)
	for _, f := range e.Finished {
		r := Receipt{sh.id, ids.Offset(f.Offset), f.Lease}
		if err := sh.ledger.Pin(r.Offset, r.Lease, state); err != nil {
			return r.explain(err)
		}
		p.jobs[sh] = append(p.jobs[sh], r.Offset)
	}
	return nil
}

// end applies the outcome of the transaction. Only the first call has an effect.
func (p *pin) end(committed bool) {
	p.store.mu.Lock()
	defer p.store.mu.Unlock()
	if p.store.pins[p] {
		delete(p.store.pins, p)
		p.unpin(committed)
	}
}

func (p *pin) unpin(committed bool) {
	for sh, offsets := range p.jobs {
		for _, offset := range offsets {
			sh.ledger.Unpin(offset, committed)
		}
		sh.noteUpdate()
		sh.work.notify() // a lease may have expired meanwhile
	}
	close(p.done)
}

func (st *store) currentPins() []*pin {
	st.mu.Lock()
	defer st.mu.Unlock()
	return slices.Collect(maps.Keys(st.pins))
}

// resolvePins ends the pins whose markers are in the state log.
func (st *store) resolvePins() error {
	open, next := map[uint64]*pin{}, noOffset
	for _, p := range st.currentPins() {
		if p.transaction != 0 {
			open[p.transaction], next = p, min(next, p.next)
		}
	}
	if len(open) == 0 {
		return nil
	}
	err := st.svc.Logs.Read(logformat.NewCursor(st.partition, st.log, next), func(b *logformat.Batch) (bool, error) {
		if p := open[b.ProducerID]; p != nil && b.Control {
			p.end(b.Committed)
		}
		next = b.BaseOffset + ids.Offset(b.Count)
		return true, nil
	})
	for _, p := range open {
		p.next = next
	}
	return err
}

// markerWait bounds awaitCommits.
const markerWait = 500 * time.Millisecond

// awaitCommits waits briefly for the transactions that have pinned jobs of some shards. A client learns of its commit before the partitions do,
// and expects its next statement to reflect it.
func (s *Service) awaitCommits(ctx context.Context, shards []ShardID) {
	var pins []*pin
	for _, id := range shards {
		if sh, err := s.shard(id); err == nil {
			pins = append(pins, slices.DeleteFunc(sh.store.currentPins(), func(p *pin) bool { return p.jobs[sh] == nil || p.transaction == 0 })...)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, markerWait)
	defer cancel()
	for _, p := range pins {
		select {
		case <-p.done:
		case <-ctx.Done():
		}
	}
}
