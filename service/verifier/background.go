package verifier

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/viewcheck"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	// checkTimeout bounds one comparison of rows. The rest that follows it is a hundred times as long by default.
	checkTimeout = time.Minute
	// tickPatience is how long a check waits for a view that lags.
	tickPatience = 5 * time.Second
	// confirmPause separates a difference from the check that confirms it, so that this reads a later tick.
	confirmPause = time.Second
	// recheckInterval replaces a longer Interval for a view that differs, and repairPoll is how often its repair is looked for.
	recheckInterval = time.Minute
	repairPoll      = 2 * time.Second
	// gossipInterval is how often a node with an open finding exchanges findings, for the nodes that have missed it or its end.
	gossipInterval = 10 * time.Second
	// leastCost stands for the work of a check, and of comparing one replica, that nothing measures, such as planning and messages.
	leastCost = time.Millisecond
	// Slices are halved at most maxFiner times for checks that exceed a limit, and doubled again every coarserAfter checks.
	maxFiner     = 8
	coarserAfter = 16
	// replicaCost is the time after which a check compares no further partitions.
	replicaCost = time.Second
)

// viewProgress is what the loop remembers of a view until the node restarts.
type viewProgress struct {
	slice     uint64 // counts the checks
	partition uint64 // the next one whose replicas are compared
	finer     uint   // the slices are halved this many times, because a check has exceeded a limit
	version   [2]uint64
}

// versionOf changes when a view is recomputed.
func versionOf(def *internalv1.ViewDef) [2]uint64 { return [2]uint64{def.Id, def.PatchedTick} }

// loop verifies the views that this node owns, one at a time.
type loop struct {
	*Service
	started   time.Time
	restUntil time.Time // when the work so far is paid for
	exchanged time.Time // when all records were last exchanged
	gossiped  time.Time // when the findings were
	progress  map[uint64]*viewProgress
}

// Run verifies views until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	l := &loop{Service: s, started: s.Now(), progress: map[uint64]*viewProgress{}}
	defer s.save()
	for wait := min(s.Interval, repairPoll); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-s.records.changed:
			wait = min(wait, repairPoll)
			continue
		case <-time.After(wait):
		}
		if wait = min(s.Interval, repairPoll); s.Startup.CaughtUp() {
			wait = l.step(ctx)
		}
	}
}

// step checks the view that is due first, if any, and returns the time until the next step.
func (l *loop) step(ctx context.Context) time.Duration {
	c, wait := l.Applied.Snapshot(), l.Interval
	l.forgetDropped(c)
	if len(l.openFindings()) > 0 {
		if time.Since(l.gossiped) >= gossipInterval {
			l.exchange(ctx, false)
			l.gossiped = time.Now()
		}
		wait = min(wait, repairPoll)
	}
	if l.Share == 0 {
		return wait
	}
	def, due := l.next(c)
	if def != nil && !due.After(l.Now()) && l.Now().Sub(l.exchanged) >= l.Interval { // an earlier owner may have checked it
		l.exchange(ctx, true)
		l.save()
		l.exchanged = l.Now()
		def, due = l.next(c)
	}
	if def == nil {
		return wait
	}
	if left := due.Sub(l.Now()); left > 0 {
		return min(wait, left)
	}
	l.check(ctx, c, def)
	return 0
}

func (l *loop) forgetDropped(c *catalogcache.Snapshot) {
	exists := map[uint64]bool{}
	for _, def := range c.State.Views {
		exists[catalog.Ancestor(def)] = true
	}
	// Another node may know of a view before this one does.
	l.records.forget(func(ancestor uint64) bool { return !exists[ancestor] && ancestor < c.State.NextObjectId })
	maps.DeleteFunc(l.progress, func(ancestor uint64, _ *viewProgress) bool { return !exists[ancestor] })
}

// next returns the view that is due first. Each view has an equal part of the budget, so an expensive one is checked less often.
func (l *loop) next(c *catalogcache.Snapshot) (first *internalv1.ViewDef, due time.Time) {
	owned := slices.DeleteFunc(slices.Clone(c.State.Views), func(def *internalv1.ViewDef) bool {
		return !verifiable(def) || !c.Owns(l.Self, "verify/"+strconv.FormatUint(catalog.Ancestor(def), 10))
	})
	for _, def := range owned {
		v, interval := l.records.get(catalog.Ancestor(def)), l.Interval
		if isOpen(v) {
			if p := l.progress[v.Ancestor]; p == nil || p.version != versionOf(def) {
				return def, time.Time{} // it may have been repaired, and someone waits for the problem to clear
			}
			interval = min(interval, recheckInterval)
		}
		cost := time.Duration(v.GetAttempt().GetCostUs()) * time.Microsecond
		at := slices.MaxFunc([]time.Time{
			l.restUntil, l.started.Add(interval), time.UnixMicro(int64(def.CreatedTick)).Add(interval),
			time.UnixMicro(v.GetAttempt().GetTimeUs()).Add(max(interval, l.restAfter(cost*time.Duration(len(owned))))),
		}, time.Time.Compare)
		if first == nil || at.Before(due) || at.Equal(due) && v.GetAttempt().GetTimeUs() < l.records.get(catalog.Ancestor(first)).GetAttempt().GetTimeUs() {
			first, due = def, at
		}
	}
	return first, due
}

// longestRest keeps a duration from overflowing.
const longestRest = 365 * 24 * time.Hour

func (l *loop) restAfter(cost time.Duration) time.Duration {
	return time.Duration(min(float64(cost)/l.Share, float64(longestRest)))
}

// check compares some replicas and some rows of a view, and charges the cost.
func (l *loop) check(ctx context.Context, c *catalogcache.Snapshot, def *internalv1.ViewDef) {
	ancestor := catalog.Ancestor(def)
	p := l.progress[ancestor]
	if p == nil {
		p = &viewProgress{slice: rand.Uint64N(maxSlices), partition: rand.Uint64N(catalog.MaxPartitions)}
		l.progress[ancestor] = p
	}
	p.version = versionOf(def)
	attempt := &internalv1.VerificationAttempt{Obstacle: l.records.get(ancestor).GetAttempt().GetObstacle()}
	// The rows come first, because a difference between replicas must not be blamed on a follower while the primary is known to be wrong.
	cost := leastCost + l.checkSomeRows(ctx, c, def, p, attempt) + l.checkSomeReplicas(ctx, def, p)
	now := l.Now()
	attempt.TimeUs, attempt.CostUs = now.UnixMicro(), cost.Microseconds()
	l.adopt(&internalv1.ViewVerification{Ancestor: ancestor, Attempt: attempt})
	if l.restUntil.Before(now) {
		l.restUntil = now
	}
	l.restUntil = l.restUntil.Add(l.restAfter(cost))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.metrics.Cost += cost
}

// checkSomeReplicas compares the partitions that differ, or else the next ones in turn.
func (l *loop) checkSomeReplicas(ctx context.Context, def *internalv1.ViewDef, p *viewProgress) (cost time.Duration) {
	all := l.Applied.Snapshot().ViewPartitions(def.Id)
	if f := l.records.get(catalog.Ancestor(def)).GetReplicas(); f.GetOpen() {
		c, _ := l.checkReplicas(ctx, def, slices.DeleteFunc(all, func(p ids.PartitionID) bool { return !slices.Contains(f.Partitions, uint32(p)) }))
		return c.cost // it fails only when the node stops
	}
	for range all {
		at := p.partition % uint64(len(all))
		c, err := l.checkReplicas(ctx, def, all[at:at+1])
		p.partition++
		if cost += c.cost; err != nil || cost >= replicaCost || slices.ContainsFunc(c.Replicas, func(r *Replica) bool { return r.Skipped != "" }) {
			break
		}
	}
	return cost
}

// checkSomeRows compares the rows that differ, or else the next slice. It notes in attempt why that was not possible.
func (l *loop) checkSomeRows(ctx context.Context, c *catalogcache.Snapshot, def *internalv1.ViewDef, p *viewProgress, attempt *internalv1.VerificationAttempt) (cost time.Duration) {
	var condition string
	var result *viewcheck.Result
	compare := func(ctx context.Context) (err error) {
		result, err = l.Checker.Verify(ctx, viewcheck.Request{View: def.Id, Where: condition, Wait: tickPatience})
		return err
	}
	known := l.records.get(catalog.Ancestor(def))
	err := l.measure(ctx, &cost, func(ctx context.Context) (err error) {
		if known.GetRows().GetOpen() {
			if condition = conditionOf(known.Rows); condition != "" && compare(ctx) == nil {
				return nil
			}
			condition = "" // a replacement may have renamed the column
		} else if condition, err = l.nextSlice(ctx, c, def, p); err != nil {
			return err
		}
		return compare(ctx)
	})
	if first := result; err == nil && first.Differs() && !known.GetRows().GetOpen() {
		err = cmp.Or(retry.Pause(ctx, confirmPause), l.measure(ctx, &cost, compare))
		if err == nil && !result.Differs() && result.Tick != 0 {
			l.Log.Warn(unconfirmed, "view", def.Name, "tick", first.Tick, "missing", first.Missing.Count, "extra", first.Extra.Count, "different", first.Different.Count)
		}
	}
	if err == nil {
		if p.finer > 0 && p.slice%coarserAfter == 0 {
			p.finer--
		}
		l.recordRows(ctx, def, condition, result)
		if attempt.Obstacle = obstacleOf(result); condition != "" && known.GetVerifiedUs() > 0 { // other slices can be verified
			attempt.Obstacle = ""
		}
		return cost
	}
	l.count(&l.metrics.Rows, false, false)
	l.Log.Debug("could not verify a view", "view", def.Name, "error", err)
	switch kind := fault.KindOf(err); {
	case fault.HasReason(err, reading.ReasonArchived):
		attempt.Obstacle, p.finer = "its input is in the archive; run VERIFY VIEW", p.finer+1
	case errors.Is(err, errTooSlow):
		attempt.Obstacle, p.finer = "its query takes too long for the background; run VERIFY VIEW", p.finer+2
	case fault.HasReason(err, reading.ReasonQueryMemory): // other statements have the memory
	case kind == fault.Exhausted:
		attempt.Obstacle, p.finer = "its query needs too much memory for the background; run VERIFY VIEW", p.finer+2
	case !fault.Retryable(err) && kind != fault.Canceled && kind != fault.Deadline:
		attempt.Obstacle = "the last attempt failed; VERIFY VIEW reports the error"
	}
	p.finer = min(p.finer, maxFiner)
	return cost
}

// nextSlice returns the condition for the next slice of a view.
func (l *loop) nextSlice(ctx context.Context, c *catalogcache.Snapshot, def *internalv1.ViewDef, p *viewProgress) (string, error) {
	totals := l.Checker.Stats.ViewTotals(ctx, 0)[def.Id]
	if totals == nil || totals.State != "live" {
		return "", nil // the check reports the state
	}
	count := min((totals.Rows/sliceRows+1)<<p.finer, maxSlices)
	p.slice++
	return l.condition(ctx, c, c.Objects[ids.StreamID(def.Id)], slice{p.slice % count, count})
}

var errTooSlow = errors.New("the check took too long")

// measure runs queries as a background statement, and adds their cost. That is the time which the scans and operators of all nodes have
// reported, and the elapsed time, which bounds the work that no meter covers.
func (l *loop) measure(ctx context.Context, cost *time.Duration, run func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	statement, began := l.Memory.Start(ctx, resource.Spec{Kind: resource.Statement, Background: true}), time.Now()
	defer statement.Close()
	err := statement.Explain(l.Scope.Guarded(func() error { return run(statement) })())
	took, cpu := time.Since(began), statement.Usage().CPU
	switch {
	case err == nil && took < tickPatience:
		*cost += took + cpu
	case err == nil: // it may have waited for a view that lags
		*cost += min(took, max(took-tickPatience, cpu)) + cpu
	case ctx.Err() == context.DeadlineExceeded && cpu > checkTimeout/100:
		err = errTooSlow
		fallthrough
	default: // the other nodes have not reported, and the time may have been spent waiting for one that is down
		*cost += cpu * time.Duration(1+len(l.Applied.State().GetMembers()))
	}
	return err
}
