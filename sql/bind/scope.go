package bind

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// scopeColumn is a column that the expressions of one query may name.
type scopeColumn struct {
	scanned bool   // it comes directly from a relation; set only for columnReferences
	table   string // alias or name of the relation
	name    string
	typ     record.Type
	id      int
	hidden  bool // usable when named, not in *
	// qualified: usable with its table's name alone, because USING made another column of it.
	qualified bool
	denied    error // set if the role may not read the column
}

// scope is the columns of a query's FROM.
type scope struct {
	cols []scopeColumn
	// parent is the columns of the query around this one.
	parent *scope
	// none says why there are no columns, where that needs to be told.
	none string
}

func newScope(cols []scopeColumn) *scope { return &scope{cols: cols} }

// has tells whether a column of the scope itself has a name.
func (s *scope) has(name string) bool {
	return slices.ContainsFunc(s.cols, func(c scopeColumn) bool { return c.name == name })
}

// resolve returns the column that r names, in this scope or one around it.
func (s *scope) resolve(src *syntax.Source, r *syntax.ColumnRef) (*scopeColumn, error) {
	i, err := s.find(src, r)
	if err == nil {
		return &s.cols[i], nil
	}
	var e *fault.Error
	if s.parent == nil || errors.As(err, &e) && (e.GetSQLState() == syntax.StateAmbiguous || e.Kind == fault.Denied) {
		return nil, err
	}
	if c, perr := s.parent.resolve(src, r); perr == nil {
		return c, nil
	} else if len(s.cols) == 0 || fault.KindOf(perr) == fault.Denied {
		return nil, perr
	}
	return nil, err
}

// find returns the column that r names. Hidden columns give way to others of the same name.
func (s *scope) find(src *syntax.Source, r *syntax.ColumnRef) (int, error) {
	if r.Table != "" && !s.hasTable(r.Table) {
		return 0, s.unknownTable(src, r.Pos(), r.Table)
	}
	found, hidden := -1, -1
	for i := range s.cols { // few columns are looked for in most scopes, so that an index costs more than it saves
		c := &s.cols[i]
		switch {
		case c.name != r.Name:
		case r.Table != "" && c.table != r.Table, r.Table == "" && c.qualified:
		case c.hidden:
			hidden = i
		case found >= 0:
			return 0, src.Fail(r.Pos(), syntax.StateAmbiguous, "", "column reference %q is ambiguous", r.Name)
		default:
			found = i
		}
	}
	if found < 0 {
		found = hidden
	}
	if found < 0 {
		return 0, s.unknown(src, r)
	}
	return found, s.cols[found].denied
}

func (s *scope) unknown(src *syntax.Source, r *syntax.ColumnRef) error {
	if len(s.cols) == 0 {
		return src.Fail(r.Pos(), syntax.StateNoColumn, s.none, "unknown column %q", r.Name)
	}
	names := make([]string, len(s.cols))
	for i, c := range s.cols {
		names[i] = c.name
	}
	hint := syntax.Suggest(r.Name, names)
	if hint == "" && src.Text[r.Pos()] == '"' {
		hint = "string literals use single quotes: '" + r.Name + "'"
	}
	return src.Fail(r.Pos(), syntax.StateNoColumn, hint, "unknown column %q", r.Name)
}

func (s *scope) unknownTable(src *syntax.Source, pos int, name string) error {
	tables := s.tables()
	hint := syntax.Suggest(name, tables)
	if hint == "" && len(tables) == 1 && tables[0] != "" {
		hint = `in this query its alias is "` + tables[0] + `"`
	}
	return src.Fail(pos, syntax.StateNoRelation, hint, "unknown table %q", name)
}

func (s *scope) hasTable(name string) bool {
	return slices.ContainsFunc(s.cols, func(c scopeColumn) bool { return c.table == name })
}

func (s *scope) tables() []string {
	var out []string
	for _, c := range s.cols {
		if !slices.Contains(out, c.table) {
			out = append(out, c.table)
		}
	}
	return out
}
