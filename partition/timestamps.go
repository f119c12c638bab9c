package partition

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/logformat"
)

// OffsetAtTimestamp returns the first record whose timestamp is at or after a time, both in milliseconds since the Unix epoch, and the epoch
// in which it was appended. The timestamp of a record that did not come from a Kafka client is its arrival time. Errors as Read.
func (rd *Reader) OffsetAtTimestamp(p ids.PartitionID, stream ids.StreamID, millis int64) (offset ids.Offset, timestamp int64, epoch ids.Epoch, found bool, err error) {
	x, err := rd.replicas.extent(p, stream)
	if err != nil || x.Start == x.End {
		return 0, 0, 0, false, err
	}
	at, err := rd.search(p, stream, x.Start, x.End, func(b *logformat.Header) bool { return b.HighestTimestamp >= min(millis, logformat.MaxTimestamp) })
	if err != nil {
		return 0, 0, 0, false, rd.replicas.slot(p).ReportDamage(err)
	}
	var buf []byte
	// The batch found has the record, unless that was removed, or the timestamps before it weren't known exactly after a crash.
	err = rd.Read(logformat.NewCursor(p, stream, max(at.Base, x.Start)), func(b *logformat.Batch) (bool, error) {
		if !b.Kafka {
			offset, timestamp, epoch = max(b.BaseOffset, x.Start), b.TimeMicros/1000, b.Epoch
			found = timestamp >= millis
			return !found, nil
		}
		head, err := recordbatch.ParseHead(b.Payload)
		if err != nil || b.Control || head.MaxTimestamp < millis {
			return true, err
		}
		it, err := recordbatch.Open(b.Payload, &buf)
		if err != nil {
			return false, err
		}
		for it.Next() {
			if offset = b.BaseOffset + ids.Offset(it.OffsetDelta); offset >= x.Start && it.Timestamp >= millis {
				timestamp, epoch, found = it.Timestamp, b.Epoch, true
				return false, nil
			}
		}
		return true, it.Err()
	})
	if err != nil || !found {
		return 0, 0, 0, false, err
	}
	return offset, timestamp, epoch, true, nil
}

// EpochEnd returns the offset at which the records of an epoch and all earlier ones end, which is the committed end for the newest epoch. It
// returns epoch 0 if this node does not know the epoch yet. Errors as Read.
func (rd *Reader) EpochEnd(p ids.PartitionID, stream ids.StreamID, epoch ids.Epoch) (ids.Epoch, ids.Offset, error) {
	hd := rd.replicas.slot(p)
	if hd == nil {
		return 0, 0, fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	hd.mu.Lock()
	err := hd.r.Readable()
	newest := ids.Epoch(hd.r.Config().Epoch)
	next, log := hd.r.FirstAfterEpoch(epoch), hd.r.End(stream)
	hd.mu.Unlock()
	start, end := log.Start, log.End
	if err != nil || epoch == 0 || epoch > newest {
		return 0, 0, err
	}
	if next == ^logformat.LSN(0) || start == end {
		return epoch, end, nil
	}
	at, err := rd.search(p, stream, start, end, func(b *logformat.Header) bool { return b.LSN >= next })
	return epoch, max(at.Base, start), hd.ReportDamage(err)
}
