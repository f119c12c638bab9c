package coordinator

import (
	"context"
	"slices"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// WriteRestored initializes an empty log store for node i of a restored cluster. It stores the node's identity, its peers, and the state as a Raft snapshot.
func WriteRestored(store *storage.Store, r *catalog.Restored, i int) error {
	f := newFolder(store)
	has, err := raft.HasExistingState(f.stores.logs, f.stores.stable, f.stores.snapshots)
	if err != nil {
		return fault.Wrap(fault.Corrupted, err, "reading Raft's state from the log store")
	}
	if _, ok, err := f.meta.get(clusterIDKey); err != nil || ok || has {
		return fault.Wrap(fault.Exists, err, "the data directory already belongs to a cluster")
	}
	state, err := catalog.EncodeState(r.State)
	if err != nil {
		return err
	}
	servers := raft.Configuration{}
	for _, m := range r.State.Members {
		s := raft.Server{Suffrage: raft.Nonvoter, ID: raft.ServerID(m.Id), Address: raft.ServerAddress(m.Id)}
		if m.Voter {
			s.Suffrage = raft.Voter
		}
		servers.Servers = append(servers.Servers, s)
	}
	snap, err := proto.Marshal(&internalv1.RaftSnapshot{
		Version: snapshotVersion, Id: snapshotID(restoredTerm, r.State.Index), Index: r.State.Index, Term: restoredTerm,
		Configuration: raft.EncodeConfiguration(servers), ConfigurationIndex: r.State.Index, State: state,
	})
	if err != nil {
		return fault.Wrap(fault.Internal, err, "Raft snapshot cannot be encoded")
	}
	// Raft doesn't take its term from a snapshot: without one, what it appends would be older than that.
	if err := f.stores.stable.SetUint64([]byte("CurrentTerm"), restoredTerm); err != nil {
		return err
	}
	if len(r.Peers) > 1 {
		if err := savePeers(f.meta, slices.Delete(slices.Clone(r.Peers), i, i+1)); err != nil {
			return err
		}
	}
	return f.meta.set(map[string][]byte{nodeIDKey: []byte(r.Nodes[i]), clusterIDKey: []byte(r.State.ClusterId), snapshotKey: snap})
}

// EraseRestored undoes WriteRestored, also if that was interrupted. The store must never have been used by a node.
func EraseRestored(store *storage.Store) error {
	b := store.NewBatch()
	defer b.Close()
	b.Delete(storage.RaftStableKey([]byte(currentTermKey)))
	for _, name := range []string{nodeIDKey, clusterIDKey, peersKey, snapshotKey} {
		b.Delete(storage.MetaKey(name))
	}
	return store.Commit(b, true)
}

// restoredTerm is Raft's term of the snapshot that a restored cluster begins with.
const restoredTerm = 1

// afterRestore skips the ticks that the old cluster may have issued since the backup. Its ticks can be a window ahead of the clock, and so can
// those of another cluster that was restored from the same backup.
func (c *Coordinator) afterRestore(ctx context.Context, stamp func(*internalv1.Command) *internalv1.Command) error {
	st := c.State()
	if !catalog.AwaitsFirstTick(st) {
		return nil
	}
	skip := &internalv1.ReserveTicks{}
	cmd := stamp(&internalv1.Command{Op: &internalv1.Command_ReserveTicks{ReserveTicks: skip}})
	skip.Ceiling = max(cmd.TimeUs+uint64(c.cfg.Ticks.Window.Microseconds()), st.TickCeiling+1)
	_, err := c.commit(ctx, cmd)
	return err
}
