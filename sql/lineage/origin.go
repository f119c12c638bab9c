package lineage

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

const (
	// defaultFollowed and maxFollowed bound the records that TRACE ... TO follows, without and with LIMIT.
	defaultFollowed = 100
	maxFollowed     = 10_000
)

// origin is the relation whose records TRACE ... TO follows.
type origin struct {
	obj *sql.Object
	// names are the columns by which the views find a record. The condition's plan returns them after the result's first four columns.
	names []string
	// undecoded finds the dead letters that the condition may mean. It is nil for relations without any, or if the role may not read them.
	undecoded *plan.Plan
}

// bindOrigin plans the queries for the records that the condition selects.
func (s *Statement) bindOrigin() error {
	from := s.st.Relation()
	obj, err := s.lookup(from.Name, from.NameAt)
	if err != nil {
		return err
	}
	if !s.target.reads(s.target.root, obj.ID) {
		return s.st.Src.Fail(from.NameAt, syntax.StateWrongObject, "name a stream, table or materialized view that it reads", "%q does not depend on %q", s.target.obj.Name, obj.Name)
	}
	if s.limit > maxFollowed {
		return errTooMuch("TRACE ... TO follows at most %d records", maxFollowed)
	}
	if s.limit < 0 {
		s.limit = defaultFollowed
	}
	s.origin = &origin{obj: obj}
	if s.selected, err = s.planOrigin(); err != nil {
		return err
	}
	s.Plans = append(s.Plans, s.selected)
	if obj.Kind == syntax.ObjectStream && sql.Allow(s.catalog, obj, access.Select, nil) == nil {
		if s.origin.undecoded, err = s.planUndecoded(); s.origin.undecoded != nil {
			s.Plans = append(s.Plans, s.origin.undecoded)
		}
	}
	return err
}

// reads reports whether the rows of r can come from a relation.
func (v *view) reads(r *tree.Rel, object uint64) (found bool) {
	v.each(r, func(r *tree.Rel) {
		if in := v.inputs.Of(r); in != nil && !found {
			below := v.s.views[in.Object.ID]
			found = in.Object.ID == object || below != nil && below.reads(below.root, object)
		}
	})
	return found
}

func (s *Statement) planOrigin() (*plan.Plan, error) {
	a := s.analyzer()
	inputs := a.Trace(0)
	q, err := s.selectColumns(a, s.st.Relation(), nil)
	if err != nil {
		return nil, err
	}
	// The relation of FROM is bound before those of the condition's subqueries, so it has the lowest numbers.
	var scan *tree.Rel
	a.WalkAll(q.Rel, func(r *tree.Rel) {
		if inputs.Of(r) != nil && (scan == nil || r.Scan.Cols[0] < scan.Scan.Cols[0]) {
			scan = r
		}
	})
	in := inputs.Of(scan)
	shown, identity := pick(scan.Scan.Cols, readable(in)), (&view{inputs: inputs}).scanIdentity(scan)
	rel, outs, err := describeRecords(a, q.Rel, in, shown, identity)
	if err != nil {
		return nil, err
	}
	// The other columns let the planner read only the record's keys below a top-N or a window function.
	known := tree.Unique(slices.Concat(identity, slices.DeleteFunc(shown, func(id int) bool { return a.Cols.Of(id).Type == record.JSONB })))
	for _, id := range known {
		s.origin.names = append(s.origin.names, scan.Scan.Names[slices.Index(scan.Scan.Cols, id)])
	}
	q = queryOf(rel, slices.Concat(outs, known))
	for _, id := range identity {
		q.Sort = append(q.Sort, tree.SortColumn{ID: id, Desc: in.Object.Kind == syntax.ObjectStream})
	}
	q.Limit = s.limit + 1
	return planner.Select(&a.Analysis, q)
}

// planUndecoded applies the condition to the dead letters of a stream. One invalid field makes a JSON record a dead letter, so the other fields can
// still identify it. Each field that cannot be read is NULL.
func (s *Statement) planUndecoded() (*plan.Plan, error) {
	obj, from := s.origin.obj, *s.st.Relation()
	const errorColumn, rawColumn = "_dead_error", "_dead_raw"
	items := []string{"error AS " + errorColumn, "raw AS " + rawColumn}
	for _, c := range slices.Concat(obj.Columns, bind.HiddenColumns(obj.Columns)) {
		value := fmt.Sprintf("(raw::jsonb ->> %s)::%s", syntax.Literal(c.Name), c.Type)
		switch {
		case obj.Columns.Index(c.Name) < 0 && (c.Name == plan.ColPartition || c.Name == plan.ColOffset):
			value = c.Name
		case c.Type == record.JSONB:
			value = "raw::jsonb -> " + syntax.Literal(c.Name)
		case c.Type.IsArray() || c.Type == record.Row:
			continue
		}
		items = append(items, value+" AS "+syntax.QuoteName(c.Name))
	}
	parsed, err := parser.Parse("SELECT " + strings.Join(items, ", ") + " FROM dead_letters('stream')")
	if err != nil {
		return nil, err
	}
	fields := parsed[0].(*syntax.Select)
	fields.From[0].Name, fields.From[0].NameAt, fields.From[0].Past = from.Name, from.NameAt, from.Past
	a := s.analyzer()
	a.AsView = true // a failed cast is NULL
	names := []string{plan.ColPartition, plan.ColOffset, rawColumn, errorColumn}
	letters := &syntax.FromItem{At: from.At, Kind: syntax.FromSubquery, Sub: fields, Alias: syntax.TableName(&from)}
	q, err := s.selectColumns(a, letters, names)
	if err != nil { // the condition uses a column that a dead letter cannot have
		return nil, nil
	}
	q.Sort, q.Limit = []tree.SortColumn{{ID: q.Outs[1].ID, Desc: true}, {ID: q.Outs[0].ID}}, s.limit+1
	return planner.Select(&a.Analysis, q)
}
