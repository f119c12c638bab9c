package backups

import (
	"bytes"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/tiering"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// listSegments passes the description of each segment that a partition names to add.
func (b *heldBackup) listSegments(p ids.PartitionID, add func(record []byte) error) error {
	return b.logs.Segments(p, func(f tiering.SegmentFile) error {
		raw, err := proto.Marshal(&internalv1.BackupFile{Name: f.Name, Size: f.Size, Sha256: f.SHA256})
		if err != nil {
			return fault.Wrap(fault.Internal, err, "encode the description of a segment")
		}
		return add(raw)
	})
}

// responseWriter sends each write as one response.
type responseWriter func(*internalv1.ArchiveReadResponse) error

func (send responseWriter) Write(p []byte) (int, error) {
	return len(p), send(&internalv1.ArchiveReadResponse{Data: bytes.Clone(p)})
}
