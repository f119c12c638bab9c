package dml

import (
	"slices"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// numberRows says which columns of the rows are to be numbered, and refuses values where there may be none. As the rows come with NULL where a number
// is to be, one that is written there is refused now.
func numberRows(s *syntax.Insert, ch *Change, targets []int) error {
	for _, col := range NumberedColumns(ch.Table) {
		if err := numberColumn(s, ch, targets, col); err != nil {
			return err
		}
	}
	return nil
}

func numberColumn(s *syntax.Insert, ch *Change, targets []int, col int) error {
	at := slices.Index(targets, col)
	name := ch.Table.Columns[col].Name
	always := ch.Table.Stream.Columns[col].Identity == millracev1.Identity_IDENTITY_ALWAYS && !s.Overriding
	refused := func(pos int) error {
		return s.Src.Fail(pos, "428C9", "use OVERRIDING SYSTEM VALUE to override", "cannot insert a non-DEFAULT value into column %q", name)
	}
	if s.Renumbered {
		ch.Numbered = append(ch.Numbered, col)
		return nil
	}
	if s.Query != nil {
		if at >= 0 {
			if always {
				return refused(s.StreamAt)
			}
			return nil
		}
		ch.Numbered = append(ch.Numbered, col)
		return nil
	}
	for _, row := range s.Rows {
		if at < 0 || at >= len(row) {
			continue
		}
		if _, ok := row[at].(*syntax.DefaultValue); ok {
			continue
		}
		if always {
			return refused(row[at].Pos())
		}
		if l, ok := row[at].(*syntax.Constant); ok && l.Kind == syntax.LitNull {
			return s.Src.Fail(l.Pos(), "23502", "omit the column to have its value generated", "null value in column %q of relation %q violates not-null constraint", name, ch.Table.Name)
		}
	}
	if leavesOut(s, at) {
		ch.Numbered = append(ch.Numbered, col)
	}
	return nil
}

// leavesOut tells whether a row of VALUES has nothing of its own for the target at a place; -1: it isn't among them. Where each has, a NULL that
// comes by a parameter is one.
func leavesOut(s *syntax.Insert, at int) bool {
	return at < 0 || len(s.Rows) == 0 || slices.ContainsFunc(s.Rows, func(row []syntax.Expr) bool {
		if at >= len(row) {
			return true
		}
		_, ok := row[at].(*syntax.DefaultValue)
		return ok
	})
}

// RandomColumns returns the columns of a table whose DEFAULT is a random UUID.
func RandomColumns(obj *sql.Object) []int {
	var out []int
	for i, c := range obj.Stream.GetColumns() {
		if c.Default == syntax.RandomUUID && c.NotNull {
			out = append(out, i)
		}
	}
	return out
}

// markRandomColumns says which columns of the rows get random UUIDs, and refuses a NULL that is written there.
func markRandomColumns(s *syntax.Insert, ch *Change, targets []int) error {
	defaults := RandomColumns(ch.Table)
	for _, col := range defaults {
		if leavesOut(s, slices.Index(targets, col)) {
			ch.Random = append(ch.Random, col)
		}
	}
	for _, row := range s.Rows {
		for i, e := range row[:min(len(row), len(targets))] {
			if randomValue(ch.Table, targets[i], e) && !slices.Contains(ch.Random, targets[i]) {
				ch.Random = append(ch.Random, targets[i])
			}
			if l, ok := e.(*syntax.Constant); ok && l.Kind == syntax.LitNull && (slices.Contains(defaults, targets[i]) || slices.Contains(ch.Random, targets[i])) {
				return s.Src.Fail(l.Pos(), "23502", "omit the column to have a random value generated", "null value in column %q of relation %q violates not-null constraint", ch.Table.Columns[targets[i]].Name, ch.Table.Name)
			}
		}
	}
	return nil
}

// randomValue tells whether e asks for a random UUID in column i of a table, which is put there like its DEFAULT.
func randomValue(obj *sql.Object, i int, e syntax.Expr) bool {
	return syntax.IsRandomUUID(e) && obj.Kind == syntax.ObjectTable && obj.Columns[i].Type == record.UUID && obj.Stream.Columns[i].NotNull
}

// NumberedColumns returns the indexes of a table's serial and identity columns.
func NumberedColumns(obj *sql.Object) []int {
	var out []int
	for i, c := range obj.Stream.GetColumns() {
		if c.Identity != millracev1.Identity_IDENTITY_UNSPECIFIED {
			out = append(out, i)
		}
	}
	return out
}
