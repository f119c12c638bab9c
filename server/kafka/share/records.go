package share

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
)

// Acknowledgement is a range of offsets, with one type for all or one for each.
type Acknowledgement = kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch

// outcomeOfType is indexed by Kafka's types: gap, accept, release, reject and renew.
var outcomeOfType = [...]ledger.Outcome{
	{Action: ledger.Acknowledge},
	{Action: ledger.Acknowledge},
	{Action: ledger.Release, Duration: -1, Reason: queues.Released},
	{Action: ledger.Reject, Reason: queues.Rejected},
	{Action: ledger.Extend, Duration: -1},
}

// Outcomes converts the acknowledgements of one partition. renews reports whether the request may renew locks.
func Outcomes(batches []Acknowledgement, lease uint64, renews bool) (out []ledger.Outcome, err error) {
	last := int64(-1)
	for _, b := range batches {
		span, types := b.LastOffset-b.FirstOffset, b.AcknowledgeTypes
		switch {
		case b.FirstOffset <= last, b.LastOffset < b.FirstOffset, len(types) != 1 && int64(len(types))-1 != span:
			return nil, kerr.InvalidRequest
		case span >= int64(ledger.MaxJobs-len(out)): // no member can hold that many
			return nil, kerr.InvalidRecordState
		}
		out, last = slices.Grow(out, int(span)+1), b.LastOffset
		for i := range int(span) + 1 {
			kind := int(types[min(i, len(types)-1)])
			if kind < 0 || kind >= len(outcomeOfType) || outcomeOfType[kind].Action == ledger.Extend && !renews {
				return nil, kerr.InvalidRequest
			}
			o := outcomeOfType[kind]
			o.Offset, o.Lease = ids.Offset(b.FirstOffset)+ids.Offset(i), lease
			out = append(out, o)
		}
	}
	return out, nil
}

// AddRecords puts the jobs of one partition, in the order of their offsets, into a response. It builds new batches, so that a worker that
// acquires one record does not download the producer's whole batch.
func AddRecords(p *kmsg.ShareFetchResponseTopicPartition, jobs []queues.Job, leaderEpoch int32) error {
	var b recordbatch.Builder
	for len(jobs) > 0 {
		first, n := &jobs[0], 0
		b.Reset(recordbatch.Plain(recordbatch.None))
		for ; n < len(jobs) && jobs[n].Offset == first.Offset+ids.Offset(n) && jobs[n].Attempt == first.Attempt; n++ {
			jobs[n].Record.OffsetDelta = int32(n)
			b.Add(&jobs[n].Record.Record)
		}
		body, err := b.Body()
		if err != nil {
			return err
		}
		p.Records = append(recordbatch.Frame(p.Records, int64(first.Offset), leaderEpoch, recordbatch.Checksum(body), len(body)), body...)
		p.AcquiredRecords = append(p.AcquiredRecords, kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{
			FirstOffset: int64(first.Offset), LastOffset: int64(first.Offset) + int64(n) - 1, DeliveryCount: int16(first.Attempt),
		})
		jobs = jobs[n:]
	}
	return nil
}
