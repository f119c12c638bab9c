package recordbatch

import (
	"sync"

	"github.com/millrace/millrace/internal/fault"
)

// maxPooledBytes bounds the memory that a buffer keeps between batches: most fit, and a huge one doesn't stay.
const maxPooledBytes = 4 << 20

var unpacked = sync.Pool{New: func() any { return new([]byte) }}

func recycle(buf *[]byte) {
	if cap(*buf) <= maxPooledBytes {
		unpacked.Put(buf)
	}
}

// Check returns the head of a batch from a producer if all is well with it: its records unpack to at most limit bytes, and to no more than MaxUnpackedBytes;
// they parse, their number and offsets agree with the head, and keyed, each has a key. MaxTimestamp is the records' highest, whatever the batch says:
// where the two differ, SetMaxTimestamp puts it right.
// Errors are fault.Invalid (ReasonInvalidRecord), fault.TooLarge, and fault.Unsupported for an unknown compression.
func Check(body []byte, keyed bool, limit int) (Head, error) {
	h, err := ParseHead(body)
	switch {
	case err != nil:
		return h, invalid("%v", err)
	case h.Control():
		return h, invalid("a producer cannot send control batches")
	case h.LogAppendTime():
		return h, invalid("a producer cannot set the timestamp type LogAppendTime")
	case h.Count == 0 || h.Count != h.LastOffsetDelta+1:
		return h, invalid("a record batch claims %d records in %d offsets", h.Count, int64(h.LastOffsetDelta)+1)
	case h.Transactional() && h.ProducerID < 0:
		return h, invalid("a transactional record batch has no producer ID")
	case HasRows(body):
		return h, unknownCodec(rowsCodec)
	}
	buf := unpacked.Get().(*[]byte)
	defer recycle(buf)
	it, err := open(body, buf, min(limit, MaxUnpackedBytes))
	if err != nil {
		if fault.KindOf(err) == fault.Corrupted {
			err = invalid("%v", err)
		}
		return h, err
	}
	h.Unpacked = len(it.rest)
	h.MaxTimestamp = max(noTimestamp, it.skim(keyed))
	for it.Next() {
		if keyed && it.Key == nil {
			return h, invalid("record %d of %d has no key, but this topic requires a key for every record", it.OffsetDelta, h.Count)
		}
		h.MaxTimestamp = max(h.MaxTimestamp, it.Timestamp, it.skim(keyed))
	}
	if it.err != nil {
		return h, invalid("%v", it.err)
	}
	return h, nil
}
