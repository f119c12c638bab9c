package monitor

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/health"
)

// The leader widens a table or view that stays saturated. It runs the statement that a user would, so it refuses what would change an answer.
const (
	// saturatedFor is how long the problem must last.
	saturatedFor = 30 * time.Second
	// widenAgain is the time after which a statement that has failed may be repeated.
	widenAgain = time.Hour
)

// wideningQueue chooses among the statements of successive lists of problems. It has no clock or I/O.
type wideningQueue struct {
	last  time.Time            // of the previous list
	since map[string]time.Time // by statement: when it was first advised without interruption
	tried map[string]time.Time // by statement, within widenAgain
}

// next returns the statement to run now, or "". With busy, it only records the problems.
func (q *wideningQueue) next(now time.Time, problems []health.Problem, busy bool) (statement string) {
	before := q.since
	if now.Sub(q.last) > saturatedFor/2 { // another node has led, or a widening has changed the load
		before = nil
	}
	q.last, q.since = now, map[string]time.Time{}
	maps.DeleteFunc(q.tried, func(_ string, at time.Time) bool { return now.Sub(at) >= widenAgain })
	for _, p := range problems {
		s := p.Widening()
		if _, tried := q.tried[s]; s == "" || tried {
			continue
		}
		if q.since[s] = before[s]; before[s].IsZero() {
			q.since[s] = now
		}
		if statement == "" && !busy && now.Sub(q.since[s]) >= saturatedFor {
			statement = s
		}
	}
	if statement != "" {
		q.tried[statement], q.since = now, nil
	}
	return statement
}

// widenSaturated widens one object at a time, until the channel is closed.
func (mon *Monitor) widenSaturated(ctx context.Context, found <-chan []health.Problem) {
	q := wideningQueue{tried: map[string]time.Time{}}
	for problems := range found {
		statement := q.next(time.Now(), problems, len(problems) > 0 && isRebuilding(mon.Applied.Snapshot().State))
		if statement == "" {
			continue
		}
		mon.Log.Info("widening a saturated object", "statement", statement)
		if _, err := mon.SQL.OwnSQL(ctx, statement, nil); err != nil && ctx.Err() == nil {
			mon.Log.Warn("could not widen a saturated object", "statement", statement, "error", err)
		}
	}
}

// isRebuilding reports whether some table or view is being widened or replaced.
func isRebuilding(st *internalv1.ClusterState) bool {
	return slices.ContainsFunc(st.Streams, catalog.IsWidening) || slices.ContainsFunc(st.Views, func(v *internalv1.ViewDef) bool { return v.Replaces != 0 })
}
