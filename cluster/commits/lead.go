package commits

import (
	"context"
	"encoding/binary"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/journal"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// lead is the coordinator of the transactions that are given to a partition, while this node leads it.
type lead struct {
	srv     *Server
	journal *journal.Lead

	mu      sync.Mutex
	ids     *Decisions
	told    []uint64      // committed transactions of which all partitions know, to be forgotten with the next decision
	changed chan struct{} // closed when a decision was written
	lost    bool
}

// Apply implements journal.State.
func (l *lead) Apply(e journal.Entry) {
	id := binary.BigEndian.Uint64(e.Key[1:])
	var d *Decision
	if len(e.Value) > 0 {
		d = &Decision{}
		if err := proto.Unmarshal(e.Value, d); err != nil {
			l.srv.Log.Error("could not read a transaction's commit decision", "transaction", id, "error", err)
		}
	}
	if AfterBackup(l.srv.State(), d.GetDecidedTick(), d.GetTick()) {
		d.Tick, d.Partitions = 0, nil // what the backup has of it may be a part
	}
	l.ids.Load(id, d)
}

// tickLead is how far the tick of a finished commit is assumed to be ahead of its coordinator's at most.
const tickLead ids.Tick = 1_000_000

// Loaded implements journal.State: it goes on with what the coordinator before has decided.
func (l *lead) Loaded() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if tick := l.journal.TruncatedAt(keyPrefix); tick != 0 {
		l.ids.LostUpTo(min(tick, l.srv.Newest()) + tickLead)
	}
	l.ids.Committed(l.tellAll)
}

// Lost implements journal.State.
func (l *lead) Lost() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lost = true
	l.bell()
}

// bell wakes who waits for a decision. The lock is held.
func (l *lead) bell() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// reasonForgotten takes the place of an abort that may conceal an earlier commit of the same transaction.
const reasonForgotten = "COMMIT_FORGOTTEN"

// Decide implements internalv1.CommitsServer.
func (s *Server) Decide(ctx context.Context, req *internalv1.CommitDecideRequest) (*Decision, error) {
	at, err := s.journal.Lead(keyPrefix, string(keyOf(req.Transaction)))
	if err != nil {
		return nil, err
	}
	l := at.State(keyPrefix).(*lead)
	want := &Decision{Tick: req.Tick, Partitions: req.Partitions, DecidedTick: Origin(s.State())}
	for {
		l.mu.Lock()
		if l.lost {
			l.mu.Unlock()
			return nil, fault.New(fault.NotPrimary, "the transaction's coordinator has moved; retry")
		}
		d, write, busy := l.ids.Decide(req.Transaction, want, ids.Tick(req.BegunTick), s.Newest())
		changed, written := l.changed, make(chan error, 1)
		doubtful := d != nil && d.Tick == 0 && l.ids.MayHaveCommitted(ids.Tick(req.Tick))
		if write {
			l.write(req.Transaction, d, func(err error) { written <- err })
		}
		l.mu.Unlock()
		switch {
		case write:
			return d, awaitWritten(ctx, written)
		case doubtful:
			return nil, fault.New(fault.Unavailable, "its coordinator no longer remembers the commits of that time").WithReason(reasonForgotten)
		case !busy:
			return d, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "the transaction's outcome is not decided yet")
		}
	}
}

// writtenGrace is how long a canceled caller still waits for its decision, because a known outcome is worth a short delay.
const writtenGrace = time.Second

// awaitWritten returns the result of writing a decision. Without a quorum there may never be one, and the caller must be able to stop.
func awaitWritten(ctx context.Context, written <-chan error) error {
	select {
	case err := <-written:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-written:
		return err
	case <-time.After(writtenGrace):
		return fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "the transaction's outcome has not been replicated yet")
	}
}

// write makes a decision durable (nil: that it is forgotten), and that those are forgotten of which all know. The lock is held; done is called without.
func (l *lead) write(id uint64, d *Decision, done func(error)) {
	entries := []journal.Entry{{Key: keyOf(id)}}
	if d != nil {
		entries[0].Value, _ = proto.Marshal(d) // it has no texts, which alone can fail
	}
	told := l.told
	for _, id := range told {
		entries = append(entries, journal.Entry{Key: keyOf(id)})
	}
	l.told = nil
	l.journal.Append(entries, func(err error) {
		l.mu.Lock()
		switch {
		case err == nil:
			for _, id := range told {
				l.ids.Load(id, nil)
			}
			if l.ids.Load(id, d); d != nil && d.Tick != 0 {
				l.tellAll(id, d)
			}
		case fault.KindOf(err) == fault.NotPrimary:
			l.lost = true // whether it is there is for the next coordinator to see
		case d != nil:
			l.ids.Refused(id)
		}
		if err != nil && !l.lost {
			l.told = append(l.told, told...)
		}
		l.bell()
		l.mu.Unlock()
		done(err)
	})
}

func (l *lead) tellAll(id uint64, d *Decision) { l.srv.tasks.Go(func() { l.tell(id, d) }) }

// tell tells the partitions of a committed transaction, until all know it or another coordinator goes on with it. Then it can be forgotten.
func (l *lead) tell(id uint64, d *Decision) {
	rest := d.Partitions
	for tries := 1; len(rest) > 0; tries++ {
		rest = l.srv.end(&internalv1.CommitEndRequest{Transaction: id, Tick: d.Tick, Partitions: rest}, min(time.Duration(tries)*time.Second, 10*time.Second))
		if len(rest) > 0 && !l.pause(min(time.Duration(tries)*5*time.Millisecond, 200*time.Millisecond)) {
			return
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.lost: // what stays is told again by the next coordinator
	case len(l.told) < mostTold:
		l.told = append(l.told, id)
	default:
		l.write(id, nil, func(error) {})
	}
}

// mostTold bounds the transactions that wait to be forgotten: whoever leads next tells them all again.
const mostTold = 100

// pause waits; false: the coordinator is another one now.
func (l *lead) pause(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-l.journal.Done():
		return false
	}
}

func (l *lead) forgetOld() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range append(l.ids.Old(l.srv.Newest()), l.told...) {
		l.write(id, nil, func(error) {})
	}
}

// end tells partitions how a transaction has ended, each where its primary is now, and returns those that don't know it yet.
func (s *Server) end(req *internalv1.CommitEndRequest, within time.Duration) (rest []*internalv1.CommitPartition) {
	ctx, cancel := context.WithTimeout(s.ctx, within)
	defer cancel()
	all := s.State().GetPartitions()
	by := map[ids.NodeID][]*internalv1.CommitPartition{}
	for _, p := range req.Partitions {
		node := ids.NodeID("")
		if int(p.Partition) < len(all) {
			node = ids.NodeID(all[p.Partition].Primary)
		}
		by[node] = append(by[node], p)
	}
	left := make(chan []*internalv1.CommitPartition, len(by))
	for node, parts := range by {
		ask := &internalv1.CommitEndRequest{Transaction: req.Transaction, Tick: req.Tick, Partitions: parts}
		s.tasks.Go(func() {
			resp, err := s.endAt(ctx, node, ask)
			if err != nil {
				left <- parts
				return
			}
			left <- resp.Partitions
		})
	}
	for range by {
		rest = append(rest, <-left...)
	}
	return rest
}

func (s *Server) endAt(ctx context.Context, node ids.NodeID, req *internalv1.CommitEndRequest) (*internalv1.CommitEndResponse, error) {
	if res, ok, err := s.relayed(ctx, node, &internalv1.CommitCall{End: req}); ok {
		return res.GetEnd(), err
	}
	if node == s.Self {
		return s.End(ctx, req)
	}
	conn, err := s.Peers.Conn(node)
	if err != nil {
		return nil, err
	}
	return internalv1.NewCommitsClient(conn).End(ctx, req)
}
