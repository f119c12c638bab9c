// Package tracing runs TRACE for a session: it chooses one tick, and runs the plans that package lineage derives at that tick.
package tracing

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/cluster/viewcheck"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/lineage"
	"github.com/millrace/millrace/sql/syntax"
)

// Stats reports which inputs of a view have lost records.
type Stats interface {
	CensusFor(ctx context.Context, c *catalogcache.Snapshot, view uint64) stats.Census
}

// Executor runs TRACE for one session.
type Executor struct {
	Catalog *catalogcache.Applied
	Stats   Stats
	Names   *resolve.Resolver
	Reader  *txn.Reader
}

// maxReplans bounds how often a statement is bound again because one of its views was replaced.
const maxReplans = 3

// Trace runs the statement, and returns its tag.
func (ex *Executor) Trace(ctx context.Context, st *syntax.Trace, out result.Output) (string, error) {
	run, err := ex.Open(ctx, st)
	if err != nil {
		return "", err
	}
	return run(ctx, out)
}

// Open binds the statement and chooses its tick. The result may run once, while the session executes other statements.
func (ex *Executor) Open(ctx context.Context, st *syntax.Trace) (run func(context.Context, result.Output) (string, error), err error) {
	bound, layout, err := ex.bind(ctx, st)
	for try := 0; reading.IsReplaced(err) && try < maxReplans; try++ {
		if err = ex.Catalog.Sync(ctx); err == nil {
			bound, layout, err = ex.bind(ctx, st)
		}
	}
	if err != nil {
		return nil, err
	}
	ex.Reader.Seen = max(ex.Reader.Seen, layout.Tick)
	return func(ctx context.Context, out result.Output) (string, error) {
		return write(bound, &snapshot{ex, ex.Reader.LimitMemory(ctx), layout, map[uint64][]string{}, map[uint64]bool{}}, lineage.Columns(st), out)
	}, nil
}

// write sends the result of a statement, and then its warnings.
func write(bound *lineage.Statement, at *snapshot, columns record.Schema, out result.Output) (string, error) {
	rows, started := 0, false
	start := func() error { // an early error is not preceded by a header
		if started {
			return nil
		}
		started = true
		return out.Schema(columns)
	}
	warnings, err := bound.Run(at, func(d *record.Delta) error {
		if err := start(); err != nil || d.N == 0 {
			return err
		}
		rows += d.N
		return out.Rows(d)
	})
	if err == nil {
		err = start()
	}
	if err == nil {
		err = result.Warn(out, warnings)
	}
	return "SELECT " + strconv.Itoa(rows), err
}

// bind checks a statement, and chooses a tick at which all its relations can be read.
func (ex *Executor) bind(ctx context.Context, st *syntax.Trace) (*lineage.Statement, *reading.Snapshot, error) {
	bound, err := resolve.Plan(ctx, ex.Names, func(c sql.Catalog) (*lineage.Statement, error) { return lineage.Bind(st, c) })
	if err != nil {
		return nil, nil, err
	}
	var inputs []reading.Input
	for _, p := range bound.Plans {
		for _, in := range reading.InputsOf(p) {
			if !slices.Contains(inputs, in) {
				inputs = append(inputs, in)
			}
		}
	}
	layout, err := ex.Reader.SnapshotOf(ctx, inputs)
	return bound, layout, err
}

// snapshot is the cluster at the tick of one statement. It implements lineage.Cluster.
type snapshot struct {
	*Executor
	ctx    context.Context
	layout *reading.Snapshot
	losses map[uint64][]string // by view
	late   map[uint64]bool     // the results of JoinDropsLate, by view
}

func (s *snapshot) Tick() uint64 { return uint64(s.layout.Tick) }

func (s *snapshot) Query(p *plan.Plan, emit func(*record.Delta) error) error {
	l := *s.layout // a query modifies it
	if p.ReadsSystem() {
		l.System = s.Names.SystemCatalog(p)
	}
	if reading.DropsLate(p) {
		l.Late = new(atomic.Int64)
	}
	return s.Reader.Run(s.ctx, p, &l, emit)
}

func (s *snapshot) JoinDropsLate(view *sql.Object) bool {
	drops, known := s.late[view.ID]
	if known || !slices.ContainsFunc(view.Plan.Stages, func(stage plan.Stage) bool {
		return slices.ContainsFunc(stage.Ops, func(op plan.Op) bool { return op.Join != nil && op.Join.LeftLate != nil })
	}) {
		return drops
	}
	c := s.Catalog.Snapshot()
	census, def := s.Stats.CensusFor(s.ctx, c, view.ID), c.Views[ids.StreamID(view.ID)]
	// The count of late rows does not include those of the views whose state this one has taken over.
	totals := census.Views[view.ID]
	s.late[view.ID] = totals == nil || census.Missing > 0 || totals.Late > 0 || def.GetInheritance() != nil || def.GetWidening() != nil
	return s.late[view.ID]
}

func (s *snapshot) HasCurrentPlan(view *sql.Object) bool {
	return viewcheck.HasCurrentPlan(s.Catalog.Snapshot(), view)
}

func (s *snapshot) Losses(view *sql.Object) []string {
	if known, ok := s.losses[view.ID]; ok {
		return known
	}
	c := s.Catalog.Snapshot()
	def := c.Views[ids.StreamID(view.ID)]
	if def == nil {
		return []string{fmt.Sprintf("%q was dropped or replaced meanwhile", view.Name)}
	}
	// The nodes are asked only if the catalog allows a loss.
	losses := stats.Census{Missing: 1}.Losses(c, def, s.Tick())
	if len(losses) > 0 {
		losses = s.Stats.CensusFor(s.ctx, c, view.ID).Losses(c, def, s.Tick())
	}
	var out []string
	for _, loss := range losses {
		if loss.Cause == stats.LossTrimmed || loss.Cause == stats.LossExpired {
			out = append(out, fmt.Sprintf("input has expired (rows of %q have been %s)", loss.Name, loss.Cause))
		} else {
			out = append(out, fmt.Sprintf("rows of %q have been %s", loss.Name, loss.Cause))
		}
	}
	switch {
	case def.Incomplete != "":
		out = append(out, fmt.Sprintf("%q has set keys aside", view.Name))
	case len(out) == 0 && (def.Inheritance.GetIrreproducible() || def.Inheritance.GetContinuedTick() != 0):
		out = append(out, fmt.Sprintf("%q has results of an earlier definition, or of late records", view.Name))
	}
	s.losses[view.ID] = out
	return out
}
