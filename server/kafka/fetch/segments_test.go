package fetch

import (
	"testing"

	"github.com/millrace/millrace/partition/logformat"
)

// BenchmarkSegments copies a megabyte of batches, as they come from the disk, into an answer.
func BenchmarkSegments(b *testing.B) {
	body, batch := make([]byte, 128<<10-100), &logformat.Batch{}
	b.SetBytes(8 * int64(len(body)))
	b.ReportAllocs()
	for b.Loop() {
		var s segments
		for range 8 {
			s.batch(batch, body, 0, false)
		}
		s.free()
	}
}
