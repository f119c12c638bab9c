package define

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/typing"
)

// PlanTableAs returns the definition of the table's log, and the statement that fills it. Errors are those of PlanSelect and TableOf.
func PlanTableAs(s *syntax.CreateTableAs, c sql.Catalog) (def *streamv1.Stream, fill string, err error) {
	a := bind.NewAnalyzer(s.Query.Src, c, typing.ParametersOf(s.Query.Base))
	q, err := a.Query(s.Query)
	if err != nil {
		return nil, "", err
	}
	reported := compile.ReportedWhenStored(a, q)
	p, err := planner.Select(&a.Analysis, q)
	if err != nil {
		return nil, "", err
	}
	t := &syntax.CreateTable{CreateStream: syntax.CreateStream{Base: s.Base, Name: s.Name, NameAt: s.NameAt}}
	for i, f := range p.Output {
		col := syntax.ColumnDef{Name: f.Name, At: s.Query.At, Type: f.Type, Limit: f.Declared}
		if i < len(s.Columns) {
			col.Name, col.At = s.Columns[i].Name, s.Columns[i].Pos()
		}
		if col.Type == record.Unknown {
			col.Type = record.Text
		}
		if reported != nil {
			if col.JSON = reported[i].Kind == record.DeclaredJSON; reported[i].Kind == record.DeclaredInteger {
				col.Type = record.BigInt
			}
		}
		t.Columns = append(t.Columns, col)
	}
	if len(s.Columns) > len(p.Output) {
		return nil, "", s.Src.Fail(s.NameAt, syntax.StateSyntax, "", "too many column names were specified")
	}
	key, keyAt := s.Key, s.KeyAt
	if key == nil {
		query := *s.Query
		if query.Limit == nil && query.Offset == nil { // the order means nothing to a table, and a view has none
			query.OrderBy = nil
		}
		if v, _, err := compile.PlanView(&syntax.CreateView{Base: s.Base, Query: &query}, c); err == nil {
			for _, k := range v.Key {
				key = append(key, t.Columns[k].Name)
			}
		}
		keyAt = s.NameAt
	}
	for _, name := range slices.Compact(key) {
		t.Key = append(t.Key, syntax.ColumnRef{At: syntax.At(keyAt), Name: name})
	}
	def, err = TableOf(t)
	s.First = t.FirstNumber()
	return def, "INSERT INTO " + `"` + strings.ReplaceAll(s.Name, `"`, `""`) + `" ` + s.Query.Text(), err
}
