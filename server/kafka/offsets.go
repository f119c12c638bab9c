package kafka

import (
	"cmp"
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/server/kafka/fetch"
)

// The times that ListOffsets has for places in the log.
const (
	offsetLatest        = -1
	offsetEarliest      = -2
	offsetMaxTimestamp  = -3
	offsetEarliestLocal = -4 // all is local
	offsetLatestTiered  = -5 // nothing is elsewhere
	offsetPendingUpload = -6
)

// settleWithin is how long a request waits for new leaders to know where their logs end.
const settleWithin = 500 * time.Millisecond

// offsetService looks up offsets in the logs that this node leads, by time and by leader epoch.
type offsetService struct {
	view *clusterView
	logs *partition.Host
}

// awaitEnd returns the extent of a log that this node leads. It waits, until ctx ends, for a new leader to establish an end that includes every acknowledged
// record.
func (s *offsetService) awaitEnd(ctx context.Context, t *topic, i int32, epoch int32) (replica.LogEnd, int16) {
	at, stream := t.place(int(i))
	for {
		log, err := s.logs.End(at, stream)
		if err != nil {
			return log, readCode(err)
		}
		if code := fetch.CheckEpoch(log, epoch); code != 0 || log.Established {
			return log, code
		}
		if retry.Pause(ctx, fetch.NewLeaderPoll) != nil {
			return log, kerr.OffsetNotAvailable.Code
		}
	}
}

// listOffsets finds records by their time, and the ends of logs.
func (s *offsetService) listOffsets(ctx context.Context, c *client, req *kmsg.ListOffsetsRequest) *kmsg.ListOffsetsResponse {
	ctx, cancel := context.WithTimeout(ctx, settleWithin)
	defer cancel()
	resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
	for _, t := range req.Topics {
		out := kmsg.NewListOffsetsResponseTopic()
		out.Topic = t.Topic
		topic := s.view.topics().byName[t.Topic]
		refused := c.checkTopic(topic, t.Topic)
		for i := range t.Partitions {
			if refused != nil {
				r := kmsg.NewListOffsetsResponseTopicPartition()
				r.Partition, r.ErrorCode = t.Partitions[i].Partition, errorCode(refused)
				out.Partitions = append(out.Partitions, r)
				continue
			}
			out.Partitions = append(out.Partitions, s.listOffset(ctx, topic, &t.Partitions[i], req.IsolationLevel == fetch.ReadCommitted))
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

func (s *offsetService) listOffset(ctx context.Context, t *topic, req *kmsg.ListOffsetsRequestTopicPartition, committed bool) kmsg.ListOffsetsResponseTopicPartition {
	out := kmsg.NewListOffsetsResponseTopicPartition()
	out.Partition = req.Partition
	if t == nil || !t.has(req.Partition) {
		out.ErrorCode = kerr.UnknownTopicOrPartition.Code
		return out
	}
	log, code := s.awaitEnd(ctx, t, req.Partition, req.CurrentLeaderEpoch)
	if code != 0 {
		out.ErrorCode = code
		return out
	}
	end := log.End
	if committed {
		end = log.Stable
	}
	at := req.Timestamp
	switch at {
	case offsetLatest:
		out.Offset, out.LeaderEpoch = int64(end), int32(log.Epoch)
		return out
	case offsetEarliest, offsetEarliestLocal:
		out.Offset, out.LeaderEpoch = int64(log.Start), int32(log.Epoch)
		return out
	case offsetLatestTiered, offsetPendingUpload:
		return out
	case offsetMaxTimestamp:
		if at = log.MaxTimestamp; log.Start == log.End {
			return out
		}
	default:
		if at < 0 {
			out.ErrorCode = kerr.InvalidRequest.Code
			return out
		}
	}
	p, stream := t.place(int(req.Partition))
	offset, timestamp, epoch, found, err := s.logs.Reader().OffsetAtTimestamp(p, stream, at)
	// The log's maximum includes records that have been removed, or that the client cannot read yet.
	if req.Timestamp == offsetMaxTimestamp && err == nil && (!found || offset >= end) {
		if at, err = s.highestTimestamp(ctx, p, stream, log.Start, end); err == nil {
			offset, timestamp, epoch, found, err = s.logs.Reader().OffsetAtTimestamp(p, stream, at)
		}
	}
	if err != nil {
		out.ErrorCode = readCode(err)
	} else if found && offset < end {
		out.Offset, out.Timestamp, out.LeaderEpoch = int64(offset), timestamp, int32(epoch)
	}
	return out
}

// highestTimestamp scans the records from start up to end for their highest timestamp.
func (s *offsetService) highestTimestamp(ctx context.Context, p ids.PartitionID, stream ids.StreamID, start, end ids.Offset) (highest int64, err error) {
	var buf []byte
	err = s.logs.Read(logformat.NewCursor(p, stream, start), func(b *logformat.Batch) (bool, error) {
		switch {
		case b.BaseOffset >= end, b.Control:
			return b.BaseOffset < end, ctx.Err()
		case !b.Kafka:
			highest = max(highest, b.TimeMicros/1000)
			return true, ctx.Err()
		}
		// A batch's own maximum may belong to a record that was deleted or compacted.
		it, err := recordbatch.Open(b.Payload, &buf)
		if err != nil {
			return false, err
		}
		for it.Next() {
			if b.BaseOffset+ids.Offset(it.OffsetDelta) >= start {
				highest = max(highest, it.Timestamp)
			}
		}
		return true, cmp.Or(it.Err(), ctx.Err())
	})
	return highest, err
}

// offsetForLeaderEpoch returns the end offsets of leader epochs, with which consumers detect truncation.
func (s *offsetService) offsetForLeaderEpoch(ctx context.Context, c *client, req *kmsg.OffsetForLeaderEpochRequest) *kmsg.OffsetForLeaderEpochResponse {
	ctx, cancel := context.WithTimeout(ctx, settleWithin)
	defer cancel()
	resp := req.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
	for _, t := range req.Topics {
		out := kmsg.NewOffsetForLeaderEpochResponseTopic()
		out.Topic = t.Topic
		topic := s.view.topics().byName[t.Topic]
		refused := errorCode(c.checkTopic(topic, t.Topic))
		for _, p := range t.Partitions {
			r := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
			if r.Partition, r.ErrorCode = p.Partition, refused; refused == 0 {
				r.LeaderEpoch, r.EndOffset, r.ErrorCode = s.epochEnd(ctx, topic, p.Partition, p.CurrentLeaderEpoch, p.LeaderEpoch)
			}
			out.Partitions = append(out.Partitions, r)
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

func (s *offsetService) epochEnd(ctx context.Context, t *topic, i, current, epoch int32) (int32, int64, int16) {
	if t == nil || !t.has(i) {
		return -1, -1, kerr.UnknownTopicOrPartition.Code
	}
	if _, code := s.awaitEnd(ctx, t, i, current); code != 0 {
		return -1, -1, code
	}
	if epoch < 0 {
		return -1, -1, 0
	}
	at, stream := t.place(int(i))
	e, end, err := s.logs.Reader().EpochEnd(at, stream, ids.Epoch(epoch))
	if err == nil && e == 0 {
		if !s.view.confirmLeadership(ctx) {
			return -1, -1, kerr.NotLeaderForPartition.Code
		}
		e, end, err = s.logs.Reader().EpochEnd(at, stream, ids.Epoch(epoch))
	}
	if err != nil {
		return -1, -1, readCode(err)
	}
	if e == 0 { // it is yet to come
		return -1, -1, 0
	}
	return int32(e), int64(end), 0
}

// readCode is the code for a log that can't be read. Consumers of Java take others than these for a defect.
func readCode(err error) int16 {
	if code := errorCode(err); code == kerr.KafkaStorageError.Code {
		return code
	}
	return kerr.NotLeaderForPartition.Code
}
