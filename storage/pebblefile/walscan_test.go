package pebblefile

import (
	"bytes"
	"crypto/subtle"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// openWAL returns a store with some batches in a WAL that has long headers and is still open.
func openWAL(t *testing.T, count, size int) (s *store, name string, batches [][]byte) {
	s = newStore(t)
	s.flush(0, 1, 10)
	batches = s.commit(0, count, size)
	return s, s.newest(IsWAL), batches
}

func TestEveryBitOfAWALIsCorrected(t *testing.T) {
	s, name, want := openWAL(t, 3, 10)
	b := append(s.read(name), make([]byte, 50)...) // a store fills its WALs with zeros ahead of the writes
	for bit := range 8 * len(b) {
		b[bit/8] ^= 1 << (bit % 8)
		got, err := ReadWAL(vfs.NewMemFile(b), name, 0, false)
		if s.check(err); !slices.EqualFunc(got.Records, want, bytes.Equal) {
			t.Fatalf("bit %d: %x", bit, got.Records)
		}
		b[bit/8] ^= 1 << (bit % 8)
	}
}

// TestWrongCorrectionIsAHole damages a chunk so that its CRC points to one wrong bit.
func TestWrongCorrectionIsAHole(t *testing.T) {
	s, name, _ := openWAL(t, 1, 100)
	b := s.read(name)
	subtle.XORBytes(b[80:], b[80:], binary.LittleEndian.AppendUint64(nil, crc32.Castagnoli<<1|1))
	if _, ok := parseChunk(b, uint32(Number(name))); !ok {
		t.Fatal("the polynomial has changed the CRC")
	}
	b[100] ^= 1
	got, err := ReadWAL(vfs.NewMemFile(b), name, 0, false)
	if s.check(err); len(got.Records) > 0 || len(got.Holes) != 1 {
		t.Errorf("got %d records and holes at %v", len(got.Records), got.Holes)
	}
}

// The fsync for the first record has included the first chunk of the second, whose rest was never written.
func TestSyncedBeginningOfARecordIsNoHole(t *testing.T) {
	s, name, want := openWAL(t, 2, walBlock*2/3)
	for _, zeros := range []int{0, 1000} {
		b := append(s.read(name)[:walBlock], make([]byte, zeros)...)
		for durable, holes := range map[int64]int{walBlock: 0, walBlock + 100: 1} {
			got, err := ReadWAL(vfs.NewMemFile(b), name, durable, false)
			if s.check(err); len(got.Holes) != holes || !slices.EqualFunc(got.Records, want[:1], bytes.Equal) {
				t.Errorf("with %d durable bytes: %d records, and holes at %v", durable, len(got.Records), got.Holes)
			}
		}
	}
}
