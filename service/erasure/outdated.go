package erasure

import (
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// rewrittenKey stores the Raft index up to which this data directory has taken part in all erasures, or had no data.
const rewrittenKey = "rewritten_index"

// CheckDirectory returns an error if the data directory is a copy from before an erasure that st has finished. The node must then stop before
// it uses st. Its logs have records that no mask hides any more, and its tables have rows whose deletions the other replicas have erased.
// historyStart is a Raft index from which the cluster is known to have been upgraded.
func (s *Service) CheckDirectory(st *internalv1.ClusterState, historyStart uint64) error {
	if _, self := catalog.FindMember(st, string(s.Self)); self == nil || self.State == internalv1.MemberState_MEMBER_STATE_REMOVED {
		return nil
	}
	rewritten, err := s.rewrittenIndex()
	if err != nil || rewritten > 0 && rewritten >= st.ErasedIndex {
		return err
	}
	// Without the index, the directory is new or has just been upgraded. An erasure after the upgrade would have stored it.
	outdated := rewritten > 0
	if !outdated && st.ErasedIndex > historyStart {
		if outdated, err = s.hasReplicas(); err != nil {
			return err
		}
	}
	// A single node's catalog is as old as its data, so only a salvage can have lost the index.
	if !outdated || !slices.ContainsFunc(st.Members, func(m *internalv1.Member) bool {
		return m.Id != string(s.Self) && m.State != internalv1.MemberState_MEMBER_STATE_REMOVED
	}) {
		return s.noteRewritten(st.Index)
	}
	return fault.New(fault.Conflict, "this node's data directory is a copy from before an ERASE statement, and would bring the erased data back; "+
		"start the node with an empty data directory and --join, and then delete the copy")
}

func (s *Service) hasReplicas() (bool, error) {
	it, err := s.LogStore.Iter(storage.ReplicasRange())
	if err != nil {
		return false, err
	}
	return it.First(), it.Close()
}

// rewrittenIndex returns 0 if the index is not stored yet.
func (s *Service) rewrittenIndex() (uint64, error) {
	if index := s.rewritten.Load(); index > 0 {
		return index, nil
	}
	value, closer, err := s.LogStore.Get(storage.MetaKey(rewrittenKey))
	if fault.KindOf(err) == fault.NotFound {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	index, _ := binary.Uvarint(value)
	s.rewritten.Store(index)
	return index, closer.Close()
}

func (s *Service) noteRewritten(index uint64) error {
	if index <= s.rewritten.Load() {
		return nil
	}
	b := s.LogStore.NewBatch()
	defer b.Close()
	b.Set(storage.MetaKey(rewrittenKey), binary.AppendUvarint(nil, index))
	err := s.LogStore.Commit(b, true)
	if err == nil {
		s.rewritten.Store(index)
	}
	return err
}
