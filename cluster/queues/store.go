package queues

import (
	"context"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/formats"
)

// store has the ledgers of one partition of the cluster, for as long as this node is its primary without a break.
type store struct {
	svc       *Service
	partition ids.PartitionID
	log       ids.StreamID // the state log
	since     ids.Epoch    // see replica.LogEnd.LeaderSince
	ctx       context.Context
	stop      context.CancelCauseFunc
	tasks     sync.WaitGroup // its goroutines, and its appends that have no answer yet
	write     signal         // a caller waits for pending
	committed signal         // the state log has grown
	tick      ids.Tick       // of its last append; only writeLoop uses it

	// mu guards the following fields and all ledgers. It is never held during I/O or a call of the partition.
	mu      sync.Mutex
	ended   bool
	ledgers map[ShardID]*ledger.Ledger // includes those of queues that this node's catalog lacks so far
	shards  map[ShardID]*shard
	changed map[ShardID]bool
	pending *flush     // will store the current changes
	end     ids.Offset // the state log reaches at least this far
	pins    map[*pin]bool
}

// signal wakes one goroutine. It has a capacity of one.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// loadStore replays a partition's state log. It fails until everything that earlier primaries have begun is decided.
func (s *Service) loadStore(p ids.PartitionID) (*store, error) {
	log := ids.StreamID(s.Applied.State().QueueStateLog)
	end, err := s.Logs.End(p, log)
	if err != nil {
		return nil, err
	}
	if !end.Established || end.Stable < end.Received || s.Logs.TimeReached() == 0 {
		return nil, errLoading(p)
	}
	st := &store{
		svc: s, partition: p, log: log, since: end.LeaderSince, end: end.End, write: newSignal(), committed: newSignal(),
		ledgers: map[ShardID]*ledger.Ledger{}, shards: map[ShardID]*shard{}, changed: map[ShardID]bool{}, pins: map[*pin]bool{},
	}
	st.pending = st.newFlush()
	var writer uint64
	cursor := logformat.NewCursor(p, log, end.Start)
	cursor.To, cursor.Isolation = end.End, logformat.InOffsetOrder
	err = s.Logs.Read(cursor, func(b *logformat.Batch) (bool, error) {
		entries, err := decodeEntries(b.Payload)
		for _, e := range entries {
			if e.Position == nil || e.Writer >= writer { // a delayed append of an earlier store would undo its successor's changes
				writer = max(writer, e.Writer)
				st.ledgerOf(shardIDOf(e.Shard)).Replay(e)
			}
		}
		return true, err
	})
	for _, l := range st.ledgers {
		l.Start()
	}
	return st, err
}

func decodeEntries(payload []byte) (entries []*internalv1.QueueEntry, err error) {
	it := formats.NewIter(payload)
	for it.Next() {
		e := &internalv1.QueueEntry{}
		if err := proto.Unmarshal(it.Value(), e); err != nil {
			return nil, fault.Wrap(fault.Corrupted, err, "invalid entry in the state of the queues")
		}
		entries = append(entries, e)
	}
	return entries, it.Err()
}

func (st *store) ledgerOf(id ShardID) *ledger.Ledger {
	if st.ledgers[id] == nil {
		st.ledgers[id] = ledger.New()
	}
	return st.ledgers[id]
}

// run follows the catalog and the outcomes of transactions. It returns why the store has ended.
func (st *store) run(ctx context.Context) error {
	s := st.svc
	st.ctx, st.stop = context.WithCancelCause(ctx)
	defer st.close()
	defer s.Logs.Watch(st.partition, st.log, st.committed.notify)()
	s.stores.Store(st.partition, st)
	st.tasks.Go(func() { st.stop(st.writeLoop()) })
	changed := s.Applied.NextState()
	for st.reconcile(); st.isPrimary(); {
		select {
		case <-changed:
			changed = s.Applied.NextState()
			st.reconcile()
		case <-st.committed:
			if err := st.resolvePins(); err != nil {
				return err
			}
		case <-st.ctx.Done():
			return context.Cause(st.ctx)
		}
	}
	return errMoved(st.partition)
}

func (st *store) isPrimary() bool {
	end, err := st.svc.Logs.End(st.partition, st.log)
	return err == nil && end.LeaderSince == st.since
}

func (st *store) close() {
	st.svc.stores.Delete(st.partition)
	st.mu.Lock()
	st.ended = true
	st.mu.Unlock()
	st.stop(nil)
	st.tasks.Wait()
}

// reconcile opens the shards of the current catalog, and forgets those of dropped queues.
func (st *store) reconcile() {
	l := st.svc.layout()
	for _, id := range l.hosted[st.partition] {
		if sh, err := st.open(l.queues[id.Queue], id, l.places[id].log); err == nil { // it fails only after run
			sh.work.notify()
		}
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	for id := range st.ledgers {
		if !l.dropped(id.Queue) {
			continue
		}
		if sh := st.shards[id]; sh != nil {
			sh.stop()
		}
		delete(st.shards, id)
		delete(st.ledgers, id)
	}
}

// open returns a shard, and starts it if it is new.
func (st *store) open(q *queue, id ShardID, log ids.StreamID) (*shard, error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.ended {
		return nil, errMoved(st.partition)
	}
	sh := st.shards[id]
	if sh == nil {
		sh = newShard(st, q, id, log)
		st.shards[id] = sh
		st.tasks.Go(sh.maintain)
	}
	sh.ledger.Options = q.optionsOf(id)
	return sh, nil
}

// heldFrom returns the first offset that a shard needs, by its stored state.
func (st *store) heldFrom(id ShardID, redriveTick uint64) ids.Offset {
	st.mu.Lock()
	defer st.mu.Unlock()
	if sh := st.shards[id]; sh != nil && sh.heldAtRedrive == redriveTick {
		return sh.held
	}
	return 0
}
