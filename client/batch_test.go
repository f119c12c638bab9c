package client

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/record/formats"
)

// TestBatchChecksum: a batch has its payload's checksum, however its records came and whether or not they shrink, also when its memory is used again.
func TestBatchChecksum(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	random := make([]byte, 100<<10)
	for i := range random {
		random[i] = byte(rng.Uint32())
	}
	var scratch []byte
	b, memory := new(batch), &recordMemory{most: 2 * defaultBatchBytes}
	for range 50 {
		for _, c := range []Compression{NoCompression, S2} {
			b.records = memory.get()
			for range 1 + rng.IntN(60) {
				value := random[:rng.IntN(2000)]
				if rng.IntN(20) == 0 {
					value = random[:rng.IntN(len(random))]
				}
				b.records.Add(value[:len(value)/10], true, value)
				if c == NoCompression {
					b.sum(sumPiece)
				}
			}
			count := b.records.Count()
			if err := b.prepare(c, memory, &scratch); err != nil {
				t.Fatal(err)
			}
			if want := formats.Checksum(b.payload); b.crc != want {
				t.Fatalf("%d records, %d bytes, compression %s: checksum %x, want %x", count, len(b.payload), c, b.crc, want)
			}
			b.reset(memory)
		}
	}
}
