package ingest

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
)

func TestCompress(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	var log, words, noise []byte
	for i := range 2000 {
		log = fmt.Appendf(log, `{"at":%d,"level":"info","service":"checkout","path":"/api/v1/orders","status":200}`, i)
		words = fmt.Appendf(words, "%06x ", rnd.IntN(200)*5003)
		noise = append(noise, byte(rnd.Uint32()), byte(rnd.Uint32()), byte(rnd.Uint32()))
	}
	for _, c := range []struct {
		name     string
		payload  []byte
		replicas int
		pending  int64
		shrinks  bool
	}{
		{"text that repeats itself", log, 1, 0, true},
		{"other text", words, 1, 0, false},
		{"other text, for several replicas", words, 2, 0, true},
		{"other text, and the disks are behind", words, 1, diskBehind + 1, true},
		{"noise, for several replicas, and the disks are behind", noise, 2, diskBehind + 1, false},
		{"little", log[:minCompressBytes-1], 2, diskBehind + 1, false},
	} {
		b := &millracev1.Batch{Payload: c.payload, UncompressedBytes: uint32(len(c.payload)), Crc32C: formats.Checksum(c.payload)}
		Compress(b, nil, c.replicas, c.pending)
		if got := b.Compression != millracev1.Compression_COMPRESSION_NONE; got != c.shrinks {
			t.Errorf("%s: compressed %v, from %d to %d bytes", c.name, got, len(c.payload), len(b.Payload))
		}
		raw, err := formats.Decompress(nil, b.Payload, b.Compression, int(b.UncompressedBytes))
		if err != nil || !bytes.Equal(raw, c.payload) || formats.Checksum(b.Payload) != b.Crc32C {
			t.Errorf("%s: not what it was; %v", c.name, err)
		}
	}
}

// Batches are compressed until the CPU budget is spent, and again once it has recovered.
func TestCompressShare(t *testing.T) {
	payload := bytes.Repeat([]byte("0123456789abcdef"), minCompressBytes)
	var s compressor
	shrinks := func(pending int64) bool {
		b := &millracev1.Batch{Payload: payload, UncompressedBytes: uint32(len(payload)), Crc32C: formats.Checksum(payload)}
		s.compress(b, nil, 1, pending)
		return b.Compression != millracev1.Compression_COMPRESSION_NONE
	}
	if !shrinks(0) {
		t.Error("the first batch isn't compressed")
	}
	s.spend(time.Hour)
	if shrinks(0) {
		t.Error("a batch is compressed though there is no time for it")
	}
	if !shrinks(diskBehind + 1) {
		t.Error("a batch isn't compressed though the disks are behind")
	}
	s.at = s.at.Add(-1000 * time.Hour)
	if !shrinks(0) {
		t.Error("a batch isn't compressed though there is time again")
	}
	for replicas, want := range map[int]bool{1: false, 3: true} {
		owes := compressor{at: s.at, left: -time.Duration(runtime.GOMAXPROCS(0)) * time.Second / 10}
		if got := owes.may(s.at.Add(time.Second), replicas); got != want {
			t.Errorf("with %d replicas there is time again after a second: %v", replicas, got)
		}
	}
}
