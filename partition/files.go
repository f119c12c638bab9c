package partition

import (
	"context"
	"math"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/tiering"
	"github.com/millrace/millrace/storage"
)

// Files stores the data that is derived from this node's logs: column files, which also seal batches, and summaries. The ColumnFiles and
// Summaries that it returns each access one log. It has no lock of its own: a write names the version of the log that it was built from,
// and the replica rejects it if the log has changed.
type Files struct {
	replicas      *replicaTable
	store         *storage.Store
	writes        *writeStatus
	tier          *tiering.Tier
	rebuilt       *rebuiltCache
	cluster       *clusterView
	peers         Peers
	links         *Links
	maxBatchBytes int
}

// RebuiltBytes returns the size of the cached batches that were rebuilt from column files.
func (fs *Files) RebuiltBytes() int64 { return fs.rebuilt.size() }

// NeedsSpace reports whether the log store has used half of the space that it could use, from when on all logs are worth sealing.
func (fs *Files) NeedsSpace() bool {
	m := fs.store.Metrics()
	return fs.store.Tight() || m.DiskFreeBytes != 0 && m.DiskFreeBytes < m.DiskReserveBytes+m.DiskBytes
}

// DiskBytes returns about how much of this node's disk a stream's payloads and column files take in a partition. It includes the log of
// another stream that has its records. Errors: as Host.End.
func (fs *Files) DiskBytes(p ids.PartitionID, stream, log ids.StreamID) (int64, error) {
	end, err := fs.replicas.end(p, log)
	if err != nil || end.Local == end.End {
		return 0, err
	}
	files, replaced, err := logformat.ColumnFileBytes(fs.store, p, log)
	if err == nil && stream != log {
		var own int64
		own, _, err = logformat.ColumnFileBytes(fs.store, p, stream)
		files += own
	}
	return files + max(end.Bytes-replaced, 0), err // retention may have removed batches of the first file
}

// trimColumnFiles deletes the files of dropped streams, and of ranges that are no longer on this node's disk.
func (fs *Files) trimColumnFiles(hd *hosted) error {
	p := hd.r.ID()
	it, err := fs.store.Iter(storage.ColumnFileRange(p))
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok; {
		stream, end, isFile := storage.ParseColumnFileKey(it.Key())
		if !isFile {
			return fault.New(fault.Corrupted, "partition %d: unexpected key %x among the column files", p, it.Key())
		}
		stored, err := fs.firstStored(p, stream)
		if err != nil {
			return err
		}
		hd.Update(func(r *replica.Replica) { r.Files().TrimColumnFiles(stream, end, stored) })
		ok = it.SeekGE(storage.ColumnFileKey(p, stream+1, 0))
	}
	return it.Error()
}

// firstStored returns the offset of a log's first batch in the store, or a higher offset than any if it has none.
func (fs *Files) firstStored(p ids.PartitionID, stream ids.StreamID) (base ids.Offset, err error) {
	it, err := fs.store.Iter(storage.LogRange(p, stream))
	if err != nil {
		return 0, err
	}
	if base = math.MaxInt64; it.First() {
		_, _, base, _ = storage.ParseLogKey(it.Key())
	}
	return base, it.Close()
}

// unsealLog discards all column files of a log, and reports whether it had any.
func (fs *Files) unsealLog(ctx context.Context, hd *hosted, s ids.StreamID) (found bool, err error) {
	l, err := hd.Log(s)
	files := &ColumnFiles{owner: fs, hd: hd, stream: s, log: s, version: l.Version}
	for end := ids.Offset(0); err == nil; found = true {
		if end, err = logformat.LastColumnFile(fs.store, hd.ID(), s, l.Next); end == 0 {
			break
		}
		err = files.Discard(ctx, end)
	}
	return found, err
}
