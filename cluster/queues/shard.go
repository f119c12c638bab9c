package queues

import (
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
)

const (
	maintainPause   = 50 * time.Millisecond // the least time between two rounds of background work
	checkpointEvery = time.Second           // how long a change may stay unstored if no worker waits for it
)

// shard drives one ledger.
type shard struct {
	store  *store
	id     ShardID
	ctx    context.Context
	stop   context.CancelFunc
	work   signal         // wakes maintain
	reader chan *reader   // the holder of the reader may move the ledger's positions
	moving chan ids.Tick  // the holder may write dead letters; the value is the tick of the last ones
	log    ids.StreamID   // has the records
	ledger *ledger.Ledger // this and the following fields are guarded by store.mu

	waiters       []signal // in the order of their arrival
	charged       int      // the jobs in Service.windowJobs
	totals        Totals   // as far as they are in Service.totals
	active        bool     // there were changes since the last checkpoint
	held          ids.Offset
	heldAtRedrive uint64     // the RedriveTick for which held was computed
	end           ids.Offset // of the records that are jobs, as of the last fill
	barrier       barrier    // the first that it has not passed; the tick is 0 if there is none
	polled        time.Time  // when it last tried to pass the barrier
	first         firstBatch // see holds
	claimedAt     ids.Tick   // includes the transactions in other shards that have unblocked its keys
	announced     bool       // the other shards know that the queue is scattered
	problem       error      // of the last round of background work
}

func newShard(st *store, q *queue, id ShardID, log ids.StreamID) *shard {
	sh := &shard{store: st, id: id, log: log, ledger: st.ledgerOf(id), work: newSignal(), reader: make(chan *reader, 1), moving: make(chan ids.Tick, 1), active: true}
	sh.ctx, sh.stop = context.WithCancel(st.ctx)
	sh.reader <- &reader{shard: sh, stride: minAdmission}
	sh.moving <- 0
	sh.totals = totalsOf(sh.ledger.Position())
	// A Kafka client gives up its records when the leader changes. It may still be working on one, so a key stays locked until the timeout.
	if !q.options.Ordered {
		sh.ledger.EndLeases(0, func(lease uint64) bool { return lease&sessionLease != 0 }, ledger.Return)
	}
	return sh
}

// update calls fn with the ledger at the current time.
func (sh *shard) update(fn func(l *ledger.Ledger, now int64)) Pending {
	st := sh.store
	now := st.svc.Logs.TimeReached()
	st.mu.Lock()
	defer st.mu.Unlock()
	sh.ledger.Advance(now)
	fn(sh.ledger, now)
	sh.noteUpdate()
	return Pending{st.pending}
}

// noteUpdate does what a change of the ledger requires. The caller holds the store's lock.
func (sh *shard) noteUpdate() {
	if sh.ledger.Next() != ledger.Never {
		sh.wakeWaiter()
	}
	if sh.ledger.HasChanges() {
		sh.store.changed[sh.id], sh.active = true, true
		sh.work.notify()
	}
	if now := totalsOf(sh.ledger.Position()); now != sh.totals {
		sh.store.svc.totals.add(sh.id.Queue, sh.totals, now)
		sh.totals = now
	}
	sh.chargeWindow()
}

// wakeWaiter wakes only the first waiter. Its next request wakes another one if jobs remain.
func (sh *shard) wakeWaiter() {
	if len(sh.waiters) > 0 {
		sh.waiters[0].notify()
	}
}

// withReader calls fn with the shard's reader, which knows the current definition of the queue.
func (sh *shard) withReader(ctx context.Context, fn func(*reader) error) (err error) {
	select {
	case r := <-sh.reader:
		defer func() { sh.reader <- r }()
		if r.queue, err = sh.store.svc.layout().queue(sh.id.Queue); err != nil {
			return err
		}
		return fn(r)
	case <-ctx.Done():
		return fault.Wrap(fault.Unavailable, ctx.Err(), "partition %d of the queue is still reading its records; retry", sh.id.Partition)
	}
}

// maintain does the work that no request waits for, until the shard stops. An idle shard has no timer.
func (sh *shard) maintain() {
	st := sh.store
	defer sh.release()
	defer st.svc.Logs.Watch(st.partition, sh.log, func() {
		st.mu.Lock()
		defer st.mu.Unlock()
		sh.wakeWaiter()
		sh.work.notify()
	})()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for checkpointed := (time.Time{}); ; {
		select {
		case <-sh.work:
		case <-timer.C:
		case <-sh.ctx.Done():
			return
		}
		poll, err := sh.maintainOnce()
		if time.Since(checkpointed) >= checkpointEvery {
			checkpointed, err = time.Now(), errors.Join(err, sh.checkpoint())
		}
		timer.Stop()
		sh.update(func(l *ledger.Ledger, now int64) {
			wake := l.Deadline(now)
			if sh.problem = err; poll > 0 {
				wake = min(wake, now+poll.Microseconds())
			}
			if err != nil || sh.active {
				wake = min(wake, now+checkpointEvery.Microseconds())
			}
			if wake != ledger.Never { // the cluster's clock may drift from the timer's
				timer.Reset(time.Duration(min(wake-now, time.Minute.Microseconds())) * time.Microsecond)
			}
		})
		_ = retry.Pause(sh.ctx, maintainPause) // the select sees the end of ctx
	}
}

// maintainOnce indexes the new records and writes the dead letters. It returns when the shard must ask the other shards again, or 0.
func (sh *shard) maintainOnce() (poll time.Duration, err error) {
	for more := true; more && err == nil; {
		err = sh.withReader(sh.ctx, func(r *reader) (err error) { more, err = r.fillAndCount(sh.ctx, 1); return err })
	}
	if poll = sh.tryBarrier(); !sh.announce() {
		poll = announcePoll
	}
	ctx, cancel := context.WithTimeout(sh.ctx, sh.store.svc.Timeout)
	defer cancel()
	_, unwritten := sh.writeDeadLetters(ctx)
	return poll, errors.Join(err, unwritten)
}

// checkpoint stores the changes, and then lets retention remove the records of the finished jobs.
func (sh *shard) checkpoint() error {
	var first ids.Offset
	var redrive uint64
	var stored Pending
	err := sh.withReader(sh.ctx, func(r *reader) error {
		r.dropIdleBatch()
		stored = sh.update(func(l *ledger.Ledger, now int64) {
			first, redrive, sh.active = l.Stats(now).First, r.redriveTick, r.cached != nil
			if sh.id.Redriven && first >= sh.end && l.Len() == 0 { // the later dead letters are not jobs
				first = noOffset
			}
		})
		return nil
	})
	if err == nil {
		err = stored.Wait(sh.ctx)
	}
	if err == nil {
		sh.update(func(*ledger.Ledger, int64) { sh.held, sh.heldAtRedrive = first, redrive })
	}
	return err
}

// release returns the memory of a stopped shard, and lets its waiters look for the next primary.
func (sh *shard) release() {
	r := <-sh.reader
	r.cache(nil)
	sh.reader <- r
	sh.update(func(*ledger.Ledger, int64) {
		for _, w := range sh.waiters {
			w.notify()
		}
	})
}
