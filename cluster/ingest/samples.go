package ingest

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/sample"
)

// sampleBatchBytes is the size at which a batch of samples ends, before compression.
const sampleBatchBytes = 1 << 20

var sampleBuilders = sync.Pool{New: func() any { return new(formats.BatchBuilder) }}

// AppendSamples appends to a metrics stream without a key, and returns the highest tick of what it has appended, also after an error. The
// caller has checked the privileges and the sizes of the records, and accounts for their memory.
func (ap *Appender) AppendSamples(ctx context.Context, stream string, samples *sample.Batch, seen ids.Tick) (tick ids.Tick, err error) {
	received := time.Now()
	def, err := ap.Applied.Stream(ctx, stream)
	if err == nil {
		err = ap.checkWritable(ctx, def, false)
	}
	if err != nil {
		return 0, err
	}
	batches, err := sampleBatches(samples, ap.width(def))
	if err != nil {
		return 0, err
	}
	err = retry.Do(ctx, retry.Promptly, func(int) (again bool, err error) {
		batches, err = ap.sendAll(ctx, def, batches, seen, &tick)
		return len(batches) > 0, err
	})
	if err == nil {
		ap.Metrics.Appended(received)
	}
	return tick, err
}

// sendAll appends batches concurrently, and raises a tick to theirs. If those that failed are certainly in no log, it returns them.
func (ap *Appender) sendAll(ctx context.Context, def *streamv1.Stream, batches []*millracev1.Batch, seen ids.Tick, tick *ids.Tick) (refused []*millracev1.Batch, err error) {
	ticks, errs, answered := make([]ids.Tick, len(batches)), make([]error, len(batches)), make(chan struct{}, len(batches))
	for i, b := range batches {
		ap.router.append(ctx, appendJob{stream: def, batch: b, seenTick: seen, done: func(a *millracev1.Appended, err error) {
			ticks[i], errs[i] = ids.Tick(a.GetTick()), err
			answered <- struct{}{}
		}})
	}
	for range batches {
		select {
		case <-answered:
		case <-ctx.Done():
			return nil, fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "the outcome of the append to %q is unknown", def.Name)
		}
	}
	*tick = slices.Max(append(ticks, *tick))
	for i, failure := range errs {
		if notAppended(failure) {
			refused, err = append(refused, batches[i]), failure
		} else if failure != nil {
			return nil, failure
		}
	}
	return refused, err
}

// sampleBatches divides records among partitions. It compresses whatever the load, because the batches stay on disk until their series are sealed.
func sampleBatches(samples *sample.Batch, width int) (batches []*millracev1.Batch, err error) {
	// Each partition's records are a linked list. Its links are the numbers of records plus 1.
	first, next := make([]int32, width), make([]int32, samples.Len())
	for i := len(next) - 1; i >= 0; i-- {
		_, hash := samples.Record(i)
		p := uint32(hash) % uint32(width)
		first[p], next[i] = int32(i+1), first[p]
	}
	records, buf := sampleBuilders.Get().(*formats.BatchBuilder), rawBuffers.Get().(*[]byte)
	defer sampleBuilders.Put(records)
	defer rawBuffers.Put(buf)
	for p, i := range first {
		for i != 0 {
			for records.Reset(); i != 0 && records.Bytes() < sampleBatchBytes; i = next[i-1] {
				value, _ := samples.Record(int(i - 1))
				records.Add(nil, false, value)
			}
			if *buf, err = formats.Compress((*buf)[:0], records.Payload(), millracev1.Compression_COMPRESSION_S2); err != nil {
				return nil, err
			}
			batches = append(batches, &millracev1.Batch{
				Partition: uint32(p), Count: uint32(records.Count()), UncompressedBytes: uint32(records.Bytes()),
				Compression: millracev1.Compression_COMPRESSION_S2, Payload: bytes.Clone(*buf), Crc32C: formats.Checksum(*buf),
			})
		}
	}
	return batches, nil
}
