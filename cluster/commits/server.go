package commits

import (
	"cmp"
	"context"
	"encoding/binary"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/journal"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Logs is what transactions need of the node's partitions; partition.Host has it.
type Logs interface {
	journal.Logs
	EndTransaction(p ids.PartitionID, end partition.TransactionEnd, done func(error))
	AppendTogether(reqs []partition.AppendRequest, done func([]replica.AppendResult, error)) bool
}

// Deps are the parts of the node that a Server works with.
type Deps struct {
	Self    ids.NodeID
	Logs    Logs
	State   func() *internalv1.ClusterState // newest applied
	Changed func() <-chan struct{}          // closed with the next state
	Propose journal.Propose
	Newest  func() ids.Tick // that this node has heard of
	Peers   partition.Peers
	Log     *slog.Logger

	JournalBytes int64 // see journal.Config.SnapshotBytes
}

// Server commits this node's transactions, and coordinates those of all nodes whose ids are given to partitions that it leads.
type Server struct {
	internalv1.UnimplementedCommitsServer
	Deps
	journal *journal.Journal
	ctx     context.Context // ends with Run
	stop    context.CancelFunc
	tasks   sync.WaitGroup
	asking  sync.Map // question: those that are being asked
	ends    endsLog
	relays  relays

	committing   atomic.Int64  // the running calls of Commit
	holdOutcomes atomic.Int64  // how long the relays may wait for the next group, as a time.Duration; see Groups.depart
	preferred    atomic.Uint32 // the partition that coordinated this node's last transaction
}

// New returns a server; Run starts it.
func New(d Deps) *Server {
	d.Propose = journal.Applied(d.Propose, d.State, d.Changed)
	s := &Server{Deps: d}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.journal = journal.New(journal.Config{
		Self: d.Self, Logs: d.Logs, State: d.State, Changed: d.Changed, Propose: d.Propose, Log: d.Log, Stream: internaltable.Commits, Urgent: true, SnapshotBytes: d.JournalBytes,
		Peers: d.Peers, AdoptMethod: internalv1.Commits_Adopt_FullMethodName,
		Kinds: []journal.Kind{{Prefix: keyPrefix, NameOf: func(key []byte) string { return string(key) }, Open: func(l *journal.Lead) journal.State {
			return &lead{srv: s, journal: l, ids: NewDecisions(), changed: make(chan struct{})}
		}}},
	})
	return s
}

// Register enters the service that nodes have for each other.
func (s *Server) Register(r grpc.ServiceRegistrar) { internalv1.RegisterCommitsServer(r, s) }

// Adopt implements internalv1.CommitsServer.
func (s *Server) Adopt(ctx context.Context, req *internalv1.AdoptRequest) (*internalv1.AdoptResponse, error) {
	return s.journal.Adopt(ctx, req)
}

// Run coordinates until ctx ends.
func (s *Server) Run(ctx context.Context) error {
	s.tasks.Go(s.forget)
	err := s.journal.Run(ctx)
	s.stop()
	s.tasks.Wait()
	return err
}

// forgetEvery is how often aborted transactions are looked for that may be forgotten.
const forgetEvery = 30 * time.Second

func (s *Server) forget() {
	t := time.NewTicker(forgetEvery)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-s.ctx.Done():
			return
		}
		for _, l := range s.journal.Leads(keyPrefix) {
			l.State(keyPrefix).(*lead).forgetOld()
		}
	}
}

// keyPrefix begins the journal's keys.
const keyPrefix = 'c'

func keyOf(id uint64) []byte { return binary.BigEndian.AppendUint64([]byte{keyPrefix}, id) }

// preferredTries bounds the search for an ID in the preferred partition.
const preferredTries = 32

// newID returns a transaction's ID, whose coordinator is this node if it leads any partition. It prefers the partition of the previous ID, because
// concurrent decisions in one partition share a write.
func (s *Server) newID(ctx context.Context) (uint64, error) {
	var id, local, remote uint64
	var at ids.PartitionID
	// Most nodes lead their share of the partitions, so a few tries find a local one.
	for try := 0; try < preferredTries || local == 0 && try < 4*len(s.State().GetMembers()); try++ {
		id = rand.Uint64()>>1 | 1
		p, node, err := s.journal.Partition(ctx, string(keyOf(id)))
		switch {
		case err != nil:
			return 0, err
		case !catalog.HasQuorum(s.State(), s.State().Partitions[p]): // the decision would have to wait for it
			continue
		case node == s.Self && uint32(p) == s.preferred.Load():
			return id, nil
		case node == s.Self:
			local, at = id, p
		default:
			remote = id
		}
	}
	if local == 0 {
		return cmp.Or(remote, id), nil
	}
	s.preferred.Store(uint32(at))
	return local, nil
}

// question is what a partition asks.
type question struct {
	p  ids.PartitionID
	id uint64
}

// Unresolved is for partition.Config: it finds out how a transaction ends, and tells the partition.
func (s *Server) Unresolved(p ids.PartitionID, id uint64) {
	q := question{p, id}
	if _, there := s.asking.LoadOrStore(q, true); there || s.ctx.Err() != nil {
		return
	}
	s.tasks.Go(func() {
		defer s.asking.Delete(q)
		ctx, cancel := context.WithTimeout(s.ctx, 5*time.Second)
		defer cancel()
		d, err := s.decide(ctx, &internalv1.CommitDecideRequest{Transaction: id})
		if err != nil {
			return // the partition asks again
		}
		told := make(chan struct{})
		s.Logs.EndTransaction(p, partition.TransactionEnd{ID: id, Tick: ids.Tick(d.Tick)}, func(error) { close(told) })
		select {
		case <-told:
		case <-ctx.Done():
		}
	})
}

// decide asks the transaction's coordinator, wherever it is, until it answers or ctx ends.
func (s *Server) decide(ctx context.Context, req *internalv1.CommitDecideRequest) (*Decision, error) {
	repeated := false
	return retry.Call(ctx, retry.Every(5*time.Millisecond), func(int) (*Decision, bool, error) {
		d, err := s.decideOnce(ctx, req)
		forgotten := fault.HasReason(err, reasonForgotten)
		switch {
		case forgotten && !repeated: // no earlier request can have committed it
			return &Decision{}, false, nil
		case err == nil || forgotten || fault.KindOf(err) == fault.Unsupported:
			return d, false, err
		}
		repeated = true
		return nil, true, err
	})
}

func (s *Server) decideOnce(ctx context.Context, req *internalv1.CommitDecideRequest) (*Decision, error) {
	_, node, err := s.journal.Partition(ctx, string(keyOf(req.Transaction)))
	switch {
	case err != nil:
		return nil, err
	case node == s.Self:
		return s.Decide(ctx, req)
	case node == "":
		return nil, fault.New(fault.Unavailable, "the transaction coordinator is currently unavailable; retry")
	}
	conn, err := s.Peers.Conn(node)
	if err != nil {
		return nil, err
	}
	// A node that is gone is asked for no longer than another one needs to take its place.
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	d, err := internalv1.NewCommitsClient(conn).Decide(ctx, req)
	return d, fromRPC(err)
}

// fromRPC is fault.FromGRPC that keeps nil.
func fromRPC(err error) error {
	if err == nil {
		return nil
	}
	return fault.FromGRPC(err)
}
