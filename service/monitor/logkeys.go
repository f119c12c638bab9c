package monitor

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/hotkeys"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/formats"
)

// The append path does not look into batches. To find hot keys, the monitor reads a few of the batches that each interval has added to the logs.

const (
	// minSampled is the fewest records in a stream's busiest partition on this node, in one interval, for which keys are sampled.
	minSampled = 10
	// sampledPartitions bounds the partitions of a stream that are read. The busiest is read at busiestProbes random offsets, the others at one.
	sampledPartitions, busiestProbes = 4, 8
	// probeRecords is how many consecutive records one probe reads.
	probeRecords = 512
	// streamSampleBytes and sampleBytes are the budgets of uncompressed bytes in one interval, for one stream and for all. A batch is read whole.
	streamSampleBytes, sampleBytes = 4 << 20, 16 << 20
	// batchBytes is the least that a batch counts for, which bounds the reads of small batches.
	batchBytes = 4 << 10
)

// appendedRun is the records that one partition's log has received in an interval.
type appendedRun struct {
	log     partition.Log
	index   uint32 // of the partition, within its stream
	records uint64
}

// logSampler samples the keys of the records that are appended on this node.
type logSampler struct {
	logs *partition.Host
	last map[partition.Log]uint64 // the counts at the end of the previous interval
	left int                      // bytes that may still be read in this interval
}

// take returns the distribution of the records that were appended since the last call.
func (s *logSampler) take(c *catalogcache.Snapshot) (out []*internalv1.KeyLoad) {
	now, runs := s.logs.TakenByLog(), map[uint64][]appendedRun{}
	for log, records := range now {
		if d := c.Streams[log.Stream]; d != nil && !d.Internal && records > s.last[log] {
			id := c.Whole(uint64(log.Stream))
			runs[id] = append(runs[id], appendedRun{log, uint32(formats.TopicPartition(d.Stream, log.Partition)), records - s.last[log]})
		}
	}
	s.last = now
	for _, r := range runs {
		slices.SortFunc(r, func(a, b appendedRun) int { return cmp.Compare(b.records, a.records) })
	}
	// If the budget does not suffice for all streams, the balanced ones are left out.
	streams := slices.SortedFunc(maps.Keys(runs), func(a, b uint64) int { return cmp.Compare(imbalance(runs[b]), imbalance(runs[a])) })
	s.left = sampleBytes
	for _, id := range streams[:min(len(streams), maxLoads)] {
		load := s.sampleStream(runs[id])
		load.Object = id
		out = append(out, load)
	}
	return out
}

// imbalance is the difference between a stream's largest and smallest run. A single run may be the only busy one.
func imbalance(runs []appendedRun) uint64 {
	if len(runs) == 1 {
		return runs[0].records
	}
	return runs[0].records - runs[len(runs)-1].records
}

// sampleStream returns the distribution of one stream's runs, which are in descending order. The busiest gets half of the stream's budget. The
// others show whether the stream has many keys.
func (s *logSampler) sampleStream(runs []appendedRun) *internalv1.KeyLoad {
	var sketch hotkeys.Sketch
	sampled := s.left > 0 && runs[0].records >= minSampled
	for i, r := range runs {
		sketch.AddRows(r.index, r.records)
		if sampled && i == 0 {
			s.sampleRun(&sketch, r, busiestProbes, streamSampleBytes/2)
		} else if sampled && i < sampledPartitions {
			s.sampleRun(&sketch, r, 1, streamSampleBytes/2/sampledPartitions)
		}
	}
	load := sketch.Load()
	if !sampled {
		load.Intervals = 0 // the absence of a hot key means nothing
	}
	return load
}

// sampleRun adds the keys at some random offsets of a run, weighted so that they stand for all its records.
func (s *logSampler) sampleRun(sketch *hotkeys.Sketch, r appendedRun, probes, budget int) {
	end, err := s.logs.End(r.log.Partition, r.log.Stream)
	span := min(ids.Offset(r.records), end.End-end.Local)
	if err != nil || span == 0 {
		return // the partition has moved, or the records are gone
	}
	var keys [][]byte // nil for a record without a key
	stop := s.left - budget
	for i := 0; i < probes && s.left > stop; i++ {
		from := end.End - 1 - rand.N(span)
		to := min(from+probeRecords, end.End)
		// A failed read only makes the sample smaller. The log's other readers report the error.
		cursor := logformat.NewCursor(r.log.Partition, r.log.Stream, from)
		cursor.MaxBytes, cursor.Wake = budget, func() {}
		_ = s.logs.Read(cursor, func(b *logformat.Batch) (bool, error) {
			size := eachKey(b, func(offset ids.Offset, key []byte) bool {
				if offset >= from && offset < to {
					keys = append(keys, slices.Clone(key))
				}
				return offset+1 < to
			})
			s.left -= max(size, batchBytes)
			return b.BaseOffset+ids.Offset(b.Count) < to && s.left > stop, nil
		})
	}
	for i, key := range keys {
		// The weights differ by at most one, and add up to the run's records.
		weight := r.records*uint64(i+1)/uint64(len(keys)) - r.records*uint64(i)/uint64(len(keys))
		if key != nil {
			sketch.AddKey(key, key, r.index, weight)
		}
	}
}

// eachKey passes the keys of a batch to fn until that returns false, and returns the batch's uncompressed size. It skips a malformed batch.
func eachKey(b *logformat.Batch, fn func(ids.Offset, []byte) bool) (size int) {
	if b.Control {
		return len(b.Payload)
	}
	if b.Kafka {
		var unpacked []byte
		it, err := recordbatch.Open(b.Payload, &unpacked)
		for more := err == nil; more && it.Next(); {
			more = fn(b.BaseOffset+ids.Offset(it.OffsetDelta), it.Key)
		}
		return max(len(unpacked), len(b.Payload))
	}
	raw, err := b.Raw(nil)
	it := formats.NewIter(raw)
	for offset, more := b.BaseOffset, err == nil; more && it.Next(); offset++ {
		key, _ := it.Key()
		more = fn(offset+it.Erased(), key)
	}
	return max(len(raw), len(b.Payload))
}
