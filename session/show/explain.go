package show

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/explain"
	"github.com/millrace/millrace/sql/syntax"
)

func (ex *Executor) Explain(ctx context.Context, st *syntax.ExplainStatement, effects []string, out result.Output) (string, error) {
	var doc explain.Document
	lines, err := ex.explained(ctx, st, &doc)
	if err != nil {
		return "", err
	}
	lines = append(lines, effects...)
	if st.JSON {
		doc.Text = lines
		return explainJSON(doc, out)
	}
	rows := record.NewDelta(explainFields, len(lines))
	for _, line := range lines {
		rows.Cols[0].AppendString(line)
		rows.N++
	}
	if err := out.Schema(explainFields); err != nil {
		return "", err
	}
	return "EXPLAIN", out.Rows(rows)
}

// explainJSON runs EXPLAIN (FORMAT JSON).
func explainJSON(doc explain.Document, out result.Output) (string, error) {
	text, err := doc.JSON()
	if err != nil {
		return "", err
	}
	rows := record.NewDelta(explainJSONFields, 1)
	rows.Cols[0].AppendBytes(text)
	rows.N++
	if err := out.Schema(explainJSONFields); err != nil {
		return "", err
	}
	return "EXPLAIN", out.Rows(rows)
}

// explained returns the text of EXPLAIN, and stores the rest of its JSON form in doc.
func (ex *Executor) explained(ctx context.Context, st *syntax.ExplainStatement, doc *explain.Document) ([]string, error) {
	if st.Statement == nil {
		o, err := resolve.Plan(ctx, ex.names, func(c sql.Catalog) (*sql.Object, error) { return compile.ExplainedObject(st, c) })
		if err != nil {
			return nil, err
		}
		lines := explain.Plan(o.Plan)
		if st.Analyze {
			lines, err = ex.explainView(ctx, o)
		}
		c := ex.catalog.Snapshot()
		if advice := compile.RebuildAdvice(o, ex.names.AsOwner(c, o), ex.names.NewJoins(ctx, c.ViewWidth(o.ID))); advice != "" {
			lines = append(lines, advice)
		}
		if advice := ex.names.HotKeyAdvice(ctx, o); advice != "" {
			lines = append(lines, advice)
		}
		return lines, err
	}
	switch inner := st.Statement.(type) {
	case *syntax.Merge:
		return ex.explainMerge(ctx, inner)
	case *syntax.ChangeView, *syntax.RebuildView: // they have only effects
		return nil, nil
	case *syntax.ExecutePrepared:
		return nil, result.ErrNeedsConnection
	}
	p, uses, err := resolve.PlanUses(ctx, ex.names, func(c sql.Catalog) (*plan.Plan, error) {
		if view, ok := st.Statement.(*syntax.CreateView); ok {
			p, _, err := compile.PlanCosted(view, c, ex.names.JoinsFor(ctx, view))
			if err == nil {
				ex.names.SplitHotKeysFor(ctx, p, view)
			}
			return p, err
		}
		return compile.PlanExplain(st, c)
	})
	if err != nil {
		return nil, err
	}
	filtered := slices.ContainsFunc(uses, resolve.Use.HidesRows)
	_, doc.Query = st.Statement.(*syntax.Select)
	if doc.Plan, doc.Size = p, ex.sizes(ctx, filtered); st.Analyze {
		doc.Run = &explain.Run{Hidden: filtered}
		return ex.explainRun(ctx, p, doc.Run)
	}
	return explain.Plan(p), nil
}

// sizes returns a function that describes scanned relations. If policies filter a query's input, the row counts would include hidden rows.
func (ex *Executor) sizes(ctx context.Context, filtered bool) func(*plan.Scan) explain.Size {
	c := ex.catalog.Snapshot()
	counts := sync.OnceValue(func() map[uint64]int64 {
		if filtered || ex.names.Counter == nil {
			return nil
		}
		return ex.names.Counter.RowCounts(ctx, c)
	})
	return func(s *plan.Scan) explain.Size {
		size := explain.Size{Rows: -1}
		if o := c.Objects[ids.StreamID(s.Object)]; o != nil && o.Plan != nil {
			size.KeyColumns = len(o.Plan.Key)
		}
		if s.Kind == plan.ScanStream || s.Kind == plan.ScanView {
			if rows, known := counts()[s.Object]; known {
				size.Rows = rows
			}
		}
		return size
	}
}

// explainMerge returns the plan of each branch of MERGE.
func (ex *Executor) explainMerge(ctx context.Context, st *syntax.Merge) (lines []string, err error) {
	for _, branch := range st.Branches {
		p, err := resolve.Plan(ctx, ex.names, func(c sql.Catalog) (*plan.Plan, error) {
			return compile.PlanExplain(&syntax.ExplainStatement{Statement: branch}, c)
		})
		if err != nil {
			return nil, err
		}
		lines = append(lines, authz.StatementTag(branch)+" of MERGE:")
		for _, line := range explain.Plan(p) {
			lines = append(lines, "  "+line)
		}
	}
	return lines, nil
}

// explainRun runs a query for EXPLAIN ANALYZE, and fills in run. If policies filter its input, the counts of its operators would include hidden rows.
func (ex *Executor) explainRun(ctx context.Context, p *plan.Plan, run *explain.Run) ([]string, error) {
	began := time.Now()
	l, err := ex.reader.QuerySnapshot(ctx, p)
	if err != nil {
		return nil, err
	}
	waited := time.Since(began)
	ex.reader.Seen = max(ex.reader.Seen, l.Tick)
	m := &reading.Measured{Stages: map[int][]uint64{}}
	l.Measure = m
	var rows int64
	err = ex.reader.Run(ctx, p, l, func(d *record.Delta) error {
		if rows == 0 {
			run.FirstRow = time.Since(began)
		}
		for i := range d.N {
			rows += d.Weight(i)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if run.Rows, run.Total, run.Stages = uint64(rows), time.Since(began), m.Stages; rows == 0 {
		run.FirstRow = run.Total
	}
	if run.Hidden {
		return append([]string{fmt.Sprintf("%d rows; row-level security hides the other measurements", rows)}, explain.Plan(p)...), nil
	}
	head := fmt.Sprintf("%d rows at tick %d in %.3f ms, of which %.3f ms to find the tick", rows, l.Tick, explain.Milliseconds(run.Total), explain.Milliseconds(waited))
	if l.Placement != "" {
		head += "; " + l.Placement
	}
	if m.Spilled > 0 {
		head += fmt.Sprintf("; spilled to %d KiB on disk", m.Spilled>>10)
	}
	if m.Nodes > 0 {
		head += fmt.Sprintf("; spread over %d nodes", m.Nodes)
	}
	op := func(stage, op int) string {
		if g := m.Stages[stage]; op < len(g) {
			if scan := m.ScanText(stage); scan != "" && p.Stages[stage].Ops[op].Kind == plan.OpScan {
				return fmt.Sprintf("%d rows; %s", g[op], scan)
			}
			return fmt.Sprintf("%d rows", g[op])
		}
		return ""
	}
	return append([]string{head}, explain.With(p, explain.Measured{Counts: op})...), nil
}
