package pgcatalog

import (
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/plancache"
	"github.com/millrace/millrace/sql/syntax"
)

// testSource is a catalog of a table of each kind.
type testSource struct{ settings map[string]string }

func newTestSource() *testSource {
	return &testSource{settings: map[string]string{"search_path": `"$user", public`, "server_version_num": "150000", "server_version": "15.0", "bytea_output": "hex"}}
}

func (s *testSource) Encryption() *tls.ConnectionState { return nil }

func (s *testSource) Identity() (database, user string, id uint32) { return "flights", "me", 7 }
func (s *testSource) Setting(name string) (string, bool)           { v, ok := s.settings[name]; return v, ok }
func (s *testSource) Settings() []string                           { return []string{"bytea_output"} }
func (s *testSource) SetSetting(name string, value *string, _ bool) error {
	s.settings[name] = *value
	return nil
}

func (s *testSource) Relations() []Relation { return testRelations }
func (s *testSource) Schemas() []Schema     { return nil }
func (s *testSource) SearchPath() []string  { return []string{"public"} }

func (s *testSource) Sequences() []Sequence {
	return []Sequence{
		{ID: 20, Name: "tickets", Type: "smallint", Start: 5, Increment: -2, Min: -10, Max: 5, Cycle: true, Comment: "of the door"},
		{ID: 21, Name: "accounts_id_seq", Type: "bigint", Start: 1, Increment: 1, Min: 1, Max: 9, Last: 4, Taken: true, Table: 2, Column: "id"},
	}
}

var testRelations = func() []Relation {
	return []Relation{
		{ID: 1, Name: "clicks", Columns: record.Schema{{Name: "at", Type: record.TimestampTZ}, {Name: "page", Type: record.Text}}},
		{
			ID: 2, Name: "accounts", Key: []int{0}, NotNull: []bool{true, true, false, false}, Defaults: []string{"", "'nobody'", "0", ""},
			Columns: record.Schema{{Name: "id", Type: record.BigInt}, {Name: "owner", Type: record.Text}, {Name: "balance", Type: record.Numeric}, {Name: "tags", Type: record.ArrayOf(record.Text)}},
			Indexes: []Index{{ID: 3, Name: "accounts_owner", Columns: []int{1, 2}}},
		},
		{
			ID: 4, Name: "pair", Key: []int{1, 0}, NotNull: []bool{true, true, false},
			Columns: record.Schema{{Name: "a", Type: record.Text}, {Name: "b", Type: record.BigInt}, {Name: "Note", Type: record.JSONB}},
		},
		{
			ID: 7, Name: "orders", Key: []int{0}, NotNull: []bool{true, false}, Defaults: []string{"", ""}, Numbered: []Numbered{{Kind: Serial, Start: 1, Last: 32}, {}},
			Columns: record.Schema{{Name: "id", Type: record.BigInt, Declared: record.Declared{Kind: record.DeclaredInteger}}, {Name: "what", Type: record.Text}},
		},
		{
			ID: 8, Name: "lines", Key: []int{0}, NotNull: []bool{true, false}, Numbered: []Numbered{{Kind: "a", Start: 100}, {}},
			Columns: record.Schema{{Name: "id", Type: record.BigInt}, {Name: "what", Type: record.Text}}, Checks: []Check{{Name: "lines_what_check", Condition: "what <> ''", Columns: []int{1}}},
		},
		{
			ID: 5, Name: "pages", View: true, Reads: []uint64{1}, Key: []int{0}, Definition: func() string { return "SELECT page, count(*) AS n FROM clicks GROUP BY page" },
			Columns: record.Schema{{Name: "page", Type: record.Text}, {Name: "n", Type: record.BigInt}}, Indexes: []Index{{ID: 6, Name: "pages_n_idx", Columns: []int{1}}},
		},
	}
}()

// onlySystem is a catalog without streams, views and tables.
type onlySystem struct{ *Catalog }

func (onlySystem) Lookup(string) (*sql.Object, bool)                      { return nil, false }
func (onlySystem) Names() []string                                        { return nil }
func (onlySystem) RefusedBy(string) *sql.Object                           { return nil }
func (onlySystem) UserType(string) *syntax.UserType                       { return nil }
func (onlySystem) MadeFunctions(string) []*syntax.Function                { return nil }
func (onlySystem) NamesOf(uint64) map[string]sql.Former                   { return nil }
func (onlySystem) Allow(*sql.Object, access.Privilege, *sql.Object) error { return nil }
func (onlySystem) DefinerName(*sql.Object) string                         { return "" }
func (onlySystem) Locale() *record.Locale                                 { return nil }
func (onlySystem) Fold(e *plan.Expr) (record.Value, error) {
	return expr.Evaluate(e)
}

// TestTools holds what the catalog answers to the questions of tools (go test ./cluster/pgcatalog -rewrite writes it anew).
func TestTools(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			src := newTestSource()
			out, err := ask(d.Input, src)
			if err != nil {
				var f *fault.Error
				if errors.As(err, &f) {
					return fmt.Sprintf("ERROR %s: %v\n", f.GetSQLState(), err)
				}
				return fmt.Sprintf("ERROR: %v\n", err)
			}
			return out
		})
	})
}

// ask answers one statement, as a node does who hears it for the first time.
func ask(text string, src Source) (string, error) {
	kept := plancache.New()
	list, err := kept.Parse(&parser.Parser{Database: "flights"}, text)
	if err != nil {
		return "", err
	}
	c := onlySystem{New(src)}
	told, err := kept.Prepare(list[0], nil, c)
	if err != nil {
		return "", err
	}
	p, rows, err := answer(kept, text, src)
	if err != nil {
		return "", err
	}
	rows.Cols = rows.Cols[:len(p.Output)] // the others are only for p.Order
	var names []string
	for i, f := range told.Output {
		oid, _ := TypeOf(f)
		names = append(names, f.Name+" "+formatType(int64(oid), -1))
		if was, _ := TypeOf(p.Output[i]); was != oid {
			return "", fmt.Errorf("column %s was told to be of type %d, and is of %d", f.Name, oid, was)
		}
	}
	return strings.Join(names, " | ") + "\n" + lines(rows), nil
}

// answer is what a node does for a text that comes as a simple query.
func answer(kept *plancache.Cache, text string, src Source) (*plan.Plan, *record.Delta, error) {
	list, err := kept.Parse(&parser.Parser{Database: "flights"}, text)
	if err != nil {
		return nil, nil, err
	}
	p, err := kept.PlanSelect(list[0].(*syntax.Select), onlySystem{New(src)})
	if err != nil {
		return nil, nil, err
	}
	c := New(src)
	frag, err := dataflow.New(p.Stages[0].Ops, operator.Env{Mode: dataflow.AdHoc, System: c.Function})
	if err == nil {
		err = c.Feed(&p.Stages[0], frag)
	}
	if err != nil {
		return nil, nil, err
	}
	rows, err := frag.EndTick(1, operator.NoMarks)
	return p, rows, err
}

func lines(d *record.Delta) string {
	if d == nil {
		return ""
	}
	var b strings.Builder
	for i := range d.N {
		for range d.Weight(i) {
			for k := range d.Cols {
				if k > 0 {
					b.WriteString(" | ")
				}
				if d.Cols[k].Null(i) {
					b.WriteString("NULL")
				} else {
					b.Write(record.AppendText(nil, &d.Cols[k], i))
				}
			}
			b.WriteString("\n")
		}
	}
	return b.String()
}

// TestTogether: connections ask the same at once, of what is kept for all of them.
func TestTogether(t *testing.T) {
	kept := plancache.New()
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			src := newTestSource()
			for _, text := range []string{
				"SELECT c.relname, pg_table_is_visible(c.oid), obj_description(c.oid) FROM pg_class c WHERE c.oid = 'accounts'::regclass",
				"SELECT a.attname, format_type(a.atttypid, a.atttypmod) FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid WHERE c.relname = 'orders' ORDER BY a.attnum",
				"SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint",
			} {
				for range 3 {
					if _, rows, err := answer(kept, text, src); err != nil || rows == nil || rows.N == 0 {
						t.Error(text, rows, err)
					}
				}
			}
		})
	}
	all.Wait()
}
