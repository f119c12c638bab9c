package ddl

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
)

// When a column gets a wider declaration, the views above it follow: each is planned again with the new columns of its inputs, and takes the
// declarations of that plan. Operators compute with the full type, so a materialized view can nearly always keep its plan and its state.

// retypedReaders is what becomes of the views above a relation.
type retypedReaders struct {
	command   *internalv1.Retyping // nil if no declaration changes
	column    string               // one that gets a wider declaration
	warnings  []string             // for the materialized views that keep a plan for the old type
	unchecked []*sql.Object        // those that must be replaced, because their plans could store values that their columns cannot hold
}

// retyping returns what the views above a relation need after changes.
func (al *Alterer) retyping(c *catalogcache.Snapshot, relation string, changes []*internalv1.ColumnChange) (r retypedReaders, _ error) {
	of, ok := c.Lookup(relation)
	if !ok {
		return r, nil
	}
	columns, changed := slices.Clone(of.Columns), ""
	for _, ch := range changes {
		if set, ok := ch.What.(*internalv1.ColumnChange_SetDeclared); ok && columns.Index(ch.Column) >= 0 {
			f := &columns[columns.Index(ch.Column)]
			// Readers keep a wider declaration, because their history may have such values.
			if declared, _ := record.ParseDeclared(set.SetDeclared); declared.Widens(f.Declared) {
				f.Declared, changed = declared, ch.Column
			}
		}
	}
	converted, err := al.conversionOf(c, of, changes)
	if _, converted := convertedColumns(of, changes); err != nil || changed == "" && len(converted) == 0 {
		return r, err
	}
	out, after := &internalv1.Retyping{NextObject: c.State.NextObjectId}, withWiderColumns(c, of, columns)
	for _, n := range catalog.Downstream(c.Graph, of.ID) {
		if n.Class == depgraph.ChangeStream || changed == "" {
			continue
		}
		view := viewIn(c, n)
		next, reported, fit, err := al.replanTypes(c, after, n)
		if fit == planUnchecked {
			r.unchecked = append(r.unchecked, view)
		} else if fit == planOutdated {
			r.warnings = append(r.warnings, fmt.Sprintf("%s %q keeps its plan for the old type of column %q, so a result that does not fit is NULL and counts as an error; "+
				"replace it to use the new type", n.Class, c.ShortName(n.Name), changed))
		}
		if err != nil {
			return r, fault.SQL(fault.Unsupported, "0A000", "cannot change the type of column %q of %q, because %s %q relies on the current type: %v; drop it, change the type, and create it again",
				changed, c.ShortName(relation), n.Class, c.ShortName(n.Name), err)
		}
		declared := declarationsOf(next)
		wider := catalog.WiderColumns(catalogcache.ColumnsOf(view.Columns), declared)
		if wider != nil {
			after = withWiderColumns(after, viewIn(after, n), catalogcache.SchemaOf(wider)) // view may pin its inputs as they were
		}
		if wider != nil || reported != nil {
			text := &internalv1.ViewText{Object: n.ID, Digest: catalog.DigestOf(view.Text)}
			out.Views = append(out.Views, &internalv1.Retyping_View{View: text, Declared: declared, Reported: reported})
		}
	}
	out.Views = append(out.Views, converted.plain...)
	r.command, r.column = out, changed
	return r, nil
}

func declarationsOf(columns record.Schema) (declared []string) {
	for _, f := range columns {
		declared = append(declared, f.Declared.String())
	}
	return declared
}

// retypingWarnings returns the warnings of retyping for a job, which may be nil.
func (al *Alterer) retypingWarnings(job *internalv1.StartJob) (all []string) {
	for _, step := range job.GetPlan().GetSteps() {
		for _, cmd := range step.Changes {
			if alter := cmd.GetAlterColumns(); alter != nil {
				r, _ := al.retyping(al.catalog.Snapshot(), alter.Name, alter.Changes) // the job reports the error
				all = append(all, r.warnings...)
			}
		}
	}
	return all
}

func viewIn(c *catalogcache.Snapshot, n depgraph.Node) *sql.Object {
	if n.Class == depgraph.PlainView {
		return c.ByName[n.Name]
	}
	return c.Objects[ids.StreamID(n.ID)]
}

// withWiderColumns returns a catalog for planning, in which a relation and its change stream have wider columns.
func withWiderColumns(c *catalogcache.Snapshot, of *sql.Object, columns record.Schema) *catalogcache.Snapshot {
	if stream := c.ByName[of.Changelog]; stream != nil {
		if wider := catalog.WiderChangeStream(catalogcache.ColumnsOf(stream.Columns), catalogcache.ColumnsOf(columns)); wider != nil {
			c = c.WithColumns(stream, catalogcache.SchemaOf(wider))
		}
	}
	return c.WithColumns(of, columns)
}

// planFit says whether the stored plan of a materialized view suits the wider columns of its input.
type planFit int

const (
	planFits      planFit = iota
	planOutdated          // the view would get another plan
	planUnchecked         // that plan has a range check which the old type made unnecessary
)

// replanTypes returns the columns of a view in the catalog after, and for a plain view those that queries report. It returns nothing for a view
// whose text could not be planned before either.
func (al *Alterer) replanTypes(before, after *catalogcache.Snapshot, n depgraph.Node) (columns record.Schema, reported []string, _ planFit, err error) {
	view := viewIn(before, n)
	was, _, err := compile.Replan(view, al.node.Names(before))
	if err != nil {
		return nil, nil, planFits, nil
	}
	if n.Class == depgraph.PlainView {
		columns, reported, err = compile.RecheckPlainView(viewIn(after, n), al.node.Names(after))
		return columns, reported, planFits, err
	}
	is, _, err := compile.Replan(viewIn(after, n), al.node.Names(after))
	if err != nil {
		return nil, nil, planFits, err
	}
	if sameOperators(was, is) {
		return is.Output, nil, planFits, nil
	}
	for i, f := range is.Output {
		if f.Type != was.Output[i].Type {
			return nil, nil, planFits, fmt.Errorf("its column %q would get another type", f.Name)
		}
	}
	if addsRangeCheck(was, is) {
		return is.Output, nil, planUnchecked, nil
	}
	return is.Output, nil, planOutdated, nil
}

// addsRangeCheck reports whether a plan checks values for a narrow column that an earlier plan stores unchecked.
func addsRangeCheck(was, is *plan.Plan) bool {
	for i, f := range is.Output[:min(len(is.Output), len(was.Output))] {
		if f.Declared.Narrows() && is.Unchecked(i) < was.Unchecked(i) {
			return true
		}
	}
	return false
}

// lacksRangeCheck reports whether an interrupted statement has left a materialized view with a plan that addsRangeCheck rejects.
func (al *Alterer) lacksRangeCheck(c *catalogcache.Snapshot, view *sql.Object) bool {
	checks := func(p *plan.Plan) (n int) {
		p.HasExpr(func(e plan.Expr) bool {
			if e.Kind == plan.ExprCall && e.Func == "assign" {
				n++
			}
			return false
		})
		return n
	}
	// The plan of an earlier release may have other paths to its columns, but not fewer checks.
	is, _, err := compile.Replan(view, al.node.Names(c))
	return err == nil && checks(is) > checks(view.Plan) && addsRangeCheck(view.Plan, is)
}

// sameOperators reports whether two plans differ at most in the declarations of their columns.
func sameOperators(a, b *plan.Plan) bool {
	encode := func(p *plan.Plan) []byte {
		bare := &plan.Plan{Version: p.Version, Stages: slices.Clone(p.Stages)}
		for s := range bare.Stages {
			ops := slices.Clone(bare.Stages[s].Ops)
			for i := range ops {
				ops[i].Schema = nil // the operators determine the types
			}
			bare.Stages[s].Ops = ops
		}
		encoded, _ := json.Marshal(bare) // a failure counts as a difference
		return encoded
	}
	x := encode(a)
	return x != nil && bytes.Equal(x, encode(b))
}
