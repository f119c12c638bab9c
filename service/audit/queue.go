package audit

import (
	"strings"
	"sync"
	"time"
)

const (
	auditEvery = time.Second
	// maxAuditEntries bounds the distinct successful events between two appends. Further ones are summarized.
	maxAuditEntries = 1000
	// maxRefusalsHour bounds the failed logins, and separately the denials, that a node records individually per hour, so that guessing cannot
	// fill the disk. Further ones are summarized once a minute.
	maxRefusalsHour = 1000
	auditSumEvery   = time.Minute
	// maxAuditText bounds each text of an entry, because unauthenticated clients choose their user names.
	maxAuditText = 300
	// maxReads is maxAuditEntries for audited reads, which must not displace logins.
	maxReads = 10_000

	actionRead = "READ"
)

// queue collects this node's events, and merges those that differ only in their time. Failures have their own limits, so a flood of guesses
// cannot hide a successful login.
type queue struct {
	mu     sync.Mutex
	of     map[logEntry]*logEntry // keyed by the entry without its time and count
	done   int                    // successful events in of, other than reads
	reads  int
	sums   map[logEntry]*logEntry // summaries of the events beyond the limits
	summed time.Time              // when the summaries were last taken
	logins allowance              // for failed logins
	denied allowance
}

// allowance is how many more events of one kind may be recorded individually in the current hour.
type allowance struct {
	left  int
	until time.Time
}

func (a *allowance) take(now time.Time) bool {
	if now.After(a.until) {
		a.left, a.until = maxRefusalsHour, now.Add(time.Hour)
	}
	a.left--
	return a.left >= 0
}

// add queues an entry whose time and count are unset.
func (q *queue) add(entry logEntry, now time.Time) {
	entry.Role, entry.Object, entry.Outcome = truncateText(entry.Role), truncateText(entry.Object), truncateText(entry.Outcome)
	q.mu.Lock()
	defer q.mu.Unlock()
	if kept := q.of[entry]; kept != nil {
		if entry.Action != actionRead { // one statement can be authorized several times
			kept.Times++
		}
		return
	}
	sum := logEntry{Node: entry.Node, Action: entry.Action, Outcome: "more than are kept one by one"}
	alone := false
	switch {
	case entry.Action == actionRead && entry.Outcome == outcomeOK:
		q.reads++
		alone, sum.Object = q.reads <= maxReads, entry.Object
	case entry.Outcome == outcomeOK:
		if alone = q.done < maxAuditEntries; alone {
			q.done++
		}
	case entry.Action == "LOGIN":
		alone = q.logins.take(now)
		sum.Outcome = "refused; more than are kept one by one"
	default:
		alone = q.denied.take(now)
		sum.Role, sum.Outcome = entry.Role, "denied; more than are kept one by one"
	}
	to, key := &q.of, entry
	if !alone {
		to, key = &q.sums, sum
	}
	if *to == nil {
		*to = map[logEntry]*logEntry{}
	}
	if kept := (*to)[key]; kept != nil {
		kept.Times++
		return
	}
	first := key
	first.At, first.Times = auditTime(now), 1
	(*to)[key] = &first
}

// take removes and returns the entries to append. If all is true, it includes the summaries even if their minute is not over.
func (q *queue) take(now time.Time, all bool) []logEntry {
	q.mu.Lock()
	defer q.mu.Unlock()
	var out []logEntry
	for _, e := range q.of {
		out = append(out, *e)
	}
	q.of, q.done, q.reads = nil, 0, 0
	if all || now.Sub(q.summed) >= auditSumEvery {
		for _, e := range q.sums {
			out = append(out, *e)
		}
		q.sums, q.summed = nil, now
	}
	return out
}

// truncateText cuts a text to maxAuditText bytes, at a character boundary.
func truncateText(text string) string {
	if len(text) <= maxAuditText {
		return text
	}
	return strings.ToValidUTF8(text[:maxAuditText], "") + "..."
}
