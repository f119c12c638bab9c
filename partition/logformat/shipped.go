package logformat

import (
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

const (
	// filePartBytes is the size of the messages in which a column file is sent.
	filePartBytes = 1 << 20
	// MaxShippedBytes bounds a column file that is sent. The receiver has all of it in memory. It is the size of a full series.Head, which
	// exceeds that of its file.
	MaxShippedBytes = 256 << 20
)

// ShippedFile is a whole column file on its way to another replica or to a backup.
type ShippedFile struct {
	Stream   ids.StreamID
	End      ids.Offset
	Replaced int64 // see PutColumnFile
	Content  []byte
	Checksum uint32 // of Content, CRC-32C
}

// ReadShippedFile returns the first column file of a stream that ends above an offset, after verify has accepted its content. It returns nil if
// there is none, or if it exceeds MaxShippedBytes.
func ReadShippedFile(r storage.Reader, p ids.PartitionID, stream ids.StreamID, after ids.Offset, verify func([]byte) error) (f *ShippedFile, err error) {
	end, err := nextColumnFile(r, p, stream, after, func(it *storage.Iter) error {
		stored, size, err := it.Section(fileHeadLen)
		if err != nil || size > MaxShippedBytes {
			return err
		}
		content := make([]byte, size)
		if _, err := io.ReadFull(io.NewSectionReader(stored, 0, size), content); err != nil {
			return err
		}
		f = &ShippedFile{Stream: stream, Replaced: replacedBytes(it), Content: content, Checksum: crc32.Checksum(content, castagnoli)}
		return verify(content)
	})
	if f == nil || err != nil {
		return nil, err
	}
	f.End = end
	return f, nil
}

// Put returns the mutation that stores the file.
func (f *ShippedFile) Put(p ids.PartitionID) Mutation {
	return PutColumnFile(p, f.Stream, f.End, f.Content, f.Replaced)
}

// Send calls send with the parts of the file, in order.
func (f *ShippedFile) Send(send func(*internalv1.ColumnFilePart) error) error {
	for at := 0; at < len(f.Content); at += filePartBytes {
		err := send(&internalv1.ColumnFilePart{
			Stream: uint64(f.Stream), End: uint64(f.End), Replaced: f.Replaced, Size: uint64(len(f.Content)), Checksum: f.Checksum,
			At: uint64(at), Data: f.Content[at:min(at+filePartBytes, len(f.Content))],
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// FileAssembler joins the parts of one file after another. The zero value is ready.
type FileAssembler struct{ content []byte }

// Add takes the next part, and returns the file if that was its last one. Errors: Corrupted.
func (a *FileAssembler) Add(part *internalv1.ColumnFilePart) (*ShippedFile, error) {
	if part.At == 0 {
		a.content = nil
	}
	if part.Size > MaxShippedBytes || part.At != uint64(len(a.content)) || part.At+uint64(len(part.Data)) > part.Size {
		return nil, fault.New(fault.Corrupted, "unexpected part at byte %d of a column file of %d bytes", part.At, part.Size)
	}
	if a.content = append(a.content, part.Data...); uint64(len(a.content)) < part.Size {
		return nil, nil
	}
	f := &ShippedFile{Stream: ids.StreamID(part.Stream), End: ids.Offset(part.End), Replaced: part.Replaced, Content: a.content, Checksum: part.Checksum}
	if a.content = nil; crc32.Checksum(f.Content, castagnoli) != f.Checksum {
		return nil, fault.New(fault.Corrupted, "the column file that ends at offset %d of stream %d fails its checksum", f.End, f.Stream)
	}
	return f, nil
}

// EarlyFileKey marks a stream's last column file as received ahead of its batches. The value is the file's end.
func EarlyFileKey(p ids.PartitionID, s ids.StreamID) []byte {
	return storage.ReplicaKey(p, string(binary.BigEndian.AppendUint64([]byte(keyEarlyFile), uint64(s))))
}

// ParseEarlyFileKey is the inverse of EarlyFileKey.
func ParseEarlyFileKey(key []byte) (ids.StreamID, bool) {
	s, ok := ParseLSNKey(key, keyEarlyFile)
	return ids.StreamID(s), ok
}
