package lineage

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

const (
	// maxRows bounds the rows that one step passes to the next. The records that a trace returns are not among them.
	maxRows = 100_000
	// maxRowBytes bounds the text and other variable-length values of those rows.
	maxRowBytes = 32 << 20
	// maxQueries bounds the plans of one statement. Their number doubles with each view that reads another one twice.
	maxQueries = 2000
)

// Columns returns the result's columns.
func Columns(st *syntax.Trace) record.Schema {
	out := record.Schema{{Name: "relation", Type: record.Text}, {Name: "partition", Type: record.BigInt}, {Name: "offset", Type: record.BigInt}, {Name: "record", Type: record.JSONB}}
	if st.View != "" {
		for _, name := range []string{"outcome", "view", "step", "detail"} {
			out = append(out, record.Field{Name: name, Type: record.Text})
		}
	}
	return out
}

// Cluster runs the plans of a Statement.
type Cluster interface {
	// Query runs a plan. All calls read the same tick.
	Query(p *plan.Plan, emit func(*record.Delta) error) error
	// Tick returns that tick.
	Tick() uint64
	// Losses says why the present input of a view may not produce its rows, as clauses of a warning. It covers the queries that have run.
	Losses(view *sql.Object) []string
	// JoinDropsLate reports whether an interval join of a view may have dropped rows that its query joins.
	JoinDropsLate(view *sql.Object) bool
	// HasCurrentPlan reports whether the text of a view still means what the view computes.
	HasCurrentPlan(view *sql.Object) bool
}

// Statement is a bound TRACE. It can run once.
type Statement struct {
	st      *syntax.Trace
	catalog sql.Catalog
	asOf    uint64 // 0 without AS OF
	limit   int64  // negative without LIMIT

	target *view
	views  map[uint64]*view
	// Plans read every relation that the statement may read. They are for choosing its tick.
	Plans []*plan.Plan

	selected *plan.Plan // the rows that the condition selects
	origin   *origin    // with TO

	cluster  Cluster
	queries  int
	warnings []string
}

// Bind checks a statement and the role's privileges on all relations below its view.
func Bind(st *syntax.Trace, c sql.Catalog) (*Statement, error) {
	s := &Statement{st: st, catalog: c, views: map[uint64]*view{}}
	a := s.analyzer()
	q, err := a.Query(st.Rows)
	if err != nil {
		return nil, err
	}
	from := st.Relation()
	if from.Past != nil {
		if s.asOf, err = a.TickOf(from.Past); err != nil {
			return nil, err
		}
	}
	name, at := from.Name, from.NameAt
	if s.limit = q.Limit; st.View != "" {
		name, at = st.View, st.ViewAt
	}
	obj, err := s.lookup(name, at)
	if err != nil {
		return nil, err
	}
	if !isView(obj) {
		hint := "SELECT returns its rows, and TRACE " + syntax.NameText(obj.Bare()) + " WHERE condition TO view follows them"
		if st.View != "" || obj.Kind == syntax.ObjectPlainView {
			hint = ""
		}
		return nil, st.Src.Fail(at, syntax.StateWrongObject, hint, "%q is %s, but TRACE requires a materialized view or an alert", name, obj.Kind.One())
	}
	if s.target, err = s.bindView(obj); err != nil {
		return nil, err
	}
	if st.View != "" {
		return s, s.bindOrigin()
	}
	return s, s.bindSelected(obj)
}

func (s *Statement) analyzer() *bind.Analyzer {
	return bind.NewAnalyzer(s.st.Src, s.catalog, typing.ParametersOf(s.st.Base))
}

func (s *Statement) lookup(name string, at int) (*sql.Object, error) {
	obj, ok := sql.FindRelation(s.st.Src, s.catalog, at, name)
	if !ok {
		return nil, s.st.Src.Fail(at, syntax.StateNoRelation, syntax.Suggest(name, s.catalog.Names()), "unknown stream or view %q", name)
	}
	return obj, nil
}

func isView(obj *sql.Object) bool {
	return obj.Kind == syntax.ObjectView || obj.Kind == syntax.ObjectAlert
}

// selectColumns binds a query for some columns of the rows of a relation that the statement's condition selects.
func (s *Statement) selectColumns(a *bind.Analyzer, from *syntax.FromItem, names []string) (*tree.Query, error) {
	q := &syntax.Select{Base: s.st.Base, At: s.st.Rows.At, From: []*syntax.FromItem{from}, Where: s.st.Rows.Where}
	for _, name := range names {
		q.Items = append(q.Items, syntax.SelectItem{Expr: &syntax.ColumnRef{At: from.At, Name: name}})
	}
	if len(names) == 0 {
		q.Items = s.st.Rows.Items
	}
	return a.Query(q)
}

// bindSelected plans the query for the selected rows of a view.
func (s *Statement) bindSelected(obj *sql.Object) error {
	a := s.analyzer()
	q, err := s.selectColumns(a, s.st.Relation(), sql.ColumnNames(obj.Columns, s.target.identity()))
	if err != nil {
		return err
	}
	if s.selected, err = distinctPlan(a, q.Rel, q.IDs()); err == nil {
		s.Plans = append(s.Plans, s.selected)
	}
	return err
}

// Run passes the result's rows to emit, and returns the warnings about them.
func (s *Statement) Run(cluster Cluster, emit func(*record.Delta) error) (warnings []string, err error) {
	if s.cluster = cluster; s.origin != nil {
		err = s.followRecords(emit)
	} else {
		err = s.traceRows(emit)
	}
	return s.warnings, err
}

func (s *Statement) warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(s.warnings, text) {
		s.warnings = append(s.warnings, text)
	}
}

func errTooMuch(format string, args ...any) error {
	return fault.SQL(fault.Invalid, "54000", format, args...)
}
