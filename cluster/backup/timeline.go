package backup

import (
	"crypto/sha256"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Timeline identifies the history that a backup belongs to. Only backups of one timeline share files, because a log file omits the records that
// had been removed when it was written, and another timeline may still have them.
//
// It is the cluster's ID, with a suffix after a restore, an erasure or a forced recovery. The ID alone is not enough: restoring one backup twice on the same
// machines gives the same ID, and a forced recovery may promote a replica that has missed a TRUNCATE.
func Timeline(m *internalv1.BackupManifest) (string, error) {
	st := &internalv1.ClusterState{}
	if err := proto.Unmarshal(m.Catalog, st); err != nil {
		return "", fault.Wrap(fault.Corrupted, err, "the cluster's catalog")
	}
	var forks []byte
	if n := len(st.LostTicks); n > 0 { // the range ends at a time that the restored cluster has taken from its clock
		forks = fmt.Append(forks, st.LostTicks[n-1].Through)
	}
	for i, p := range st.Partitions {
		if p.ForcedEpoch != 0 {
			forks = fmt.Appendf(forks, " %d:%d", i, p.ForcedEpoch)
		}
	}
	if st.ErasedIndex != 0 { // earlier files have the erased records
		forks = fmt.Appendf(forks, " erased:%d", st.ErasedIndex)
	}
	if len(forks) == 0 {
		return m.ClusterId, nil
	}
	sum := sha256.Sum256(forks)
	return fmt.Sprintf("%sT%x", m.ClusterId, sum[:8]), nil
}
