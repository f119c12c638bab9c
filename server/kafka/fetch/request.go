package fetch

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/tiering"
)

const (
	// TopicIDVersion is the first version of Fetch that identifies topics by ID.
	TopicIDVersion = 13
	// MaxResponseBytes bounds the records of a response, which stay in memory until it is sent. A single batch may exceed it.
	MaxResponseBytes = 16 << 20
	// fetchWaitMost bounds how long a client may have its request wait.
	fetchWaitMost = 5 * time.Minute
	// NewLeaderPoll is how often a request checks whether a new leader has determined the end of its log, which takes a few milliseconds.
	NewLeaderPoll = 5 * time.Millisecond
	// ReadCommitted is the isolation level of consumers that see no records of open and aborted transactions.
	ReadCommitted = 1
)

// Fetch reads the requested partitions, and waits while they have fewer bytes than the request's minimum. The caller must call AppendParts of the
// response, and release its memory.
func (s *Service) Fetch(ctx context.Context, c *Conn, who Client, req *kmsg.FetchRequest) *Response {
	a := &Response{FetchResponse: req.ResponseKind().(*kmsg.FetchResponse)}
	session, code := c.sessions.open(s, req)
	if code != 0 {
		a.ErrorCode = code
		return a
	}
	a.SessionID = session.id
	f := &request{s: s, conn: c, who: who, committed: req.IsolationLevel == ReadCommitted, ids: req.Version >= TopicIDVersion, left: MaxResponseBytes, bell: make(chan struct{}, 1)}
	f.rack, f.near = req.Rack, req.Rack != "" && req.Rack == s.cfg.Node.Zone()
	if req.MaxBytes > 0 {
		f.left = min(f.left, int(req.MaxBytes))
	}
	f.parts = make([]fetched, len(session.parts))
	for i, w := range session.parts {
		f.parts[i] = fetched{wanted: w, end: -1, stable: -1, start: -1, next: w.from, leader: -1, leaderEpoch: -1, preferred: -1}
	}
	f.run(ctx, int(req.MinBytes), min(time.Duration(req.MaxWaitMillis)*time.Millisecond, fetchWaitMost))
	f.finish()
	f.count()
	a.free, a.parts = func() {
		for i := range f.parts {
			f.parts[i].records.free()
		}
		s.memory.give(f.held)
	}, session.told(f.parts)
	for i := range a.parts {
		if p := a.parts[i]; p.code == kerr.NotLeaderForPartition.Code || p.code == kerr.FencedLeaderEpoch.Code {
			a.addLeader(s.cfg.Node, p)
		}
	}
	return a
}

// fetched is what an answer says of a partition.
type fetched struct {
	*wanted
	code               int16
	refused            bool  // the client may not read it
	unsure             bool  // this node has just become the leader, and doesn't know yet where the records end
	follower           bool  // this node is not the leader
	lagging            bool  // this follower does not know yet that the client's position is committed
	end, stable, start int64 // -1: not known
	next               int64 // offset behind the records
	records            segments
	aborted            []partition.AbortedTransaction

	leader, leaderEpoch int32 // where to ask instead; -1
	preferred           int32 // the replica to fetch from instead; -1
}

// request is a Fetch request under way. What it has read stays: after a wait it reads on from there.
type request struct {
	s         *Service
	conn      *Conn
	who       Client
	policy    *access.Policy // that the partitions were checked by
	committed bool           // nothing of open transactions
	ids       bool           // topics are named by ids
	rack      string         // the client's; may be empty
	near      bool           // that is this node's zone, so its followers serve the client too
	bell      chan struct{}  // a partition may have more records
	parts     []fetched
	size      int   // bytes of records
	left      int   // that may be added
	deposed   bool  // this node could not confirm that it still leads
	full      bool  // there is more than fits
	expired   bool  // the request has waited as long as it may
	held      int64 // of what all answers may hold
}

// run reads until there are least bytes, a partition can't be read, or it has waited long enough.
func (f *request) run(ctx context.Context, least int, wait time.Duration) {
	if f.pass(ctx, least) {
		return
	}
	if f.expired = wait <= 0; f.expired {
		return
	}
	over := time.NewTimer(wait)
	defer over.Stop()
	for i := range f.parts {
		p := &f.parts[i]
		if t := f.s.cfg.Node.Topic(p.name, p.id); t != nil && t.Has(p.index) {
			at, stream := t.Place(p.index)
			defer f.s.cfg.Logs.Watch(at, stream, f.ring)()
		}
	}
	for changed := f.s.cfg.Changed(); !f.pass(ctx, least); {
		var again <-chan time.Time
		if f.unsure() {
			again = time.After(NewLeaderPoll)
		} else if f.follows() {
			again = time.After(followerCheck)
		}
		select {
		case <-f.bell:
		case <-changed: // the client may have lost its right
			changed = f.s.cfg.Changed()
		case <-again:
		case <-over.C:
			f.expired = true
			return
		case <-ctx.Done():
			return
		}
	}
}

func (f *request) ring() {
	select {
	case f.bell <- struct{}{}:
	default:
	}
}

func (f *request) unsure() bool {
	for i := range f.parts {
		if f.parts[i].unsure {
			return true
		}
	}
	return false
}

// pass reads on in each partition, and tells whether that is enough for an answer.
func (f *request) pass(ctx context.Context, least int) (enough bool) {
	f.checkRights()
	for i := range f.parts {
		p := &f.parts[i]
		p.unsure, p.lagging = false, false
		if p.code = f.read(ctx, p); p.code != 0 || p.preferred >= 0 {
			enough = true
		}
	}
	return enough || f.full || f.left <= 0 || f.size >= least && (f.size > 0 || !f.unsure())
}

// checkRights finds out which partitions the client may read, once for each policy.
func (f *request) checkRights() {
	policy := f.s.cfg.Policy()
	if policy == f.policy {
		return
	}
	f.policy = policy
	for i := range f.parts {
		p := &f.parts[i]
		if i > 0 && sameTopic(p, &f.parts[i-1]) {
			p.refused = f.parts[i-1].refused
		} else {
			p.refused = !f.who.MayRead(p.name, p.id)
		}
	}
}

// read adds the records that a partition has beyond those that were read.
func (f *request) read(ctx context.Context, p *fetched) int16 {
	t := f.s.cfg.Node.Topic(p.name, p.id)
	switch {
	case p.refused:
		p.records.free()
		p.start, p.end, p.stable = -1, -1, -1
		return kerr.TopicAuthorizationFailed.Code
	case t == nil && f.ids:
		return kerr.UnknownTopicID.Code
	case t == nil || !t.Has(p.index):
		return kerr.UnknownTopicOrPartition.Code
	}
	at, stream := t.Place(p.index)
	log, err := f.s.cfg.Logs.End(at, stream)
	if err == nil && log.Established && p.next > int64(log.End) {
		if f.deposed = f.deposed || !f.s.cfg.Node.ConfirmLeadership(ctx); f.deposed {
			return kerr.NotLeaderForPartition.Code
		}
		log, err = f.s.cfg.Logs.End(at, stream)
	}
	if err != nil {
		return f.s.cfg.Node.ReadErrorCode(err)
	}
	if p.follower = log.LeaderSince == 0 && f.near && !t.HoldsOffsets(); p.follower {
		if code := f.checkFollower(t, p, log); code != 0 {
			return code
		}
	} else if code := CheckEpoch(log, p.epoch); code != 0 {
		return code
	}
	p.unsure = !log.Established && !p.follower
	p.start, p.end, p.stable = int64(log.Start), int64(log.End), int64(log.Stable)
	if t.HoldsOffsets() && p.next >= 0 { // the journal loses its beginning only after it has repeated all that is still current
		p.next = max(p.next, p.start)
	}
	to := p.end
	if f.committed {
		to = p.stable
	}
	switch {
	case p.next < p.start && p.records.size == 0, p.next > p.end && log.Established:
		p.start, p.end, p.stable = -1, -1, -1
		return kerr.OffsetOutOfRange.Code
	case f.redirect(t, p):
		return 0
	case p.next >= to || f.left <= 0 || p.records.size >= int(p.most) && p.records.size > 0:
		return 0
	}
	return f.take(ctx, t, p, to)
}

// CheckEpoch returns Kafka's error code for a request with a leader epoch, or 0 if this node may serve it. An older epoch is accepted if the node has
// been the leader ever since, because each change of replicas raises the epoch.
func CheckEpoch(log replica.LogEnd, epoch int32) int16 {
	switch {
	case log.LeaderSince == 0:
		return kerr.NotLeaderForPartition.Code
	case epoch < 0:
		return 0
	case int64(epoch) > int64(log.Epoch):
		return kerr.UnknownLeaderEpoch.Code
	case int64(epoch) < int64(log.LeaderSince):
		return kerr.FencedLeaderEpoch.Code
	}
	return 0
}

// take reads a partition's records below an offset.
func (f *request) take(ctx context.Context, t Topic, p *fetched, to int64) int16 {
	// Only who has nothing yet waits for room: else two could wait for each other.
	most := int(f.s.memory.take(ctx, int64(max(min(f.left, int(p.most)-p.records.size), 1)), f.size == 0))
	if most == 0 {
		f.full = true // what there is goes out, and the rest is for the next request
		return 0
	}
	at, stream := t.Place(p.index)
	before := p.records.size
	cursor := logformat.NewCursor(at, stream, ids.Offset(p.next))
	cursor.MaxBytes, cursor.Wake = most, f.ring
	err := f.s.cfg.Logs.Read(cursor, func(b *logformat.Batch) (bool, error) {
		if int64(b.BaseOffset) >= to {
			return false, nil
		}
		body, crc, kept, err := t.Body(p.index, b)
		if err != nil {
			return false, err
		}
		read := p.records.size - before
		// The first batch goes out however large it is: else its consumer would never come past it.
		if f.size+read > 0 && read+recordbatch.FrameLen+len(body) > most {
			if most == f.left {
				f.left = 0 // the next partitions would read a batch each for nothing
			}
			return false, nil
		}
		p.records.batch(b, body, crc, kept)
		p.next = int64(b.BaseOffset) + int64(b.Count)
		return true, nil
	})
	read := p.records.size - before
	f.size, f.left = f.size+read, max(f.left-read, 0)
	if err == nil && p.next < to {
		f.full = true
	}
	f.held += int64(read)
	f.s.memory.give(int64(most - read))
	switch {
	case err == nil, p.records.size > 0:
	case fault.ReasonOf(err) == tiering.ReasonArchiveDamaged, fault.HasReason(err, partition.ReasonDamaged):
		return kerr.KafkaStorageError.Code // consumers retry, and never skip the records
	case !tiering.IsArchiveError(err): // while the archive is slow or down, the partition only seems idle, and delays no other
		return f.s.cfg.Node.ReadErrorCode(err)
	}
	return 0
}

// finish adds what consumers need to leave out the records of aborted transactions.
func (f *request) finish() {
	for i := range f.parts {
		p := &f.parts[i]
		if p.unsure && p.records.size == 0 && p.code == 0 {
			p.code, p.end, p.stable, p.start = kerr.NotLeaderForPartition.Code, -1, -1, -1
		}
		if p.lagging && f.expired {
			p.code = f.sendToLeader(f.s.cfg.Node.Topic(p.name, p.id), p)
		}
		if !f.committed || p.records.size == 0 {
			continue
		}
		t := f.s.cfg.Node.Topic(p.name, p.id)
		if t == nil {
			continue
		}
		at, stream := t.Place(p.index)
		var err error
		if p.aborted, err = f.s.cfg.Logs.Reader().Aborted(at, stream, ids.Offset(p.from), ids.Offset(p.next)); err != nil {
			p.code = f.s.cfg.Node.ReadErrorCode(err)
			p.records.free()
		}
	}
}
