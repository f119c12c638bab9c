package ingest

import (
	"runtime"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/buffer"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
)

// processors is read at the start, because the node has fewer at rest and spare ones under load.
var processors = runtime.GOMAXPROCS(0)

const (
	// minCompressBytes is the smallest batch that is worth compressing.
	minCompressBytes = 4 << 10
	// sampleBytes is the size of the sample that predicts whether a batch compresses well.
	sampleBytes = 4 << 10
	// diskBehind is the backlog of appends, in bytes, above which the disks and not the CPU are taken to be the bottleneck.
	diskBehind = 16 << 20
	// compressShare is the fraction of CPU time that compression may use otherwise. Unused time accumulates for up to compressBurst.
	compressShare = 0.05
	// replicatedShare replaces compressShare for replicated partitions, whose other replicas save about as much CPU time.
	replicatedShare = 0.3
	compressBurst   = time.Second
)

// compressor limits the CPU time for compressing batches that arrive uncompressed. Compression saves disk space and network traffic on every
// replica, but costs about as much CPU time as receiving and writing a batch. Under low load every batch that compresses well is compressed,
// and under high load only some. The limit does not apply while the disks are the bottleneck.
type compressor struct {
	mu   sync.Mutex
	left time.Duration // of the CPU budget
	at   time.Time     // when left was updated
}

// may reports whether the CPU budget allows compressing a batch.
func (s *compressor) may(now time.Time, replicas int) bool {
	share := compressShare
	if replicas > 1 {
		share = replicatedShare
	}
	share *= float64(processors)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.left = min(s.left+time.Duration(share*float64(now.Sub(s.at))), time.Duration(share*float64(compressBurst)))
	s.at = now
	return s.left > 0
}

func (s *compressor) spend(d time.Duration) {
	s.mu.Lock()
	s.left -= d
	s.mu.Unlock()
}

// compress compresses a batch if the CPU budget allows it. pending is the number of appended bytes that are not yet on disk.
func (s *compressor) compress(b *millracev1.Batch, pool *buffer.Pool, replicas int, pending int64) {
	if pending > diskBehind {
		Compress(b, pool, replicas, pending)
		return
	}
	if began := time.Now(); s.may(began, replicas) {
		Compress(b, pool, replicas, pending)
		s.spend(time.Since(began))
	}
}

// Compress compresses a batch in place if that halves its size. A smaller gain suffices if there are several replicas, or if pending, the
// bytes not yet on disk, shows that the disks are the bottleneck. A pool that is not nil receives the replaced payload, and supplies the new one.
func Compress(b *millracev1.Batch, pool *buffer.Pool, replicas int, pending int64) {
	if b.Compression != millracev1.Compression_COMPRESSION_NONE || len(b.Payload) < minCompressBytes {
		return
	}
	most := sampleBytes / 2
	if replicas > 1 || pending > diskBehind {
		most = sampleBytes - sampleBytes/8
	}
	buf := rawBuffers.Get().(*[]byte)
	defer rawBuffers.Put(buf)
	at := (len(b.Payload) - sampleBytes) / 2
	if !compressed(buf, b.Payload[at:at+sampleBytes], most) || !compressed(buf, b.Payload, len(b.Payload)-len(b.Payload)/8) {
		return // leave the batch uncompressed
	}
	pool.Free(b.Payload)
	b.Payload = pool.Join([][]byte{*buf})
	b.Compression, b.Crc32C = millracev1.Compression_COMPRESSION_S2, formats.Checksum(b.Payload)
}

// compressed compresses src into buf and reports whether the result has at most most bytes.
func compressed(buf *[]byte, src []byte, most int) bool {
	out, err := formats.Compress((*buf)[:0], src, millracev1.Compression_COMPRESSION_S2)
	*buf = out
	return err == nil && len(out) <= most
}

// replicas returns the number of replicas of a stream's partition.
func (ap *Appender) replicas(def *streamv1.Stream, partition int) int {
	c := ap.Applied.Snapshot()
	if at, _, ok := c.Place(def, partition); ok && int(at) < len(c.State.Partitions) {
		return max(len(c.State.Partitions[at].Replicas), 1)
	}
	return 1
}
