package sqltest

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// Catalog is a sql.Catalog in memory, with the objects by their stored names.
type Catalog map[string]*sql.Object

// Lookup implements sql.Catalog.
func (c Catalog) Lookup(name string) (*sql.Object, bool) {
	o, ok := c[name]
	return o, ok
}

// Names implements sql.Catalog.
func (c Catalog) Names() []string { return slices.Sorted(maps.Keys(c)) }

// Create runs CREATE STREAM, CREATE TABLE and CREATE VIEW statements. Any error fails the test.
func (c Catalog) Create(t testing.TB, text string) {
	t.Helper()
	list, err := parser.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	for _, st := range list {
		o := &sql.Object{ID: uint64(len(c) + 1), Text: st.Text()}
		switch st := st.(type) {
		case *syntax.CreateStream:
			o.Kind, o.Name, o.Columns = syntax.ObjectStream, st.Name, st.Schema()
			o.Stream, err = define.StreamOf(st)
		case *syntax.CreateTable:
			err = c.fillTable(o, st)
		case *syntax.CreatePlainView:
			o.Kind, o.Name = syntax.ObjectPlainView, st.Name
			o.Columns, o.DependsOn, err = compile.CheckPlainView(st, c)
		default:
			err = errors.New("the statement creates no stream, table or plain view")
		}
		if err != nil {
			t.Fatalf("%s: %v", st.Text(), err)
		}
		c[o.Name] = o
	}
}

func (c Catalog) fillTable(o *sql.Object, st *syntax.CreateTable) (err error) {
	if o.Stream, err = define.TableOf(st); err != nil {
		return err
	}
	o.Kind, o.Name, o.Columns, o.Stream.Id = syntax.ObjectTable, st.Name, st.Schema(), o.ID
	for _, name := range o.Stream.PrimaryKey {
		o.Key = append(o.Key, o.Columns.Index(name))
	}
	o.Plan = plan.TableRows(o.ID, o.Name, o.Columns, o.Key)
	keys, err := define.TableKeys(st, o.Name, c)
	if err != nil {
		return err
	}
	o.Uniques, o.References = keys.Uniques, keys.References
	return nil
}

// Parse parses one statement of type S. Any error fails the test.
func Parse[S syntax.Statement](t testing.TB, text string) S {
	t.Helper()
	list, err := parser.Parse(text)
	if err != nil || len(list) != 1 {
		t.Fatalf("%s: %d statements, error %v", text, len(list), err)
	}
	return list[0].(S)
}

// State returns the SQLSTATE of an error, its text if it has none, and "" for nil.
func State(err error) string {
	var f *fault.Error
	switch {
	case err == nil:
		return ""
	case errors.As(err, &f):
		return f.GetSQLState()
	}
	return err.Error()
}
