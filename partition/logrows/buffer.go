package logrows

import (
	"github.com/millrace/millrace/partition/logformat"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
)

// Buffer is the memory into which one batch after another is decompressed. The zero value is ready for use.
type Buffer struct {
	// MaxBytes, if not 0, is the size of the largest batch whose memory is kept for reuse.
	MaxBytes int

	buf []byte
}

// Raw returns a batch's decompressed records, which are valid until the next call. Errors: as logformat.Batch.Raw.
func (r *Buffer) Raw(b *logformat.Batch) ([]byte, error) {
	raw, err := r.Decompressed(b)
	if err != nil || b.Kafka {
		return raw, err
	}
	return formats.RestoreJSON(raw)
}

// Decompressed is Raw for a formats.Decoder; see logformat.Batch.Decompressed.
func (r *Buffer) Decompressed(b *logformat.Batch) ([]byte, error) {
	raw, err := b.Decompressed(r.buf[:0])
	// The records of an uncompressed batch are in the log's own memory, which the next batch must not overwrite.
	if err == nil && b.Compression != millracev1.Compression_COMPRESSION_NONE && (r.MaxBytes == 0 || len(raw) <= r.MaxBytes) {
		r.buf = raw
	}
	return raw, err
}

// Bytes returns the size of the memory that the buffer holds.
func (r *Buffer) Bytes() int { return cap(r.buf) }
