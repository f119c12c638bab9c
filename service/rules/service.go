package rules

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/service/promquery"
)

// PromQL runs the queries of users' rules, and appends their results, with the privileges of the node.
type PromQL interface {
	OwnSamples(ctx context.Context, stream string, samples *sample.Batch) error
	OwnPromQL(ctx context.Context, stream string, run func(context.Context, *promquery.Reader) error) error
}

// Deps is what a Service needs.
type Deps struct {
	Self    ids.NodeID
	Applied *catalogcache.Applied
	Scope   *lifetime.Scope
	Startup interface{ CaughtUp() bool } // false while the node replays outdated states
	Tables  *systable.Store
	PromQL  PromQL
	Log     *slog.Logger

	Interval       time.Duration     // of a group that has none; 0 is a minute
	ExternalLabels map[string]string // for templates
}

const (
	// maxEvaluations bounds the groups that a node evaluates at once.
	maxEvaluations = 8
	// evaluationTimeout bounds the evaluation of a group.
	evaluationTimeout = 10 * time.Minute
	// sweepEvery is how often one node removes what a node with an outdated catalog may have written for a dropped group.
	sweepEvery = time.Minute
	retryAfter = time.Second
)

// Service evaluates the groups that belong to this node, and reports on all groups.
type Service struct {
	Deps
	turns *semaphore.Weighted

	mu     sync.Mutex
	parsed map[string]parsedFile
}

type parsedFile struct {
	def    *internalv1.RuleFileDef
	groups []*Group
}

// New returns a Service that evaluates nothing until Run is called.
func New(d Deps) *Service { return &Service{Deps: d, turns: semaphore.NewWeighted(maxEvaluations)} }

// Groups returns the groups of the current catalog. A group is the same pointer as long as its file is unchanged.
func (s *Service) Groups() (all []*Group) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.parsed
	s.parsed = map[string]parsedFile{}
	for _, def := range s.Applied.State().GetRuleFiles() {
		file := before[def.Name]
		if file.def != def && !proto.Equal(file.def, def) {
			var err error
			if file.groups, err = parse(def, cmp.Or(s.Interval, defaultInterval)); err != nil { // the release that loaded it had another parser
				s.Log.Error("a stored rule file is no longer valid; load it again", "error", err)
			}
		}
		s.parsed[def.Name], all = parsedFile{def, file.groups}, append(all, file.groups...)
	}
	return all
}

// task is the goroutine of a group.
type task struct {
	*evaluator
	stop func() // waits for it
}

// Run evaluates rules until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	tasks := map[string]task{}
	defer s.reconcile(ctx, tasks, nil)
	for !s.Startup.CaughtUp() {
		if retry.Pause(ctx, retry.Soon) != nil {
			return nil
		}
	}
	var sweeping sync.WaitGroup
	defer sweeping.Wait()
	sweeping.Go(func() { s.runSweeps(ctx) })
	for {
		changed := s.Applied.NextState()
		s.reconcile(ctx, tasks, s.Groups())
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// reconcile starts and stops tasks for those of all groups that belong to this node.
func (s *Service) reconcile(ctx context.Context, tasks map[string]task, all []*Group) {
	c, defined := s.Applied.Snapshot(), map[string]bool{}
	for _, g := range all {
		key := g.key()
		old, running := tasks[key]
		owned := c.Owns(s.Self, key)
		if defined[key] = true; running && (!owned || old.group != g) {
			old.stop()
			delete(tasks, key)
		}
		if owned && (!running || old.group != g) {
			e := cmp.Or(old.evaluator, &evaluator{Service: s, written: map[string][]labels.Labels{}, backlogs: map[string]*backlog{}})
			e.group = g
			tasks[key] = task{e, start(ctx, func(ctx context.Context) { e.run(ctx, running) })}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(tasks)) {
		if t := tasks[key]; !defined[key] {
			t.stop()
			t.retire(ctx)
			delete(tasks, key)
		}
	}
}

func start(ctx context.Context, run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// retire ends the series and the instances of a dropped group. If that fails, the lookback period and the next sweep do.
func (e *evaluator) retire(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, retryAfter)
	defer cancel()
	if e.at = e.Applied.Snapshot().Time(); ctx.Err() == nil {
		_ = cmp.Or(e.endOthers(ctx, nil, nil), e.forget(ctx, e.group.key()))
	}
}

func (s *Service) runSweeps(ctx context.Context) {
	for retry.Pause(ctx, sweepEvery) == nil {
		c := s.Applied.Snapshot()
		if table := c.ByName[internaltable.RuleGroups]; table != nil && c.Internal(table) && c.Owns(s.Self, table.Name) {
			if err := s.sweep(ctx); err != nil {
				s.Log.Debug("cannot delete the state of dropped rules; retrying", "error", err)
			}
		}
	}
}

// run evaluates the group at its interval. The times continue those of the node that had it before. A changed group starts at once.
func (e *evaluator) run(ctx context.Context, changed bool) {
	for resumed := changed; ctx.Err() == nil; {
		var err error
		if !resumed {
			err = e.resume(ctx)
			resumed = err == nil
		} else if at, wait := e.next(changed); wait > 0 {
			_ = retry.Pause(ctx, wait)
		} else if err = e.evaluateInTurn(ctx, at); err == nil {
			changed = false
		}
		if err != nil && ctx.Err() == nil {
			e.Log.Info("cannot evaluate a group of rules; retrying", "file", e.group.File, "group", e.group.Name, "error", err)
			_ = retry.Pause(ctx, retryAfter)
		}
	}
}

func (e *evaluator) resume(ctx context.Context) error {
	last, err := load(ctx, e.evaluationTable().Current(), inGroup(e.group.key()))
	if len(last) > 0 {
		e.at, e.outcomes = last[0].At, last[0].Rules
	}
	for id, o := range e.outcomes { // even a restart or failover between two evaluations delays the senders
		o.Paused = cmp.Or(o.Paused, e.at)
		e.outcomes[id] = o
	}
	return err
}

// next returns the time of the next evaluation, and how long to wait for it. Like Prometheus, it skips the evaluations that it has missed.
func (e *evaluator) next(changed bool) (at time.Time, wait time.Duration) {
	now, interval := e.Applied.Snapshot().Time().Truncate(time.Millisecond), e.group.Interval
	if changed || e.at.IsZero() || e.at.Sub(now) > interval { // a wrong clock must not stop the group
		return now, 0
	}
	at = e.at.Add(max(now.Sub(e.at).Truncate(interval), interval))
	return at, at.Sub(now)
}

func (e *evaluator) evaluateInTurn(ctx context.Context, at time.Time) error {
	if err := e.turns.Acquire(ctx, 1); err != nil {
		return err
	}
	defer e.turns.Release(1)
	ctx, cancel := context.WithTimeout(ctx, evaluationTimeout)
	defer cancel()
	return e.Scope.Guarded(func() error { return e.evaluate(ctx, at) })()
}
