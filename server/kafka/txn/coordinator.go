package txn

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/protobuf/proto"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	// lastEpoch is the highest that a producer gets. One more is left to fence it with; then the id gets another producer id.
	lastEpoch = math.MaxInt16 - 1
	// maxIDs is how many transactional ids a coordinator keeps; above, the ones unused for longest are forgotten.
	maxIDs = 100_000
	// maxPartitions bounds a transaction.
	maxPartitions = 100_000
	// Expiration is after how long an unused transactional id is forgotten: Kafka's transactional.id.expiration.ms.
	Expiration = 7 * 24 * time.Hour
)

// Short names of what the journal keeps.
type (
	// Transaction is the state of a transactional id. It never changes: a change makes another one.
	Transaction = internalv1.Transaction
	// Partition is a log that takes part.
	Partition = internalv1.TransactionPartition
)

const (
	empty      = internalv1.TransactionStatus_TRANSACTION_STATUS_EMPTY
	ongoing    = internalv1.TransactionStatus_TRANSACTION_STATUS_ONGOING
	committing = internalv1.TransactionStatus_TRANSACTION_STATUS_COMMITTING
	aborting   = internalv1.TransactionStatus_TRANSACTION_STATUS_ABORTING
	committed  = internalv1.TransactionStatus_TRANSACTION_STATUS_COMMITTED
	aborted    = internalv1.TransactionStatus_TRANSACTION_STATUS_ABORTED
)

// Producer is a producer at one time: who has an older epoch is fenced.
type Producer struct {
	ID    int64
	Epoch int16
}

func producerOf(p *internalv1.TransactionProducer) Producer {
	if p == nil {
		return Producer{ID: -1, Epoch: -1}
	}
	return Producer{p.Id, int16(p.Epoch)}
}

func (p Producer) message() *internalv1.TransactionProducer {
	return &internalv1.TransactionProducer{Id: p.ID, Epoch: int32(p.Epoch)}
}

// Answer is what comes of a request.
type Answer struct {
	// Write must be durable, as the state of the id, before the rest is told; the caller then calls Written. nil: nothing changes.
	Write *Transaction
	Err   *kerr.Error // nil: it is as the request wants it. CONCURRENT_TRANSACTIONS: asking again soon helps
	// Producer is who the client is from now on.
	Producer Producer
	Number   uint64 // of the transaction
	NeedsID  bool   // nothing was done: ask again with a producer id that nobody has
}

func refuse(err *kerr.Error) Answer { return Answer{Err: err} }

// Coordinator has the transactional ids of one partition. Its methods may not be called at once.
type Coordinator struct {
	ids map[string]*entry
	// open has those that are ongoing: their time may run out.
	open map[string]*entry
	// unsaved have a state that isn't written yet: see Told.
	unsaved map[string]*entry
}

type entry struct {
	now     *Transaction // durable, but for what Told makes of it
	writing bool         // the next state is on its way: until then nobody may build on this one
}

// New returns a coordinator without ids.
func New() *Coordinator {
	return &Coordinator{ids: map[string]*entry{}, open: map[string]*entry{}, unsaved: map[string]*entry{}}
}

// Load takes a state from the journal; nil: the id was forgotten. The last one of an id counts.
func (c *Coordinator) Load(id string, t *Transaction) {
	delete(c.open, id)
	delete(c.unsaved, id)
	if t == nil {
		delete(c.ids, id)
		return
	}
	e := &entry{now: t}
	c.ids[id] = e
	if t.Status == ongoing {
		c.open[id] = e
	}
}

// Written ends a write that an Answer asked for. Not ok: it was refused, and the state is the one before.
func (c *Coordinator) Written(id string, t *Transaction, ok bool) {
	if ok {
		c.Load(id, t)
	} else if e := c.ids[id]; e != nil && e.now == nil {
		delete(c.ids, id)
	} else if e != nil {
		e.writing = false
	}
}

// Get returns the durable state of an id, nil when there is none.
func (c *Coordinator) Get(id string) *Transaction {
	if e := c.ids[id]; e != nil {
		return e.now
	}
	return nil
}

// All calls fn for each id, in no order.
func (c *Coordinator) All(fn func(id string, t *Transaction)) {
	for id, e := range c.ids {
		if e.now != nil {
			fn(id, e.now)
		}
	}
}

// write marks an id's next state as on its way.
func (c *Coordinator) write(id string, now time.Time, t *Transaction) Answer {
	e := c.ids[id]
	if e == nil {
		e = &entry{}
		c.ids[id] = e
	}
	e.writing = true
	t.Owner = e.now.GetOwner() // the caller may set another one
	t.UpdatedMs = now.UnixMilli()
	return Answer{Write: t, Producer: producerOf(t.Producer), Number: t.Number}
}

// Init gives a transactional id's producer its id and epoch, which fences those before it. from, if not nil, is who the client was so far: it
// goes on only if nobody has taken its place. spare is a producer id for when one is needed; 0: none yet.
func (c *Coordinator) Init(now time.Time, id string, timeout time.Duration, from *Producer, spare int64) Answer {
	if timeout <= 0 {
		return refuse(kerr.InvalidTransactionTimeout)
	}
	e := c.ids[id]
	if e == nil {
		if spare == 0 {
			return Answer{NeedsID: true}
		}
		return c.write(id, now, &Transaction{Producer: Producer{ID: spare}.message(), Status: empty, TimeoutMs: timeout.Milliseconds()})
	}
	if e.writing {
		return refuse(kerr.ConcurrentTransactions)
	}
	t := e.now
	current, former := producerOf(t.Producer), producerOf(t.Former)
	again := from != nil && *from != current && *from == former // it was told, but may not have heard
	if from != nil && *from != current && !again {
		return refuse(kerr.ProducerFenced)
	}
	switch t.Status {
	case ongoing:
		if again {
			return refuse(kerr.ProducerFenced) // an old request: the client has gone on since
		}
		// What the producer left open is aborted first, under an epoch that nobody else gets.
		a := c.write(id, now, fence(t, from))
		a.Err = kerr.ConcurrentTransactions
		return a
	case committing, aborting:
		return refuse(kerr.ConcurrentTransactions)
	}
	if again && current.Epoch <= lastEpoch {
		return Answer{Producer: current, Number: t.Number}
	}
	next := &Transaction{Status: empty, Number: t.Number, TimeoutMs: timeout.Milliseconds()}
	if from != nil {
		next.Former = from.message()
	}
	if current.Epoch >= lastEpoch {
		if spare == 0 {
			return Answer{NeedsID: true}
		}
		next.Producer = Producer{ID: spare}.message()
	} else {
		next.Producer = Producer{current.ID, current.Epoch + 1}.message()
	}
	return c.write(id, now, next)
}

// fence is the state in which an open transaction is aborted, and its producer's epoch is over. to, if not nil, may go on.
func fence(t *Transaction, to *Producer) *Transaction {
	next := proto.CloneOf(t)
	next.Status, next.Former = aborting, nil
	if to != nil {
		next.Former = to.message()
	}
	next.Producer.Epoch = min(next.Producer.Epoch+1, math.MaxInt16)
	next.Marker = proto.CloneOf(next.Producer)
	return next
}

// Abandon returns the state in which an ongoing or committing transaction is aborted. It returns any other state unchanged.
func Abandon(t *Transaction) *Transaction {
	switch t.Status {
	case ongoing:
		who := producerOf(t.Producer)
		return fence(t, &who)
	case committing:
		t = proto.CloneOf(t)
		t.Status, t.At = aborting, nil
	}
	return t
}

// Busy reports whether a state is being written, or the participants of a transaction are being notified of its end.
func (c *Coordinator) Busy() bool {
	for _, e := range c.ids {
		if e.writing || Decided(e.now) {
			return true
		}
	}
	return false
}

// check finds an id for a request of its producer.
func (c *Coordinator) check(id string, who Producer) (*entry, *kerr.Error) {
	e := c.ids[id]
	switch {
	case e == nil || e.now != nil && e.now.Producer.Id != who.ID:
		return nil, kerr.InvalidProducerIDMapping
	case e.writing:
		return nil, kerr.ConcurrentTransactions
	case producerOf(e.now.Producer) != who:
		return nil, kerr.ProducerFenced
	}
	return e, nil
}

// Add makes partitions and a group ("": none) take part in the id's transaction, which begins with the first.
func (c *Coordinator) Add(now time.Time, id string, who Producer, partitions []*Partition, group string) Answer {
	e, err := c.check(id, who)
	if err != nil {
		return refuse(err)
	}
	t := e.now
	if Decided(t) {
		return refuse(kerr.ConcurrentTransactions)
	}
	next := &Transaction{Producer: t.Producer, Status: ongoing, Number: t.Number + 1, TimeoutMs: t.TimeoutMs, StartedMs: now.UnixMilli()}
	if t.Status == ongoing {
		next = proto.CloneOf(t)
	}
	before := len(next.Partitions) + len(next.Groups)
	there := members(next.Partitions)
	for _, p := range partitions {
		if k := keyOf(p); !there[k] {
			there[k] = true
			next.Partitions = append(next.Partitions, p)
		}
	}
	if group != "" && !slices.Contains(next.Groups, group) {
		next.Groups = append(next.Groups, group)
	}
	switch after := len(next.Partitions) + len(next.Groups); {
	case after == before:
		return Answer{Producer: who, Number: t.Number}
	case after > maxPartitions:
		return refuse(kerr.PolicyViolation)
	}
	return c.write(id, now, next)
}

type partitionKey struct {
	partition uint32
	stream    uint64
}

func keyOf(p *Partition) partitionKey { return partitionKey{p.Partition, p.Stream} }

func members(all []*Partition) map[partitionKey]bool {
	out := make(map[partitionKey]bool, len(all))
	for _, p := range all {
		out[keyOf(p)] = true
	}
	return out
}

// Outside returns the indexes of those partitions that don't take part in the producer's open transaction. A group ("": none) that doesn't is
// refused.
func (c *Coordinator) Outside(id string, who Producer, partitions []*Partition, group string) ([]uint32, Answer) {
	e, err := c.check(id, who)
	if err != nil {
		return nil, refuse(err)
	}
	t := e.now
	if Decided(t) {
		return nil, refuse(kerr.ConcurrentTransactions)
	}
	in := members(t.Partitions)
	var outside []uint32
	for i, p := range partitions {
		if !in[keyOf(p)] {
			outside = append(outside, uint32(i))
		}
	}
	if group != "" && !slices.Contains(t.Groups, group) {
		return nil, refuse(kerr.InvalidTxnState)
	}
	return outside, Answer{Producer: who, Number: t.Number}
}

// End decides how the id's transaction ends. With bumps (EndTxn from version 5 on) the producer has the next epoch afterwards, and spare is as for
// Init. Like Kafka 4.3 it refuses to commit a transaction that nothing takes part in, and takes an End that is repeated after the transaction; where that
// one asks to wait until all know of the end, this answers at once, as it is decided.
func (c *Coordinator) End(now time.Time, id string, who Producer, commit, bumps bool, spare int64) Answer {
	e := c.ids[id]
	if e == nil || e.now == nil {
		return refuse(kerr.InvalidProducerIDMapping)
	}
	if e.writing {
		return refuse(kerr.ConcurrentTransactions)
	}
	t := e.now
	current, former := producerOf(t.Producer), producerOf(t.Former)
	decided := t.Status != empty && t.Status != ongoing
	same := t.Status == aborting || t.Status == aborted
	if commit {
		same = t.Status == committing || t.Status == committed
	}
	switch {
	case bumps && decided && who == former, !bumps && decided && who == current:
		// The answer was lost, or is asked for by a client that was started again.
		if !same {
			return refuse(kerr.InvalidTxnState)
		}
		return Answer{Producer: current, Number: t.Number}
	case !bumps && decided && who == former:
		// The transaction took too long, and was aborted with the next epoch, which the producer asks for after this. Nobody has fenced it.
		if !same {
			return refuse(kerr.InvalidTxnState)
		}
		return Answer{Producer: who, Number: t.Number}
	case who.ID != current.ID:
		return refuse(kerr.InvalidProducerIDMapping)
	case who != current:
		return refuse(kerr.ProducerFenced)
	case Decided(t):
		return refuse(kerr.ConcurrentTransactions)
	case t.Status != ongoing && (commit || !bumps):
		return refuse(kerr.InvalidTxnState)
	}
	next := proto.CloneOf(t)
	next.Status, next.Marker, next.Former = aborting, who.message(), nil
	if commit {
		next.Status = committing
	}
	if t.Status != ongoing { // an abort of nothing: there may have been records that were all refused
		next.Status, next.Marker = aborted, nil
	}
	if bumps {
		next.Former = who.message()
		if who.Epoch >= lastEpoch && spare == 0 {
			return Answer{NeedsID: true}
		}
		next.Producer.Epoch++
		if next.Marker != nil {
			next.Marker = proto.CloneOf(next.Producer) // late records of this transaction have an older epoch
		}
		if who.Epoch >= lastEpoch {
			next.Producer = Producer{ID: spare}.message()
		}
	}
	return c.write(id, now, next)
}

// At gives the id's transaction, which is decided to commit, the tick from which on it counts in all logs. An empty answer: it is over, or has one.
func (c *Coordinator) At(now time.Time, id string, number uint64, at *internalv1.TransactionTick) Answer {
	e := c.ids[id]
	if e == nil || e.writing || e.now.Number != number || e.now.Status != committing || e.now.At != nil {
		return Answer{}
	}
	next := proto.CloneOf(e.now)
	next.At = at
	return c.write(id, now, next)
}

// unsavedFor is how long the end of a transaction stays unwritten once all know of it, mostly until the id's next state is written. The next coordinator would tell them again,
// which changes nothing.
const unsavedFor = time.Second

// Told says that all who took part in a decided transaction know, and makes the next one possible.
func (c *Coordinator) Told(now time.Time, id string, number uint64) {
	e := c.ids[id]
	if e == nil || e.writing || e.now.Number != number || !Decided(e.now) {
		return
	}
	t := e.now
	e.now = &Transaction{Producer: t.Producer, Former: t.Former, Status: committed, Number: t.Number, TimeoutMs: t.TimeoutMs, Owner: t.Owner, UpdatedMs: now.UnixMilli()}
	if t.Status == aborting {
		e.now.Status = aborted
	}
	c.unsaved[id] = e
}

// Unsaved returns what is to be written of transactions that all know of, by id.
func (c *Coordinator) Unsaved(now time.Time) map[string]Answer {
	var out map[string]Answer
	for id, e := range c.unsaved {
		if !e.writing && now.UnixMilli() >= e.now.UpdatedMs+unsavedFor.Milliseconds() {
			if out == nil {
				out = map[string]Answer{}
			}
			out[id] = c.write(id, now, proto.CloneOf(e.now))
		}
	}
	return out
}

// Ongoing reports whether a state, which may be nil, has an open transaction.
func Ongoing(t *Transaction) bool { return t.GetStatus() == ongoing }

// Unused reports whether the producer has begun no transaction since it was initialized.
func Unused(t *Transaction) bool { return t.GetStatus() == empty }

// Owns reports whether who is the current producer of a state, which may be nil.
func Owns(who Producer, t *Transaction) bool { return producerOf(t.GetProducer()) == who }

// Decided tells whether a state is one whose participants are to be told of it.
func Decided(t *Transaction) bool {
	return t != nil && (t.Status == committing || t.Status == aborting)
}

// Expire aborts the transactions whose time is up, by id. Their producers may go on with a new epoch, if nobody else takes their place.
func (c *Coordinator) Expire(now time.Time) map[string]Answer {
	var out map[string]Answer
	for id, e := range c.open {
		if t := e.now; !e.writing && now.UnixMilli() >= t.StartedMs+t.TimeoutMs {
			if out == nil {
				out = map[string]Answer{}
			}
			who := producerOf(t.Producer)
			out[id] = c.write(id, now, fence(t, &who))
		}
	}
	return out
}

// Open tells whether there are ongoing transactions: whether Expire may have something to do.
func (c *Coordinator) Open() bool { return len(c.open) > 0 }

// Unused returns ids that may be forgotten: those unused for Expiration, and the oldest beyond maxIDs; those that are over, within a minute. The caller
// calls Forget for each, and writes that.
func (c *Coordinator) Unused(now time.Time, over func(id string) bool) []string {
	type aged struct {
		id      string
		updated int64
	}
	var idle []aged
	for id, e := range c.ids {
		if !e.writing && e.now.Status != ongoing && !Decided(e.now) {
			idle = append(idle, aged{id, e.now.UpdatedMs})
		}
	}
	slices.SortFunc(idle, func(a, b aged) int { return cmp.Or(cmp.Compare(a.updated, b.updated), cmp.Compare(a.id, b.id)) })
	var out []string
	for i, a := range idle {
		if a.updated <= now.Add(-Expiration).UnixMilli() || len(c.ids)-i > maxIDs || a.updated <= now.Add(-time.Minute).UnixMilli() && over(a.id) {
			out = append(out, a.id)
		}
	}
	return out
}

// Forget marks an id as on its way out; Written with a nil state, or not ok, ends that.
func (c *Coordinator) Forget(id string) { c.ids[id].writing = true }

// Commits tells whether a transaction has been decided to commit.
func Commits(t *Transaction) bool { return t.Status == committing || t.Status == committed }

// StateNames are the names that Kafka's tools have for the states of a transactional id. A coordinator here is never in the last two.
var StateNames = []string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence"}

// StateName returns that of a state.
func StateName(t *Transaction) string { return StateNames[t.Status-empty] }
