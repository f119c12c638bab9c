package coordinator

import (
	"cmp"
	"errors"
	"log/slog"
	"slices"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// raftTermKey is the key under which hashicorp/raft stores its current term.
const raftTermKey = "CurrentTerm"

// Salvaged describes the cluster metadata that is left in a log store that has lost writes.
type Salvaged struct {
	// NextObject is the first object ID whose definition is unknown.
	NextObject ids.StreamID
	// Alone reports that the node is the only voter, so that its Raft log has no other source.
	Alone bool
	// Redundant reports that the other voters form a quorum, and that each partition has an in-sync replica on another node.
	Redundant bool
	// Discarded counts the changes that followed a missing Raft entry. Uncreated names the streams, tables and views that they created.
	Discarded int
	Uncreated []string

	reconfigured bool // a discarded entry has changed the voters
}

// Salvage makes the Raft state of a stopped node safe after its log store has lost synced writes. The only voter skips the object IDs, epochs and
// ticks that it may have assigned. Any other node abstains until a leader has restored its log; see amnesia.go. It may be repeated.
// highest is the highest object ID that occurs in the partitions' logs.
func Salvage(store *storage.Store, highest ids.StreamID, log *slog.Logger) (*Salvaged, error) {
	f, out := newFolder(store), &Salvaged{}
	if err := f.cutAtGap(out); err != nil {
		return nil, err
	}
	self, err := f.inspect(log)
	if err != nil {
		return nil, fault.Wrap(fault.Corrupted, err, "the node's identity or the start of its Raft log is lost")
	}
	st, err := StoredState(store)
	if err != nil {
		return nil, err
	}
	out.NextObject = ids.StreamID(st.NextObjectId)
	term, err := f.stores.stable.GetUint64([]byte(raftTermKey))
	if err == nil && term < self.LastTerm {
		err = f.stores.stable.SetUint64([]byte(raftTermKey), self.LastTerm)
	}
	if err != nil {
		return nil, err
	}
	votes := slices.Contains(self.Voters, self.Node)
	if out.Alone = votes && len(self.Voters) == 1; out.Alone {
		peers, err := loadPeers(f.meta)
		if err != nil {
			return nil, err
		}
		if out.reconfigured || len(peers) > 0 && len(st.Members) == 1 {
			return nil, fault.New(fault.Corrupted, "the Raft entries that have added the other nodes are lost")
		}
		if _, err := ForceMajority(store, log); err != nil {
			return nil, err
		}
		return out, f.skipObjects(uint64(max(out.NextObject, highest+1)))
	}
	out.Redundant = (!votes || len(self.Voters) > 2) && !slices.ContainsFunc(st.Partitions, func(p *internalv1.PartitionConfig) bool {
		return slices.Equal(p.InSync, []string{string(self.ID)})
	})
	return out, f.meta.set(map[string][]byte{amnesiaKey: {1}})
}

// StoredState returns the state that the whole Raft log of a stopped node gives.
func StoredState(store *storage.Store) (*internalv1.ClusterState, error) {
	st, _, _, err := newFolder(store).replay()
	return st, err
}

// skipObjects raises the next object ID in the snapshot above all that are known to have been assigned. ForceMajority skips only a fixed number.
func (f *folder) skipObjects(next uint64) error {
	applied, err := loadHistory(f.meta)
	if err != nil {
		return err
	}
	snap, err := (&snapshotStore{f.meta}).load()
	if err != nil {
		return err
	}
	// Concatenated messages are decoded as one, in which the last value of a field counts.
	if snap.State, err = (proto.MarshalOptions{}).MarshalAppend(snap.State, &internalv1.ClusterState{NextObjectId: max(next, applied.GetNextObject())}); err != nil {
		return err
	}
	b, err := proto.Marshal(snap)
	if err != nil {
		return err
	}
	return f.meta.set(map[string][]byte{snapshotKey: b})
}

// cutAtGap removes the Raft entries that follow a missing one. Object IDs are consecutive, so applying them could give an object the ID, and
// with it the records, of another.
func (f *folder) cutAtGap(out *Salvaged) error {
	snap, err := (&snapshotStore{f.meta}).load()
	if err != nil {
		return err
	}
	last, err := f.stores.logs.LastIndex()
	if err != nil {
		return err
	}
	next, term := snap.GetIndex()+1, snap.GetTerm()
	for ; next <= last; next++ {
		var l raft.Log
		err := f.stores.logs.GetLog(next, &l)
		if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
			return err
		}
		// A leader begins its term with an empty entry. Any other change of the term means that the replacement of an entry was lost.
		if err != nil || l.Term < term || l.Term > term && l.Type != raft.LogNoop && next > 1 {
			break
		}
		term = l.Term
	}
	for i := last; i >= next && last-i < maxDescribedEntries; i-- {
		var l raft.Log
		if f.stores.logs.GetLog(i, &l) != nil {
			continue
		}
		if l.Type != raft.LogCommand {
			out.reconfigured = out.reconfigured || l.Type == raft.LogConfiguration
			continue
		}
		cmd, _ := catalog.DecodeCommand(l.Data) // a command that cannot be decoded is only counted
		if cmd.GetReserveTicks() == nil {
			out.Discarded++
		}
		stream := cmp.Or(cmd.GetCreateStream().GetDef(), cmd.GetCreateTable().GetLog())
		if name := cmp.Or(stream.GetStream().GetName(), cmd.GetCreateView().GetDef().GetName()); name != "" {
			out.Uncreated = append(out.Uncreated, name)
		}
	}
	slices.Reverse(out.Uncreated)
	return f.stores.logs.DeleteRange(next, last)
}

// maxDescribedEntries bounds the search for discarded entries, because ForceMajority leaves a gap of billions of indexes.
const maxDescribedEntries = 1 << 16
