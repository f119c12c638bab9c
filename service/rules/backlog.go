package rules

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"github.com/millrace/millrace/service/promquery"
)

// Senders keep their samples during an outage, and deliver them some time after it. A rule that ran before that would resolve its alerts, fire those on
// absent series, and record wrong values. After a pause, a rule is therefore skipped until the series that it reads have caught up.

const (
	// minPause is by how much an evaluation must be late to count as paused.
	minPause = 2 * time.Second
	// A rule waits for series that make no progress twice as long as the pause, within these bounds. Their sender may never return.
	minPatience, maxPatience = 20 * time.Second, time.Minute
	// maxWait also bounds the wait for series that make progress.
	maxWait = 10 * time.Minute
	// A series is expected to continue if it had regular samples in the recentPeriod before the pause, apart from the last sendDelay.
	recentPeriod, sendDelay = 10 * time.Minute, 15 * time.Second
)

// backlog is the wait of one rule.
type backlog struct {
	began, advanced time.Time
	position        int64 // changes when a lagging series gets a sample
}

// awaitsSenders reports whether to skip a rule that last ran at a time before a pause.
func (e *evaluator) awaitsSenders(ctx context.Context, r *Rule, ran time.Time) bool {
	now := e.Applied.Snapshot().Time()
	b := cmp.Or(e.backlogs[r.id], &backlog{began: now, advanced: now})
	position, err := e.lagging(ctx, r, ran.Add(-e.group.Offset), b.began, now)
	if err == nil && position != b.position {
		b.position, b.advanced = position, now
	}
	patience := min(max(2*b.began.Sub(ran), minPatience), maxPatience)
	if err == nil && position == 0 || now.Sub(b.advanced) >= patience || now.Sub(b.began) >= maxWait {
		delete(e.backlogs, r.id)
		return false
	}
	e.backlogs[r.id] = b
	return true
}

// lagging returns the sum of the last timestamps of a rule's series that have not caught up with a pause, and so 0 if all have.
func (e *evaluator) lagging(ctx context.Context, r *Rule, paused, resumed, now time.Time) (position int64, err error) {
	expr, err := promquery.Parser().ParseExpr(r.Expr)
	if err != nil {
		return 0, err
	}
	err = e.eachSeries(ctx, expr, paused.Add(-recentPeriod), now, func(_ labels.Labels, samples chunkenc.Iterator) {
		if last, lags := lagOf(samples, paused.UnixMilli(), resumed.UnixMilli()); lags {
			position += last
		}
	})
	return position, err
}

// eachSeries visits the series that an expression selects, with their samples in a time range.
func (e *evaluator) eachSeries(ctx context.Context, expr parser.Expr, from, to time.Time, visit func(labels.Labels, chunkenc.Iterator)) error {
	return e.PromQL.OwnPromQL(ctx, e.group.Stream, func(ctx context.Context, reader *promquery.Reader) error {
		q, err := reader.Querier(from.UnixMilli(), to.UnixMilli())
		if err != nil {
			return err
		}
		var it chunkenc.Iterator
		for _, matchers := range parser.ExtractSelectors(expr) {
			set := q.Select(ctx, false, nil, matchers...)
			for set.Next() {
				it = set.At().Iterator(it)
				visit(set.At().Labels(), it)
				err = cmp.Or(err, it.Err())
			}
			err = cmp.Or(err, set.Err())
		}
		return err
	})
}

// lagOf returns the last timestamp of a series, and whether the series has yet to continue after a pause.
func lagOf(it chunkenc.Iterator, paused, resumed int64) (last int64, lags bool) {
	var steps [8]int64 // the most recent ones
	n, ended := -1, false
	for ; it.Next() != chunkenc.ValNone; n++ {
		at, v := it.At()
		steps[max(n, 0)%len(steps)], last, ended = at-last, at, value.IsStaleNaN(v)
	}
	if n < 1 || ended {
		return last, false
	}
	lastStep, known := steps[(n-1)%len(steps)], steps[:min(n, len(steps))]
	slices.Sort(known)
	overdue := known[(len(known)-1)/2] * 3 / 2
	if last+overdue < resumed {
		return last, last+overdue+sendDelay.Milliseconds() >= paused
	}
	return last, lastStep > overdue // the sender has paused too, and a rate needs two samples
}
