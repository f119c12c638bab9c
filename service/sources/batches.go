package sources

import (
	"bytes"
	"sync"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/internal/sourcerow"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/ring"
)

// batchBytes is the size at which a batch is closed, before compression.
const batchBytes = 512 << 10

var builders = sync.Pool{New: func() any { return new(recordbatch.Builder) }}

// batches distributes the records of a stream over its partitions.
type batches struct {
	stream     *streamv1.Stream
	partitions int
	layout     *sourcerow.Layout // of the binary rows; nil if there are none. It changes only while no batch is open.
	keyless    int               // the partition of records without a key, until its batch is closed
	open       map[int]*recordbatch.Builder
	closed     map[int][]commits.Batch
}

func newBatches(stream *streamv1.Stream, partitions int) *batches {
	return &batches{stream: stream, partitions: partitions, open: map[int]*recordbatch.Builder{}, closed: map[int][]commits.Batch{}}
}

// add appends a record and returns its encoded size. If jsonBytes is not 0, the value is a binary row, which counts as so many bytes.
func (b *batches) add(r *recordbatch.Record, jsonBytes int) (int, error) {
	p := b.keyless
	if r.Key != nil {
		p = int(ring.Partition(r.Key, b.partitions))
	}
	builder := b.open[p]
	if builder == nil {
		builder = builders.Get().(*recordbatch.Builder)
		if b.layout != nil {
			builder.ResetRows(b.layout)
		} else {
			builder.Reset(recordbatch.Plain(recordbatch.Snappy))
		}
		b.open[p] = builder
	}
	before := builder.Bytes()
	r.OffsetDelta = int32(builder.Count())
	if jsonBytes > 0 {
		builder.AddRow(r, jsonBytes)
	} else {
		builder.Add(r)
	}
	size := builder.Bytes() - before
	if builder.Bytes() < batchBytes {
		return size, nil
	}
	return size, b.close(p)
}

func (b *batches) close(p int) error {
	builder := b.open[p]
	defer builders.Put(builder)
	if delete(b.open, p); p == b.keyless {
		b.keyless = (b.keyless + 1) % b.partitions
	}
	body, err := builder.Body()
	if err != nil {
		return err
	}
	b.closed[p] = append(b.closed[p], commits.Batch{Kafka: true, Batch: &millracev1.Batch{
		Partition: uint32(p), Count: uint32(builder.Count()), UncompressedBytes: uint32(builder.Bytes()), Schema: &b.stream.Schema,
		Payload: bytes.Clone(body), Crc32C: recordbatch.Checksum(body), Width: uint32(b.partitions),
	}})
	return nil
}

// writes removes all records and returns them as writes.
func (b *batches) writes(c *catalogcache.Snapshot) ([]commits.Write, error) {
	for p := range b.open {
		if err := b.close(p); err != nil {
			return nil, err
		}
	}
	var writes []commits.Write
	for p, closed := range b.closed {
		at, log, ok := c.Place(b.stream, p)
		if !ok {
			return nil, fault.New(fault.Unavailable, "partition %d of %q is not known on this node", p, b.stream.Name)
		}
		writes = append(writes, commits.Write{Partition: at, Log: log, Batches: closed})
	}
	clear(b.closed)
	return writes, nil
}
