package coordinator

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/coordinator/history"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// LostMajority is what a stopped node's folder knows of a cluster most of whose voters are lost.
type LostMajority struct {
	Cluster string
	Node    string // name
	ID      ids.NodeID
	Voters  []string // names, this node's among them if it is one
	// LastTerm and LastIndex are where the folder's Raft log ends. Of several nodes that are left the one with the highest
	// term, then index, knows the most.
	LastTerm, LastIndex uint64
	Partitions          int
	Elsewhere           []ids.PartitionID // that have no copy in sync on this node
}

// forcedKey is the fact that ForceMajority leaves in the folder for the node's next start.
const forcedKey = "forced_majority"

// InspectMajority tells what ForceMajority would go on from. The node must be stopped: the store is its log store.
// Invalid: the folder belongs to no cluster.
func InspectMajority(store *storage.Store, log *slog.Logger) (*LostMajority, error) {
	f := newFolder(store)
	return f.inspect(log)
}

// ForceMajority makes a stopped node the only voter of its cluster, with the state that its own Raft log gives. All entries
// of that log count as committed; what only the lost voters knew of is forgotten. When the node starts next it leads, and
// its first command leaps over the epochs, object ids and ticks that the lost majority may have given out. Done a second time it does no harm.
func ForceMajority(store *storage.Store, log *slog.Logger) (*LostMajority, error) {
	f := newFolder(store)
	out, err := f.inspect(log)
	if err != nil {
		return nil, err
	}
	// First the note: a crash in between leaves a leap that harms nobody.
	if err := f.meta.set(map[string][]byte{forcedKey: {1}}); err != nil {
		return nil, err
	}
	cfg := DefaultConfig()
	id := string(out.ID)
	_, trans := raft.NewInmemTransport(raft.ServerAddress(id))
	only := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(id), Address: raft.ServerAddress(id)}}}
	var broken error
	machine := newFSM(func(err error) { broken = err })
	err = raft.RecoverCluster(raftConfig(&cfg, id, newRaftLogger(log, strings.TrimSpace)), machine, f.stores.logs, f.stores.stable, f.stores.snapshots, trans, only)
	if broken != nil {
		err = broken
	}
	if err == nil {
		err = f.leap()
	}
	if err != nil {
		return nil, fault.Wrap(fault.Corrupted, err, "the directory's Raft log cannot be recovered")
	}
	return out, nil
}

// leap moves the snapshot, which is all that RecoverCluster leaves of the log, beyond any entry that another node may have. A follower keeps
// entries behind a snapshot that it is sent; if one of them were of an older term than the leader's at that place, the two would never agree:
// hashicorp/raft compares the last entry before those that come, and sends the same snapshot again.
func (f *folder) leap() error {
	snaps := &snapshotStore{f.meta}
	snap, err := snaps.load()
	if err != nil {
		return err
	}
	if snap == nil {
		return fault.New(fault.Internal, "there is no snapshot to recover from")
	}
	snap.Index += catalog.IndexGap
	snap.Id = snapshotID(snap.Term, snap.Index)
	b, err := proto.Marshal(snap)
	if err != nil {
		return err
	}
	return f.meta.set(map[string][]byte{snapshotKey: b, divergedKey: {}, amnesiaKey: {}})
}

// FollowMajority lets a stopped node forget its part in Raft, for an operator who has made another node the only voter: it follows that one when it
// starts next. Its records stay, and who it is.
func FollowMajority(store *storage.Store, log *slog.Logger) (*LostMajority, error) {
	f := newFolder(store)
	out, err := f.inspect(log)
	if err != nil {
		return nil, err
	}
	if err := checkNotDiverged(f.meta); err != nil {
		return nil, err
	}
	// The records stay, so the node must still refuse a leader that has given their object IDs to other objects.
	applied, err := loadHistory(f.meta)
	if err == nil {
		err = f.meta.set(historyFacts(applied, history.ThroughLastObject(applied)))
	}
	if err != nil {
		return nil, err
	}
	return out, storage.ForgetRaft(store, snapshotKey, forcedKey)
}

// folder is what lies in a node's log store for its coordinator.
type folder struct {
	meta   logMeta
	stores raftStores
}

func newFolder(store *storage.Store) *folder {
	meta, rs := logMeta{store}, storage.RaftLog(store)
	return &folder{meta, raftStores{logs: rs, stable: rs, snapshots: &snapshotStore{meta}}}
}

func (f *folder) inspect(log *slog.Logger) (*LostMajority, error) {
	if _, ok, err := f.meta.get(clusterIDKey); err != nil {
		return nil, err
	} else if !ok {
		return nil, fault.New(fault.Invalid, "the data directory does not belong to a cluster")
	}
	id, err := loadIdentity(f.meta)
	if err != nil {
		return nil, err
	}
	st, servers, out, err := f.replay()
	if err != nil {
		return nil, err
	}
	out.Cluster, out.ID, out.Partitions = id.cluster, id.node, len(st.Partitions)
	_, m := catalog.FindMember(st, string(id.node))
	if m == nil || m.State == removed {
		return nil, fault.New(fault.Invalid, "the data directory's Raft log does not list this node, %s, as a member of the cluster", id.node)
	}
	out.Node = m.Name
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		name := string(s.ID)
		if _, m := catalog.FindMember(st, name); m != nil {
			name = m.Name
		}
		out.Voters = append(out.Voters, name)
	}
	for _, p := range st.Partitions {
		if !slices.Contains(p.InSync, string(id.node)) {
			out.Elsewhere = append(out.Elsewhere, ids.PartitionID(p.Id))
		}
	}
	log.Debug("read the directory's Raft log", "term", out.LastTerm, "index", out.LastIndex)
	return out, nil
}

// replay computes the state that the snapshot and the whole Raft log give, and finds the newest configuration of Raft.
func (f *folder) replay() (st *internalv1.ClusterState, servers []raft.Server, out *LostMajority, err error) {
	var broken error
	machine := newFSM(func(err error) { broken = err })
	out = &LostMajority{}
	snaps, err := f.stores.snapshots.List()
	if err != nil {
		return nil, nil, nil, err
	}
	if len(snaps) > 0 {
		meta, source, err := f.stores.snapshots.Open(snaps[0].ID)
		if err != nil {
			return nil, nil, nil, err
		}
		if err := machine.Restore(source); err != nil {
			return nil, nil, nil, err
		}
		out.LastTerm, out.LastIndex, servers = meta.Term, meta.Index, meta.Configuration.Servers
	}
	last, err := f.stores.logs.LastIndex()
	if err != nil {
		return nil, nil, nil, err
	}
	for i := out.LastIndex + 1; i <= last; i++ {
		var l raft.Log
		if err := f.stores.logs.GetLog(i, &l); err != nil {
			return nil, nil, nil, fault.Wrap(fault.Corrupted, err, "entry %d of the Raft log", i)
		}
		switch l.Type {
		case raft.LogCommand:
			machine.Apply(&l)
		case raft.LogConfiguration:
			c := raft.DecodeConfiguration(l.Data)
			machine.StoreConfiguration(l.Index, c)
			servers = c.Servers
		}
		if broken != nil {
			return nil, nil, nil, broken
		}
		out.LastTerm, out.LastIndex = l.Term, l.Index
	}
	return machine.state.Load(), servers, out, nil
}

// afterForcedMajority is the first command of a node that ForceMajority made the only voter.
func (c *Coordinator) afterForcedMajority(ctx context.Context, stamp func(*internalv1.Command) *internalv1.Command) error {
	note, ok, err := c.meta.get(forcedKey)
	if err != nil || !ok || len(note) == 0 {
		return err
	}
	// Another node may have been made the only voter too, and lead already.
	if _, err := c.gossip.Load().join(c.gossipAddresses()); err != nil {
		c.log.Debug("no peer responds to gossip", "error", err)
	}
	if err := c.outlived(); err != nil {
		return err
	}
	c.log.Warn("an operator made this node the only voter; epochs, object IDs and ticks skip ahead", "node", c.id.node)
	cmd := stamp(&internalv1.Command{Op: &internalv1.Command_ForceMajority{ForceMajority: &internalv1.ForceMajority{
		Voter: string(c.id.node), Ceiling: uint64(c.cfg.Ticks.Window.Microseconds()),
	}}})
	cmd.Op.(*internalv1.Command_ForceMajority).ForceMajority.Ceiling += cmd.TimeUs
	if _, err := c.commit(ctx, cmd); err != nil {
		return err
	}
	return c.meta.set(map[string][]byte{forcedKey: {}})
}

// outlived returns an error if another node went on with this cluster after most of its voters were lost, and this one has the state from before:
// its disk came back, or it was made the only voter as well. It must not lead.
func (c *Coordinator) outlived() error {
	own := c.State().Generation
	for _, p := range c.gossip.Load().inCluster() {
		if p.Generation > own {
			return fault.New(fault.Conflict, "node %q continued this cluster after the loss of most voters, and this node has the outdated cluster state, "+
				"so it is stopping. To rejoin, run on this node: millrace cluster recover-majority --follow --unsafe --data DIR", catalog.OneLine(p.Name)).WithReason(ReasonOutlived)
		}
	}
	return nil
}

// needed returns an error if this node was made the only voter of a cluster that has a majority of its voters and a leader. That must be known before
// Raft starts: a leader without a snapshot would send its log to a node that takes its own, leapt state for newer, and
// follows without ever applying anything.
func (c *Coordinator) needed() error {
	note, ok, err := c.meta.get(forcedKey)
	if err != nil || !ok || len(note) == 0 {
		return err
	}
	g := c.gossip.Load()
	if _, err := g.join(c.gossipAddresses()); err != nil {
		c.log.Debug("no peer responds to gossip", "error", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), registerTimeout)
	defer cancel()
	for {
		peers := g.inCluster()
		for _, p := range peers {
			conn, err := c.conns.to(p.NodeId, p.Grpc)
			if err == nil {
				_, err = internalv1.NewControlClient(conn).Barrier(ctx, &internalv1.BarrierRequest{})
			}
			if err == nil {
				return fault.New(fault.Conflict, "node %q leads this cluster with a majority of its voters, but this node was made the only voter, so it is "+
					"stopping. To rejoin, run on this node: millrace cluster recover-majority --follow --unsafe --data DIR", catalog.OneLine(p.Name)).WithReason(ReasonOutlived)
			}
		}
		if len(peers) == 0 {
			return nil
		}
		select { // those that live may elect a leader right now, or be too busy to answer
		case <-ctx.Done():
			return nil
		case <-time.After(retryStep):
		}
	}
}
