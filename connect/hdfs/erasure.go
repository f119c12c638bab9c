package hdfs

import (
	"cmp"
	"errors"
	"os"
	"path"

	"github.com/colinmarc/hdfs/v2"

	"github.com/millrace/millrace/internal/fault"
)

// builtInCell is the cell size of Hadoop's own erasure coding policies, for which the NameNode sends only the ID.
const builtInCell = 1 << 20

// cellSize returns 0 unless a file or directory is erasure-coded. The library treats such a file as replicated: it reads only the first cell correctly,
// and writes no parity.
func cellSize(f os.FileInfo) int64 {
	status, _ := f.Sys().(*hdfs.FileStatus)
	if policy := status.GetEcPolicy(); policy.GetId() != 0 { // 0 is the policy "replication"
		return int64(cmp.Or(policy.GetCellSize(), builtInCell))
	}
	return 0
}

func erasureCoded(name string) error {
	return fault.New(fault.Unsupported, "%s uses erasure coding, which is not supported; use a directory with replication (hdfs ec -setPolicy -replicate -path DIRECTORY), "+
		"and copy existing files there", name)
}

// checkReplicated fails if a path, or its nearest existing parent, is erasure-coded.
func (s *store) checkReplicated(name string) error {
	f, err := s.client.Stat(name)
	switch {
	case errors.Is(err, os.ErrNotExist) && name != "/":
		return s.checkReplicated(path.Dir(name))
	case err == nil && cellSize(f) > 0:
		return erasureCoded(name)
	}
	return explain(err, name)
}
