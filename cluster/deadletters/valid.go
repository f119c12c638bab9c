package deadletters

import (
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/ids"
)

// Valid remembers the ranges of logs in which other readers, such as views, have decoded every record, so that the Counter need not decode
// them again. It is only a hint: a range that is forgotten is read. The zero value is empty, and is safe for concurrent use.
type Valid struct {
	mu   sync.Mutex
	logs map[logID]*validLog
}

type validLog struct {
	epoch ids.Epoch // of the partition when the Counter last asked
	spans []span    // in order, with gaps between them
}

type span struct{ from, to ids.Offset }

// maxSpans bounds the ranges of a log. Each batch that has a dead letter, or belongs to a transaction that was not reported, begins a new one.
const maxSpans = 32

// Add notes that the committed records of a stream's own log from offset from up to, but not including, offset to are all valid.
func (v *Valid) Add(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset) {
	v.mu.Lock()
	defer v.mu.Unlock()
	l := v.log(logID{stream, p})
	first := 0
	for first < len(l.spans) && l.spans[first].to < from {
		first++
	}
	last := first
	for ; last < len(l.spans) && l.spans[last].from <= to; last++ {
		from, to = min(from, l.spans[last].from), max(to, l.spans[last].to)
	}
	l.spans = slices.Replace(l.spans, first, last, span{from, to})
	l.spans = l.spans[:min(len(l.spans), maxSpans)]
}

func (v *Valid) log(id logID) *validLog {
	l := v.logs[id]
	if l == nil {
		if v.logs == nil {
			v.logs = map[logID]*validLog{}
		}
		l = &validLog{}
		v.logs[id] = l
	}
	return l
}

// skip returns the first offset from next on that is not known to be valid, and forgets the ranges before next. In a new epoch of the
// partition it forgets all ranges, because an unsafe recovery may have replaced their records. passed reports that a later range is valid too.
func (v *Valid) skip(id logID, epoch ids.Epoch, next ids.Offset) (to ids.Offset, passed bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	l := v.log(id)
	if l.epoch != epoch && l.epoch != 0 {
		l.spans = nil
	}
	l.epoch = epoch
	l.spans = slices.DeleteFunc(l.spans, func(s span) bool { return s.to <= next })
	if len(l.spans) > 0 && l.spans[0].from <= next {
		return l.spans[0].to, len(l.spans) > 1
	}
	return next, len(l.spans) > 0
}

// forget discards the logs of the streams for which dropped is true.
func (v *Valid) forget(dropped func(ids.StreamID) bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for id := range v.logs {
		if dropped(id.stream) {
			delete(v.logs, id)
		}
	}
}
