package metricsimport

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/common/model"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/autoschema"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/ring"
)

// writer appends rounds to a stream exactly once.
type writer struct {
	client *client.Client
	name   string
	notice func(format string, args ...any)
	state  *state

	stream client.StreamInfo
	key    func([]byte) ([]byte, bool) // nil if the stream has no key
	lines  map[uint32]*line            // by partition
}

// line is the producer of this run in a partition, and the sequence number of its last batch.
type line struct{ producer, sequence uint64 }

// open creates the stream if necessary, and reports how its options affect old samples.
func (w *writer) open(ctx context.Context) error {
	err := w.describe(ctx)
	if fault.KindOf(err) == fault.NotFound {
		var rows *client.Rows
		if rows, err = w.client.Query(ctx, autoschema.CreateMetrics(w.name)); err == nil {
			err = cmp.Or(rows.Close(), w.describe(ctx))
		}
	}
	if err != nil {
		return err
	}
	def := w.stream.Stream
	if def.RetentionUs > 0 {
		w.notice("stream %q has a retention of %v, which counts from the import: the samples are kept for that long from now, whatever their age",
			w.name, model.Duration(time.Duration(def.RetentionUs)*time.Microsecond))
	}
	if def.WatermarkColumn != "" {
		w.notice("PromQL and SQL queries see every imported sample, but materialized views with time windows over %q skip those that are late", w.name)
	}
	return nil
}

func (w *writer) describe(ctx context.Context) (err error) {
	if w.stream, err = w.client.Stream(ctx, w.name); err != nil {
		return err
	}
	switch def := streamv1.FromPublic(w.stream.Stream); {
	case !sample.IsStream(def):
		return fmt.Errorf("%q is not a metrics stream; use --stream with a new name, and the import creates one", w.name)
	case def.RetentionBytes > 0:
		return fmt.Errorf("stream %q has the option retention_bytes, so the import could displace its recent samples and a part of the history; "+
			"set the option to 0 with ALTER STREAM, or use --stream with another name", w.name)
	case formats.HasKey(def):
		w.key, err = formats.NewKeyExtractor(def)
	}
	return err
}

// write saves a round with its position, and then appends it.
func (w *writer) write(ctx context.Context, r *round) error {
	batches, err := w.place(r.records.Len(), r.records.Record)
	if err != nil {
		return err
	}
	w.state.Position, w.state.Pending = r.position, batches
	return w.flush(ctx)
}

// place returns a numbered batch for each partition that gets records. The hash of a record chooses its partition unless the stream has a key.
func (w *writer) place(count int, record func(int) (value []byte, hash uint64)) (batches []*millracev1.Batch, err error) {
	width := w.stream.Partitions
	parts := make([]formats.BatchBuilder, width)
	for i := range count {
		value, hash := record(i)
		if limit := w.stream.MaxRecordBytes; limit > 0 && len(value) > limit {
			return nil, fmt.Errorf("a sample needs %d bytes, which exceeds the cluster's --max-record; raise that limit: %.200s", len(value), value)
		}
		partition := int(hash % uint64(width))
		if w.key != nil {
			if key, keyed := w.key(value); keyed {
				partition = int(ring.Partition(key, width))
			}
		}
		parts[partition].Add(nil, false, value)
	}
	for i := range parts {
		part, partition := &parts[i], uint32(i)
		if part.Count() == 0 {
			continue
		}
		payload, err := formats.Compress(nil, part.Payload(), millracev1.Compression_COMPRESSION_ZSTD)
		if err != nil {
			return nil, err
		}
		l := cmp.Or(w.lines[partition], &line{producer: rand.Uint64()>>1 + 1})
		w.lines[partition], l.sequence = l, l.sequence+1
		batches = append(batches, &millracev1.Batch{
			Partition: partition, ProducerId: l.producer, Sequence: l.sequence, Width: uint32(width), PlacedBy: w.stream.Stream.Schema + 1, Count: uint32(part.Count()),
			Compression: millracev1.Compression_COMPRESSION_ZSTD, UncompressedBytes: uint32(len(part.Payload())), Crc32C: formats.Checksum(payload), Payload: payload,
		})
	}
	return batches, nil
}

// flush appends the pending batches. Each is saved before it is sent, so that it has the same producer and number after a crash.
func (w *writer) flush(ctx context.Context) error {
	return retry.Do(ctx, retryDelay, func(attempt int) (again bool, err error) {
		if len(w.state.Pending) == 0 {
			return false, nil
		}
		if err := w.state.save(); err != nil {
			return false, err
		}
		err = w.sendPending(ctx)
		again = client.Retryable(err) || fault.KindOf(err) == fault.Deadline || mustPlaceAgain(err)
		return again && attempt < maxAttempts, err
	})
}

// mustPlaceAgain reports whether a batch can be appended only with another producer or partition.
func mustPlaceAgain(err error) bool {
	return client.Reason(err) == client.ReasonStaleWidth || client.Reason(err) == "UNKNOWN_PRODUCER"
}

// sendPending sends each pending batch once, and keeps those that are not acknowledged.
func (w *writer) sendPending(ctx context.Context) error {
	sent, errs := w.state.Pending, make([]error, len(w.state.Pending))
	var sending sync.WaitGroup
	for i, b := range sent {
		sending.Go(func() { _, errs[i] = w.client.AppendBatch(ctx, w.name, b) })
	}
	sending.Wait()
	var kept, refused []*millracev1.Batch
	for i, b := range sent {
		if client.Reason(errs[i]) == "UNKNOWN_PRODUCER" {
			w.notice("the cluster has forgotten the last batch of the import, so SQL may see up to %d rows twice; PromQL counts them once", b.Count)
		}
		if mustPlaceAgain(errs[i]) {
			refused = append(refused, b)
		} else if errs[i] != nil {
			kept = append(kept, b)
		}
	}
	placed, err := w.placeAgain(ctx, refused)
	if err != nil {
		return err
	}
	w.state.Pending = slices.Concat(kept, placed)
	return cmp.Or(errs...)
}

// placeAgain returns new batches with the records of refused ones.
func (w *writer) placeAgain(ctx context.Context, refused []*millracev1.Batch) ([]*millracev1.Batch, error) {
	if len(refused) == 0 {
		return nil, nil
	}
	if err := w.describe(ctx); err != nil {
		return nil, err
	}
	var records [][]byte
	for _, b := range refused {
		raw, err := formats.Decompress(nil, b.Payload, b.Compression, int(b.UncompressedBytes))
		it := formats.NewIter(raw)
		for it.Next() {
			records = append(records, it.Value())
		}
		if err := cmp.Or(err, it.Err()); err != nil {
			return nil, err
		}
	}
	clear(w.lines) // a refused batch leaves a gap in its sequence, and batches that are sent concurrently must not share a producer
	return w.place(len(records), func(i int) ([]byte, uint64) { return records[i], 0 })
}
