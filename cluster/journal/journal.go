package journal

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/ring"
)

// Reasons of errors, beside the kinds' own.
const (
	ReasonLoading = "COORDINATOR_LOADING" // Unavailable: this node has just taken over and reads the log; retry here
	ReasonMoved   = "COORDINATOR_MOVED"   // NotPrimary: another node is the key's coordinator
)

// Entry is what is known by a key. The key begins with its kind; an empty value means that the key is forgotten.
type Entry struct{ Key, Value []byte }

// State is what one kind of coordinator keeps for one partition during one Lead.
type State interface {
	// Apply is called for what the log holds, in order, before any request comes. The entry's memory is the state's from then on, to read.
	Apply(Entry)
	// Loaded says that all was read: requests find the state from now on.
	Loaded()
	// Lost says that the lead is over: whoever waits is to be told so (ReasonMoved). All that was appended has been answered.
	Lost()
}

// Kind is a kind of coordinator: the entries whose keys begin with Prefix are its own.
type Kind struct {
	Prefix byte
	Open   func(*Lead) State // an empty state; it may append from Loaded on
	// NameOf returns the name by which the coordinator of an entry is found.
	NameOf func(key []byte) string
	// Unfinished reports whether an entry describes work that its first coordinator must complete. It may be nil.
	Unfinished func(Entry) bool
}

// Logs is what the journal needs of the node's partitions; partition.Host has it.
type Logs interface {
	Append(partition.AppendRequest, func(replica.AppendResult, error))
	Read(*logformat.Cursor, func(*logformat.Batch) (more bool, err error)) error
	End(p ids.PartitionID, stream ids.StreamID) (replica.LogEnd, error)
	TrimTo(ctx context.Context, p ids.PartitionID, stream ids.StreamID, to ids.Offset) (start ids.Offset, err error)
}

// Config is what a journal works with.
type Config struct {
	Stream  string // the internal stream's name; empty: internaltable.KafkaState
	Urgent  bool   // see partition.AppendRequest
	Self    ids.NodeID
	Logs    Logs
	State   func() *internalv1.ClusterState // newest applied
	Changed func() <-chan struct{}          // closed with the next state
	Propose Propose
	Kinds   []Kind
	Peers   partition.Peers
	// AdoptMethod is the full name of the RPC that reaches Journal.Adopt of this journal on another node.
	AdoptMethod string
	Log         *slog.Logger
	// SnapshotBytes is how long a partition's log grows before what is alive is appended again and the rest removed; 0: 16 MiB.
	SnapshotBytes int64
}

// Journal watches which partitions this node leads, and has a Lead for each. All methods may be called at once.
type Journal struct {
	cfg Config

	mu    sync.Mutex
	leads map[ids.PartitionID]*Lead
	again chan struct{} // a lead ended by itself

	found atomic.Pointer[foundStream]
}

// foundStream is the result of streamOf for a state.
type foundStream struct {
	state *internalv1.ClusterState
	id    ids.StreamID
}

// New returns a journal that does nothing before Run.
func New(cfg Config) *Journal {
	if cfg.SnapshotBytes == 0 {
		cfg.SnapshotBytes = 16 << 20
	}
	if cfg.Stream == "" {
		cfg.Stream = internaltable.KafkaState
	}
	cfg.Propose = Applied(cfg.Propose, cfg.State, cfg.Changed)
	return &Journal{cfg: cfg, leads: map[ids.PartitionID]*Lead{}, again: make(chan struct{}, 1)}
}

// Run begins and ends leads as the cluster's state says, until ctx ends.
func (j *Journal) Run(ctx context.Context) error {
	var all sync.WaitGroup
	defer all.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for {
		changed := j.cfg.Changed() // taken before the state: a change between the two is seen by the next round
		j.follow(ctx, &all, j.cfg.State())
		select {
		case <-changed:
		case <-j.again:
		case <-ctx.Done():
			return nil
		}
	}
}

// follow makes the leads agree with a state of the cluster.
func (j *Journal) follow(ctx context.Context, all *sync.WaitGroup, st *internalv1.ClusterState) {
	stream, width := j.streamOf(st), catalog.CoordinatorPartitions(st)
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, p := range st.GetPartitions() {
		id := ids.PartitionID(p.Id)
		l, previous := j.leads[id], j.leads[id]
		leads := stream != 0 && p.Primary == string(j.cfg.Self)
		if l != nil && (l.stream != stream || l.width != width || l.outdated(p)) {
			l.stop()
			delete(j.leads, id)
			l = nil
		}
		if l == nil && leads {
			l = newLead(ctx, j, id, stream, catalog.PartitionCounts(st), width)
			l.since = st.Index
			l.followed.Store(p.Epoch)
			j.leads[id] = l
			all.Go(func() {
				if previous != nil { // its last write must not follow the first one of this lead
					<-previous.finished
				}
				l.run()
			})
		} else if leads {
			l.followed.Store(p.Epoch)
		}
	}
}

// ended takes a lead that is over away; another one begins if the node leads the partition all the same.
func (j *Journal) ended(l *Lead) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.leads[l.id] == l {
		delete(j.leads, l.id)
		select {
		case j.again <- struct{}{}:
		default:
		}
	}
}

// streamOf returns the id of the journal's stream, 0 when it hasn't been made.
func (j *Journal) streamOf(st *internalv1.ClusterState) ids.StreamID {
	if last := j.found.Load(); last != nil && last.state == st {
		return last.id
	}
	found := &foundStream{state: st}
	for _, d := range st.GetStreams() {
		if d.Internal && d.Stream.Name == j.cfg.Stream {
			found.id = ids.StreamID(d.Stream.Id)
		}
	}
	j.found.Store(found)
	return found.id
}

// Exists reports whether the journal's stream has been created.
func (j *Journal) Exists() bool { return j.streamOf(j.cfg.State()) != 0 }

// Partition returns the partition whose primary is the coordinator of a key (a group's or a transactional id), and that node; "" when nobody
// leads it now. The first call in a cluster makes the stream; errors are those of proposing it.
func (j *Journal) Partition(ctx context.Context, key string) (ids.PartitionID, ids.NodeID, error) {
	if len(j.cfg.State().GetPartitions()) == 0 {
		return 0, "", fault.New(fault.Unavailable, "this node has not received the cluster state yet; retry").WithRetryAfter(50 * time.Millisecond)
	}
	if err := j.create(ctx); err != nil {
		return 0, "", err
	}
	st := j.cfg.State()
	p := partitionOf(st, key)
	return p, ids.NodeID(st.Partitions[p].Primary), nil
}

func partitionOf(st *internalv1.ClusterState, key string) ids.PartitionID {
	return ring.Partition([]byte(key), catalog.CoordinatorPartitions(st))
}

// create makes the stream unless it is there.
func (j *Journal) create(ctx context.Context) error {
	if j.Exists() {
		return nil
	}
	return j.Create(ctx)
}

// Create proposes the stream, whether or not it is there. As any command, that gives the cluster's state the version that the stream needs.
func (j *Journal) Create(ctx context.Context) error {
	_, err := j.cfg.Propose(ctx, internaltable.CreateRaw(j.cfg.Stream, 0))
	if err == nil && !j.Exists() {
		err = fault.New(fault.Exists, "a user object named %q exists, but Kafka groups and transactions need this name for an internal stream; rename the object", j.cfg.Stream)
	}
	return err
}

// Lead returns this node's lead of the partition that has a key of a kind. Errors: NotPrimary (ReasonMoved), Unavailable (ReasonLoading).
func (j *Journal) Lead(kind byte, key string) (*Lead, error) {
	st := j.cfg.State()
	if len(st.GetPartitions()) == 0 {
		return nil, moved()
	}
	l, err := j.current(kind, st.Partitions[partitionOf(st, key)])
	if err == nil && ring.Partition([]byte(key), l.width) != l.id { // the cluster has grown since st
		return nil, moved()
	}
	return l, err
}

// LeadsOf returns this node's leads of all the given partitions, or none if the journal's stream does not exist. Its errors are those of Lead.
func (j *Journal) LeadsOf(kind byte, parts []ids.PartitionID) (leads []*Lead, _ error) {
	st := j.cfg.State()
	if j.streamOf(st) == 0 {
		return nil, nil
	}
	for _, p := range parts {
		if int(p) >= len(st.Partitions) {
			return nil, moved()
		}
		l, err := j.current(kind, st.Partitions[p])
		if err != nil {
			return nil, err
		}
		leads = append(leads, l)
	}
	return leads, nil
}

func (j *Journal) current(kind byte, p *internalv1.PartitionConfig) (*Lead, error) {
	l, err := j.At(kind, ids.PartitionID(p.Id))
	if err == nil && l.outdated(p) { // follow has not seen this state yet
		return nil, moved()
	}
	return l, err
}

// At returns this node's lead of a partition; errors as of Lead.
func (j *Journal) At(kind byte, p ids.PartitionID) (*Lead, error) {
	j.mu.Lock()
	l := j.leads[p]
	j.mu.Unlock()
	switch {
	case l == nil || l.ctx.Err() != nil:
		return nil, moved()
	case !l.sections[kind].ready.Load():
		return nil, fault.New(fault.Unavailable, "partition %d: the coordinator is loading its state; retry", p).WithReason(ReasonLoading).WithRetryAfter(20 * time.Millisecond)
	}
	return l, nil
}

// Leads returns the leads that have loaded the state of a kind, in no order.
func (j *Journal) Leads(kind byte) []*Lead {
	j.mu.Lock()
	defer j.mu.Unlock()
	var out []*Lead
	for _, l := range j.leads {
		if l.ctx.Err() == nil && l.sections[kind].ready.Load() {
			out = append(out, l)
		}
	}
	return out
}

func moved() error {
	return fault.New(fault.NotPrimary, "this node is not the coordinator; look up the coordinator again").WithReason(ReasonMoved)
}
