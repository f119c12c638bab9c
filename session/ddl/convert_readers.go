package ddl

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
)

// A column that views read can get a type with another representation, such as NUMERIC for BIGINT. The views keep running with the old type, to
// which they convert new values, until the statement has replaced them.

// conversion is what the views above a relation need after some of its columns are converted.
type conversion struct {
	plain    []*internalv1.Retyping_View // the plain views whose columns get other types
	outdated []*sql.Object               // the materialized views and alerts that get other plans, each after its inputs
}

// convertedColumns returns the columns of a relation after changes, and the names of the converted ones.
func convertedColumns(of *sql.Object, changes []*internalv1.ColumnChange) (columns record.Schema, converted []string) {
	columns = slices.Clone(of.Columns)
	for _, ch := range changes {
		if at := columns.Index(ch.Column); at >= 0 && ch.GetConvert() != nil {
			columns[at].Type, _ = record.ParseType(ch.GetConvert().Type)
			columns[at].Declared, _ = record.ParseDeclared(ch.GetConvert().Declared)
			converted = append(converted, ch.Column)
		}
	}
	return columns, converted
}

// conversionOf plans the views above a relation with its converted columns. It fails if an object could not follow.
func (al *Alterer) conversionOf(c *catalogcache.Snapshot, of *sql.Object, changes []*internalv1.ColumnChange) (out conversion, _ error) {
	columns, converted := convertedColumns(of, changes)
	if len(converted) == 0 {
		return out, nil
	}
	// Downstream lists inputs first, so after has the new types of all that a view reads when it is planned.
	after, retyped := c.WithColumns(of, columns), []uint64{of.ID}
	// A STRUCT that only gains fields always converts to its old type, so materialized views keep that until they are replaced.
	extends := sameKinds(columns, of.Columns)
	for _, n := range catalog.Downstream(c.Graph, of.ID) {
		view := viewIn(c, n)
		if n.Class == depgraph.ChangeStream || view == nil || extends && n.Class != depgraph.PlainView {
			continue
		}
		was, _, err := compile.Replan(view, al.node.Names(c))
		if err != nil {
			return out, errCannotConvert(c, of, converted, n, "cannot be planned again: "+err.Error())
		}
		is, _, err := compile.Replan(viewIn(after, n), al.node.Names(after))
		if err != nil {
			return out, errCannotConvert(c, of, converted, n, "is not valid with the new type: "+err.Error())
		}
		columns, reported := is.Output, []string(nil)
		if n.Class == depgraph.PlainView {
			columns, reported, _ = compile.RecheckPlainView(viewIn(after, n), al.node.Names(after))
		} else if !sameOperators(was, is) || !sameTypes(was.Output, is.Output) || readsRetyped(c, view, of, changes) {
			out.outdated = append(out.outdated, view)
		}
		if sameTypes(columns, view.Columns) {
			continue
		}
		if after, retyped = after.WithColumns(viewIn(after, n), columns), append(retyped, n.ID); n.Class == depgraph.PlainView {
			text := &internalv1.ViewText{Object: n.ID, Digest: catalog.DigestOf(view.Text)}
			out.plain = append(out.plain, &internalv1.Retyping_View{View: text, Reported: reported, Columns: catalogcache.ColumnsOf(columns)})
		}
	}
	hidden := map[string]string{}
	for _, name := range converted {
		hidden[name] = noName + name
	}
	for _, id := range retyped {
		for _, n := range c.Graph.Readers(id) {
			if n.Class == depgraph.Policy && al.unaffectedBy(c, catalogcache.Reader{ID: n.ID, Name: n.Name, View: c.PolicyView(n.ID)}, of, hidden) {
				continue
			}
			if !n.IsMaterialized() && n.Class != depgraph.PlainView && n.Class != depgraph.Stream && (n.Class != depgraph.Queue || !extends) {
				return out, errCannotConvert(c, of, converted, n, "relies on the current type")
			}
		}
	}
	return out, nil
}

// sameKinds is sameTypes without regard to the fields of STRUCTs.
func sameKinds(a, b record.Schema) bool {
	return slices.EqualFunc(a, b, func(a, b record.Field) bool { return a.Type == b.Type })
}

func sameTypes(a, b record.Schema) bool {
	return slices.EqualFunc(a, b, func(a, b record.Field) bool {
		return a.Type == b.Type && !a.Declared.Extends(b.Declared) && !b.Declared.Extends(a.Declared)
	})
}

// readsRetyped reports whether the stored plan of a view may scan a converted column.
func readsRetyped(c *catalogcache.Snapshot, view, of *sql.Object, changes []*internalv1.ColumnChange) bool {
	for _, stage := range view.Plan.Stages {
		for _, op := range stage.Ops {
			if op.Scan == nil || c.Newest(c.Whole(op.Scan.Object)) != of.ID {
				continue
			}
			// A table's old rows have all columns, and would fail at a value that does not fit.
			if of.Kind == syntax.ObjectTable || hasOldColumns(c, c.Views[ids.StreamID(view.ID)]) || slices.ContainsFunc(changes, func(ch *internalv1.ColumnChange) bool {
				return ch.GetConvert() != nil && slices.Contains(op.Scan.Columns, ch.Column)
			}) {
				return true
			}
		}
	}
	return false
}

func errCannotConvert(c *catalogcache.Snapshot, of *sql.Object, columns []string, n depgraph.Node, why string) error {
	return fault.SQL(fault.Conflict, "2BP01", "cannot change the type of %s of %q because %s %q %s; replace or drop it first",
		nameColumns(columns), c.ShortName(of.Name), n.Class, c.ShortName(n.Name), why).WithReason(catalog.ReasonDependents)
}

func nameColumns(names []string) string {
	return "column " + strings.Join(formatEach("%q", names), " or ")
}

// checkConversion returns the views that an ALTER must replace afterwards. It fails if one of them would lose results.
func (al *Alterer) checkConversion(ctx context.Context, c *catalogcache.Snapshot, a *alteration) (outdated []*sql.Object, _ error) {
	changes, of := a.changes(), c.ByName[a.table.Name]
	needs, err := al.conversionOf(c, of, changes)
	if err != nil {
		return nil, err
	}
	widened, err := al.retyping(c, of.Name, changes)
	if err != nil {
		return nil, err
	}
	_, columns := convertedColumns(of, changes)
	if len(widened.unchecked) > 0 {
		needs.outdated, columns = append(needs.outdated, widened.unchecked...), append(columns, widened.column)
	}
	if len(needs.outdated) == 0 {
		return nil, nil
	}
	if al.views.dry && al.views.dryCensus == nil {
		return nil, errCannotConvert(c, of, columns, c.Graph.Node(needs.outdated[0].ID), "reads it")
	}
	job := a.plan(c).Plan
	al.listUnaffected(c, job)
	after, _, err := catalog.Rehearse(c.State, job)
	if err == nil {
		c, err = catalogcache.New(after, c, c.Time)
	}
	if err == nil {
		err = al.views.rehearseConverted(ctx, c, needs.outdated)
	}
	if fault.HasReason(err, catalog.ReasonDependents) {
		err = fault.SQL(fault.Conflict, "2BP01", "cannot change the type of %s of %q because %v; replace or drop it first",
			nameColumns(columns), c.ShortName(of.Name), err).WithReason(catalog.ReasonDependents)
	}
	return needs.outdated, err
}

// rehearseConverted plans what replaceConverted will do in c.
func (ex *Executor) rehearseConverted(ctx context.Context, c *catalogcache.Snapshot, views []*sql.Object) error {
	planned := map[uint64]bool{}
	for _, view := range views {
		if view = c.ByName[view.Name]; view == nil || planned[view.ID] {
			continue
		}
		_, s, err := ex.planConverted(ctx, c, view)
		if err != nil {
			return err
		}
		for _, o := range s.outcomes {
			planned[o.old.Id] = true
		}
	}
	return nil
}

// unconvertedViews returns the views that an earlier attempt of a statement has left with the old type of a column.
func (al *Alterer) unconvertedViews(c *catalogcache.Snapshot, st *syntax.AlterColumns) (views []*sql.Object) {
	of := c.ByName[st.Name]
	if of == nil {
		return nil
	}
	for _, n := range catalog.Downstream(c.Graph, of.ID) {
		if view := viewIn(c, n); n.IsMaterialized() && view != nil && (scansOldType(c, view, of) || al.lacksRangeCheck(c, view)) {
			views = append(views, view)
		}
	}
	return views
}

// scansOldType reports whether the plan of a view needs a column of a relation with an earlier type. It may know the column by an earlier name.
func scansOldType(c *catalogcache.Snapshot, view, of *sql.Object) bool {
	tick := catalog.PlannedTick(c.Views[ids.StreamID(view.ID)])
	for _, stage := range view.Plan.Stages {
		for _, op := range stage.Ops {
			if op.Scan == nil || c.Newest(c.Whole(op.Scan.Object)) != of.ID {
				continue
			}
			identities := columnIdentities(plannedColumns(c, op.Scan.Object, tick))
			for _, was := range convertedSince(c, op.Scan.Object, tick) {
				// A table's old rows have all columns.
				scans := of.Kind == syntax.ObjectTable || slices.ContainsFunc(op.Scan.Columns, func(name string) bool { return identities[name] == was.Name })
				if scans && was.Type.Elem() != record.Row {
					return true
				}
			}
		}
	}
	return false
}

// planConverted plans the replacement of a view whose input has been converted in c.
func (ex *Executor) planConverted(ctx context.Context, c *catalogcache.Snapshot, view *sql.Object) (*internalv1.CreateView, *succession, error) {
	create, err := ex.rebuildCommand(c, view, sameChoices(view))
	if err != nil {
		return nil, nil, err
	}
	var census stats.Census
	if !ex.dry {
		census = ex.census(ctx, c, view.ID, depgraph.InputsOf(create.Def)...)
	} else if census, err = ex.dryCensus(ctx); err != nil {
		return nil, nil, err
	}
	s, err := ex.planGroupIn(ctx, c, create, newSuccession(convertQuery, census))
	if o := s.firstLoss(); err == nil && o != nil {
		err = fault.SQL(fault.Conflict, "2BP01", "%s %q cannot keep its state (%s), and would lose %s", c.Graph.Node(o.old.Id).Class, c.ShortName(o.old.Name),
			cmp.Or(o.why, "its new plan would store other values"), strings.Join(o.describeLosses(), ", and ")).WithReason(catalog.ReasonDependents)
	}
	return create, s, err
}

// mustContinue returns why computing a view again could change its rows, or "".
func mustContinue(c *catalogcache.Snapshot, def *internalv1.ViewDef, census stats.Census) string {
	why := inexactRebuild(c, def, census)
	if why == "" && def.Pause != nil {
		return "it is paused"
	}
	return why
}

// replaceConverted replaces views with new plans of their texts, unless that has happened together with an input.
func (ex *Executor) replaceConverted(ctx context.Context, views []*sql.Object, out result.Output) error {
	for _, view := range views {
		err := ex.retryWhileReplaced(ctx, "", func(ctx context.Context) error {
			if err := ex.catalog.Sync(ctx); err != nil {
				return err
			}
			c := ex.catalog.Snapshot()
			if c.Objects[ids.StreamID(view.ID)] == nil || c.Newest(view.ID) != view.ID {
				return nil
			}
			create, s, err := ex.planConverted(ctx, c, c.Objects[ids.StreamID(view.ID)])
			if err == nil {
				_, err = ex.proposeReplacement(ctx, createViewCommand(create), s)
			}
			return err
		})
		if pending := catalog.Pending(ex.catalog.Snapshot().State, view.ID); err == nil && ex.dry && pending != nil {
			_, err = ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_SwapView{SwapView: &internalv1.SwapView{Id: pending.Id}}})
		} else if err == nil && !ex.dry {
			err = ex.awaitReplacement(ctx, &syntax.AlterReplacement{Kind: view.Kind, Name: view.Name, IfExists: true}, out)
		}
		if err != nil {
			return fault.Wrap(fault.KindOf(err), err, "the column has its new type, but %q still uses the old one; run the statement again", view.Name)
		}
	}
	return nil
}

// hasConvertedInput reports whether a column of a view's input has got another type since the view was planned.
func hasConvertedInput(c *catalogcache.Snapshot, def *internalv1.ViewDef) bool {
	return slices.ContainsFunc(depgraph.InputsOf(def), func(id uint64) bool { return len(convertedSince(c, id, catalog.PlannedTick(def))) > 0 })
}

// convertedSince returns the columns of an input that have got another type since a tick, as inherit.Input.Converted.
func convertedSince(c *catalogcache.Snapshot, input, tick uint64) map[string]record.Field {
	before, converted := plannedColumns(c, input, tick), map[string]record.Field{}
	for _, is := range plannedColumns(c, c.Newest(input), 0) {
		for _, was := range before {
			if was.Number != 0 && was.Number == is.Number && !formats.SameValues(was, is) {
				old := catalogcache.SchemaOf([]*millracev1.Column{was})[0]
				old.Name = columnIdentities(before)[was.Name]
				converted[is.Name] = old
			}
		}
	}
	return converted
}

// retypesReadColumn reports whether a statement changes the type of a column that another object reads.
func (al *Alterer) retypesReadColumn(st *syntax.AlterColumns) bool {
	c := al.catalog.Snapshot()
	of := c.ByName[st.Name]
	return of != nil && slices.ContainsFunc(st.Actions, func(a syntax.ColumnAction) bool {
		return a.What == syntax.ActionType && len(al.views.ColumnReaders(of, a.Name)) > 0
	})
}
