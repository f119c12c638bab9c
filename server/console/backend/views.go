package backend

import (
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/server/console"
	"github.com/millrace/millrace/session"
	"github.com/millrace/millrace/session/panels"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// viewOf returns the console's list entry for a view or alert.
func (b *Backend) viewOf(ctx context.Context, c *catalogcache.Snapshot, o *sql.Object, totals *stats.ViewTotals) (console.View, stats.ViewStatus) {
	def := c.Views[ids.StreamID(o.ID)]
	st := b.Stats.ViewStatus(c, def, totals)
	who, _ := b.Auth.Who(ctx) // after an error, the zero identity may read nothing
	st.LastError = b.SQL.Redact(who, c, def, st.LastError)
	st.Stages = slices.Clone(st.Stages)
	for i, stage := range st.Stages {
		st.Stages[i] = proto.CloneOf(stage)
		for _, part := range st.Stages[i].GetParts() {
			part.LastError = b.SQL.Redact(who, c, def, part.LastError)
		}
	}
	lag, known := st.Lag.(int64)
	waits, _ := st.WaitsFor.(string)
	if st.State == "backfilling" && st.Covered > 0 && st.Progress*float64(c.ViewWidth(def.Id)) > float64(st.Covered)-1e-6 {
		st.State = "incomplete" // the reachable partitions have finished their backfill
	}
	var emitted uint64
	if n := len(st.Stages); n > 0 {
		emitted = st.Stages[n-1].RowsOut
	}
	return console.View{
		Emitted: emitted,
		Name:    o.Name, Alert: o.Kind == syntax.ObjectAlert, State: st.State, Lag: time.Duration(lag) * time.Millisecond, LagKnown: known,
		Rows: st.Rows, Errors: st.Errors, Late: st.Late, StateBytes: st.StateSize, Progress: st.Progress, WaitsFor: waits, LastError: st.LastError,
	}, st
}

// plainView returns the console's list entry for a view that is not materialized.
func plainView(o *sql.Object) console.View { return console.View{Name: o.Name, State: "plain"} }

// View implements console.Viewer.
func (b *Backend) View(ctx context.Context, name string) (*console.ViewDetail, error) {
	c := b.Applied.Snapshot()
	if c == nil {
		return nil, catalogcache.NotReady()
	}
	if !c.ForMonitors(name) || !b.Sees(ctx, "") {
		if err := b.Auth.Allow(ctx, access.Select, b.Auth.Relation(name)); err != nil {
			return nil, err
		}
	}
	o, ok := c.Lookup(name)
	if ok && o.Kind == syntax.ObjectPlainView {
		return &console.ViewDetail{View: plainView(o), Schema: o.Schema, Statement: o.Text, Columns: o.Columns}, nil
	}
	if !ok || o.Plan == nil || o.Kind != syntax.ObjectView && o.Kind != syntax.ObjectAlert {
		return nil, fault.New(fault.NotFound, "view or alert %q does not exist", name)
	}
	v, st := b.viewOf(ctx, c, o, b.Stats.ViewTotals(ctx, o.ID)[o.ID])
	last, _ := b.Coord.LastTick()
	d := c.Views[ids.StreamID(o.ID)]
	out := &console.ViewDetail{View: v, Schema: o.Schema, Statement: d.Sql, Columns: o.Columns, Key: o.Key, Plan: o.Plan, Stages: st.Stages, Holds: st.Culprit, Tick: ids.Tick(st.Tick), Newest: last}
	checked := b.Monitor.Verifier.Statuses(ctx)(d)
	out.Verified, out.Verification, out.Differs = checked.Verified, checked.Text, checked.Differs
	for _, other := range c.ByName {
		if (other.Kind == syntax.ObjectView || other.Kind == syntax.ObjectAlert) && scans(other.Plan, o.ID) && b.Sees(ctx, other.Name) {
			out.Readers = append(out.Readers, other.Name)
		}
	}
	slices.Sort(out.Readers)
	return out, nil
}

// ViewByID implements console.Viewer.
func (b *Backend) ViewByID(id uint64) *sql.Object {
	return b.Applied.Snapshot().Objects[ids.StreamID(id)]
}

// RelationByName implements console.Viewer.
func (b *Backend) RelationByName(name string) *sql.Object { return b.Applied.Snapshot().ByName[name] }

// scans reports whether a plan reads an object.
func scans(p *plan.Plan, id uint64) bool {
	return p != nil && slices.ContainsFunc(p.Stages, func(s plan.Stage) bool {
		return slices.ContainsFunc(s.Ops, func(op plan.Op) bool { return op.Scan != nil && op.Scan.Object == id })
	})
}

// Reads implements console.Viewer.
func (b *Backend) Reads(ctx context.Context, st *syntax.Select) (out console.QueryReads, err error) {
	who, err := b.Who(ctx)
	if err != nil {
		return out, err
	}
	s, err := session.Console(b.SQL, who)
	if err != nil {
		return out, err
	}
	defer s.Close()
	typed, err := parser.Copy(st, s.Meaning())
	if err != nil {
		return out, err
	}
	p, effects, err := s.Plan(ctx, typed.(*syntax.Select))
	if err != nil {
		return out, err
	}
	out.Moves = !panels.IsPure(p)
	out.Acts = slices.ContainsFunc(effects, func(name string) bool { return !strings.HasPrefix(name, "pg_sleep") })
	for _, s := range p.Stages {
		for _, op := range s.Ops {
			switch {
			case op.Scan == nil:
			case op.Scan.Kind != plan.ScanView:
				out.Moves = true
			case !slices.Contains(out.Views, op.Scan.Name):
				out.Views = append(out.Views, op.Scan.Name)
				o := b.ViewByID(op.Scan.Object)
				out.Moves = out.Moves || o != nil && o.Plan != nil && o.Plan.Retention > 0 // rows expire without a change
			}
		}
	}
	return out, nil
}
