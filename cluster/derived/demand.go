package derived

import (
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
)

const (
	// maxRanges bounds the ranges of a log that wait to be sealed. Beyond it, the two nearest ones are joined.
	maxRanges = 16
	// Two queries of a log count as regular if they are between minQueryGap and maxQueryGap apart. Closer ones probably belong to one
	// statement or script, and the longest gap includes a daily report.
	minQueryGap, maxQueryGap = time.Second, 26 * time.Hour
	// The log's new records are then sealed for regularGaps such gaps, but at least for minRegular.
	regularGaps, minRegular = 3, 10 * time.Minute
)

// logID names a stream's log in one partition.
type logID struct {
	p      ids.PartitionID
	stream ids.StreamID
}

// Demand collects what is worth sealing on one node. It is only in memory, because the next scan reports it again. The zero value is empty, and
// is safe for concurrent use.
type Demand struct {
	mu   sync.Mutex
	logs map[logID]*logDemand
}

type logDemand struct {
	scanned      offsets.Set
	lastQuery    time.Time
	regularUntil time.Time
	followed     ids.Offset // while queries are regular, the records from here on have yet to be taken
}

// Scanned reports that a reader has decoded the batches in a range, which column files would have saved.
func (d *Demand) Scanned(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset) {
	d.update(logID{p, stream}, func(l *logDemand) { l.scanned = withRange(l.scanned, from, to) })
}

// Queried reports that a query has scanned a log up to its end.
func (d *Demand) Queried(p ids.PartitionID, stream ids.StreamID, end ids.Offset, now time.Time) {
	d.update(logID{p, stream}, func(l *logDemand) {
		if !now.Before(l.regularUntil) {
			l.followed = end
		}
		gap := now.Sub(l.lastQuery)
		if gap < minQueryGap {
			return
		}
		if until := now.Add(max(regularGaps*min(gap, maxQueryGap), minRegular)); gap <= maxQueryGap && until.After(l.regularUntil) {
			l.regularUntil = until
		}
		l.lastQuery = now
	})
}

func (d *Demand) update(log logID, fn func(*logDemand)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.logs[log] == nil {
		if d.logs == nil {
			d.logs = map[logID]*logDemand{}
		}
		d.logs[log] = &logDemand{}
	}
	fn(d.logs[log])
}

// take returns the ranges that were reported since the last call. If the log is queried regularly, they include its new records up to its end.
func (d *Demand) take(log logID, end ids.Offset, now time.Time) (wanted offsets.Set) {
	d.mu.Lock()
	defer d.mu.Unlock()
	l := d.logs[log]
	if l == nil {
		return nil
	}
	if wanted, l.scanned = l.scanned, nil; now.Before(l.regularUntil) {
		wanted, l.followed = withRange(wanted, l.followed, end), max(l.followed, end)
	}
	return wanted
}

// wanted returns the logs for which take may return a range.
func (d *Demand) wanted(now time.Time) (logs []logID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for log, l := range d.logs {
		if len(l.scanned) > 0 || now.Before(l.regularUntil) {
			logs = append(logs, log)
		}
	}
	return logs
}

// keep forgets the logs for which here is false.
func (d *Demand) keep(here func(logID) bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for log := range d.logs {
		if !here(log) {
			delete(d.logs, log)
		}
	}
}

// withRange returns a set with another range, and at most maxRanges. It may reuse the memory of s.
func withRange(s offsets.Set, from, to ids.Offset) offsets.Set {
	if from >= to {
		return s
	}
	var all offsets.Builder
	for _, r := range append(s, offsets.Range{From: from, To: to}) {
		all.Add(r.From, r.To)
	}
	if s = all.Set(); len(s) <= maxRanges {
		return s
	}
	nearest := 1
	for i := 2; i < len(s); i++ {
		if s[i].From-s[i-1].To < s[nearest].From-s[nearest-1].To {
			nearest = i
		}
	}
	s[nearest-1].To = s[nearest].To
	return slices.Delete(s, nearest, nearest+1)
}
