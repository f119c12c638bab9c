package kafka

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/journal"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/partition"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/txn"
)

const (
	// transactionPrefix begins the journal's keys of transactional ids.
	transactionPrefix = 't'
	// idleWithin is how long a request waits for what its transactional id has under way, mostly the end of its last transaction. Clients that are
	// told CONCURRENT_TRANSACTIONS wait longer than that takes.
	idleWithin = 500 * time.Millisecond
	// expireEvery is how exact transactions' timeouts are.
	expireEvery = 100 * time.Millisecond
	// expireIdle is how long after the last transaction the next one may go unnoticed.
	expireIdle = time.Second
	// forgetEvery is how often transactional ids are looked for that nobody uses.
	forgetEvery = 10 * time.Minute
)

// transactionCoordinator coordinates the transactional IDs that hash to the journal partitions that this node leads. It stores each decision in the
// journal, and then sends it to the participants. The IDs of each such partition are in a transactionLead, which has its own lock.
type transactionCoordinator struct {
	ctx         context.Context // has the node's identity, and ends when the server stops
	tasks       *sync.WaitGroup // the server waits for these when it stops
	view        *clusterView
	journal     *journal.Journal
	peers       partition.Peers
	participant localParticipant
	ends        Ends             // may be nil; see Deps.Ends
	turns       *atomic.Uint64   // the turn of the newest connection; see superseded.go
	now         func() time.Time // the cluster's time
	chores      *chores.Clock
	log         *clientLog

	producerIDs producerIDs
	pauses      transactionPauses
}

// localParticipant is the participant on the coordinator's node, which it calls without an RPC.
type localParticipant interface {
	endHere(context.Context, *internalv1.EndTransactionRequest) *internalv1.EndTransactionResponse
	sweep()
}

// transactionLead holds the transactional IDs of one journal partition while this node leads it.
type transactionLead struct {
	coord     *transactionCoordinator
	lead      *journal.Lead
	firstTurn uint64 // of the newest connection when this node became the coordinator

	mu      sync.Mutex
	ids     *txn.Coordinator
	conns   map[string]transactionConns // by id
	ends    map[uint64]*txn.Transaction // by what prepares their logs; nil: not decided. See transactionsends.go
	commits map[string]uint64           // by ID, the number of a committed transaction that may lack markers
	changed chan struct{}               // closed when something was written
	lost    bool
}

// journalKind returns the kind with which the journal opens a transactionLead.
func (tc *transactionCoordinator) journalKind() journal.Kind {
	return journal.Kind{Prefix: transactionPrefix, NameOf: func(key []byte) string { return string(key[1:]) }, Unfinished: isDecided, Open: func(l *journal.Lead) journal.State {
		return &transactionLead{
			coord: tc, lead: l, ids: txn.New(), firstTurn: tc.turns.Load(), changed: make(chan struct{}),
			conns: map[string]transactionConns{}, ends: map[uint64]*txn.Transaction{}, commits: map[string]uint64{},
		}
	}}
}

// isDecided reports whether an entry has a transaction whose participants may not know its outcome. They would ask the partition that has
// prepared them, so it cannot move yet.
func isDecided(e journal.Entry) bool {
	t := &internalv1.Transaction{}
	return proto.Unmarshal(e.Value, t) == nil && txn.Decided(t)
}

// leadOf returns the transactionLead of a transactional ID. Its errors are those of Journal.Lead.
func (tc *transactionCoordinator) leadOf(id string) (*transactionLead, error) {
	l, err := tc.journal.Lead(transactionPrefix, id)
	if err != nil {
		return nil, err
	}
	return l.State(transactionPrefix).(*transactionLead), nil
}

// leads returns the transactionLead of each journal partition that this node leads.
func (tc *transactionCoordinator) leads() []*transactionLead {
	var out []*transactionLead
	for _, l := range tc.journal.Leads(transactionPrefix) {
		out = append(out, l.State(transactionPrefix).(*transactionLead))
	}
	return out
}

// Apply implements journal.State.
func (l *transactionLead) Apply(e journal.Entry) {
	id := string(e.Key[1:])
	if len(e.Value) == 0 {
		l.ids.Load(id, nil)
		return
	}
	t := &internalv1.Transaction{}
	if err := proto.Unmarshal(e.Value, t); err != nil {
		l.coord.log.Error("could not read the state of a transactional ID; its producer must restart", "id", id, "err", err)
		l.ids.Load(id, nil)
		return
	}
	l.ids.Load(id, afterRestore(l.coord.view.State(), t))
}

// Loaded implements journal.State: it goes on with what the coordinator before has decided.
func (l *transactionLead) Loaded() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ids.All(func(id string, t *txn.Transaction) {
		if txn.Decided(t) {
			l.noteEnd(id, t)
			l.coord.tasks.Go(func() { l.tell(id, t) })
		}
	})
}

// Lost implements journal.State.
func (l *transactionLead) Lost() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.lost {
		l.lost = true
		l.bell()
	}
}

// bell wakes who waits for a change. The lock is held.
func (l *transactionLead) bell() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// ask has the state machine answer a request of an id, and returns when the answer is durable. ask may be called several times, as ids are needed and
// as what the id has under way ends. The id is another's where is, who asks, may not use it.
func (l *transactionLead) ask(ctx context.Context, id string, is access.Identity, ask func(now time.Time, spare int64) txn.Answer) txn.Answer {
	ctx, cancel := context.WithTimeout(ctx, idleWithin)
	defer cancel()
	var spare int64
	for {
		l.mu.Lock()
		if l.lost {
			l.mu.Unlock()
			return txn.Answer{Err: kerr.NotCoordinator}
		}
		owner, ok := l.coord.view.ownerWith(is, l.ids.Get(id).GetOwner())
		if !ok {
			l.mu.Unlock()
			return txn.Answer{Err: kerr.TransactionalIDAuthorizationFailed}
		}
		a, changed := ask(l.coord.now(), spare), l.changed
		if a.Write != nil && l.coord.pauses.active() {
			l.ids.Written(id, nil, false)
			a = txn.Answer{Err: kerr.ConcurrentTransactions}
		}
		written := make(chan error, 1)
		if a.Write != nil {
			a.Write.Owner = owner
			l.write(id, a.Write, func(err error) { written <- err })
		}
		l.mu.Unlock()
		if a.NeedsID {
			var err error
			if spare, err = l.coord.producerIDs.take(ctx); err != nil {
				return txn.Answer{Err: kerr.CoordinatorNotAvailable}
			}
			continue
		}
		if a.Write != nil {
			if err := <-written; err != nil {
				return txn.Answer{Err: coordinatorError(err)}
			}
		}
		if a.Err != kerr.ConcurrentTransactions {
			return a
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return a
		}
	}
}

// write makes an id's state durable (nil: that it is forgotten), and then takes the next step. The lock is held; done is called without. A transaction that
// commits to several logs has them prepared first, which takes no longer than to tell them twice.
func (l *transactionLead) write(id string, t *txn.Transaction, done func(error)) {
	l.coord.pauses.noteWrite()
	l.noteState(id, t)
	logs := l.coord.severalLogs(t)
	if logs == nil {
		l.append(id, t, done)
		return
	}
	l.coord.tasks.Go(func() {
		at, _ := l.prepare(logs, prepareFirst) // else the transaction is decided without, and its logs are prepared afterwards
		l.mu.Lock()
		defer l.mu.Unlock()
		t.At = at
		l.append(id, t, done)
	})
}

// append is write without preparations.
func (l *transactionLead) append(id string, t *txn.Transaction, done func(error)) {
	entry := journal.Entry{Key: append([]byte{transactionPrefix}, id...)}
	var err error
	if t != nil {
		t.RestoredAt = uint64(catalog.RestoredAt(l.coord.view.State()))
		entry.Value, err = proto.Marshal(t)
	}
	end := func(err error) {
		l.mu.Lock()
		l.ids.Written(id, t, err == nil)
		// Whether it is there is for the next coordinator to see: this one's state no longer counts.
		l.lost = l.lost || fault.KindOf(err) == fault.NotPrimary && err != nil
		if err == nil {
			l.noteEnd(id, t)
		} else {
			delete(l.ends, t.GetAt().GetPrepared()) // nothing comes of it: the partitions ask
		}
		l.bell()
		l.mu.Unlock()
		if err == nil && txn.Decided(t) {
			l.coord.tasks.Go(func() { l.tell(id, t) })
		}
		done(err)
	}
	if err != nil { // an id that isn't UTF-8 was refused before
		go end(err)
		return
	}
	l.lead.Append([]journal.Entry{entry}, end)
}

// coordinatorError is what clients are told when a coordinator can't serve them: they ask for it again, or wait.
func coordinatorError(err error) *kerr.Error {
	switch {
	case fault.ReasonOf(err) == journal.ReasonLoading:
		return kerr.CoordinatorLoadInProgress
	case fault.KindOf(err) == fault.NotPrimary:
		return kerr.NotCoordinator
	}
	return kerr.CoordinatorNotAvailable
}

// run aborts the transactions that have timed out, and deletes unused IDs.
func (tc *transactionCoordinator) run(ctx context.Context) {
	tick := time.NewTimer(expireEvery)
	defer tick.Stop()
	turn := tc.chores.Every(expireIdle)
	defer turn.Stop()
	forget := time.Now().Add(forgetEvery)
	for {
		select {
		case <-tick.C:
		case <-turn.C:
		case <-ctx.Done():
			return
		}
		now := time.Now()
		open := false
		for _, l := range tc.leads() {
			open = l.expire(tc.now(), now.After(forget)) || open
		}
		if open {
			tick.Reset(expireEvery)
		}
		if now.After(forget) {
			forget = now.Add(forgetEvery)
			tc.participant.sweep()
		}
	}
}

// expire aborts what took too long, and tells whether transactions are still open.
func (l *transactionLead) expire(now time.Time, forget bool) (open bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.coord.pauses.active() {
		return l.ids.Open()
	}
	ignore := func(error) {} // tried again at the next time
	for id, a := range l.ids.Expire(now) {
		l.coord.log.lines.Do(func() {
			l.coord.log.Info("aborted a transaction that exceeded its producer's transaction timeout", "id", id, "timeout", time.Duration(a.Write.TimeoutMs)*time.Millisecond)
		})
		l.write(id, a.Write, ignore)
	}
	for id, a := range l.ids.Unsaved(now) {
		l.write(id, a.Write, ignore)
	}
	if forget {
		topics := l.coord.view.topics()
		dropped := func(id string) bool {
			is, current := topics.ofSource(id)
			return is && !current
		}
		for _, id := range l.ids.Unused(now, dropped) {
			l.ids.Forget(id)
			l.write(id, nil, ignore)
		}
	}
	return l.ids.Open()
}
