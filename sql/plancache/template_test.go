package plancache

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/sqltest"
	"github.com/millrace/millrace/sql/syntax"
)

// TestShapes holds which literals of a text are taken for values of parameters: those alone that could be some in PostgreSQL, with the same meaning.
func TestShapes(t *testing.T) {
	for _, c := range []struct{ text, shape, values string }{
		{"UPDATE t SET a = a - 1 WHERE id = 42", "UPDATE t SET a = a - $1 WHERE id = $2", "1 42"},
		{"UPDATE t SET a=-5, b='x' WHERE id=42;", "UPDATE t SET a=-5, b=$1 WHERE id=$2;", "x 42"},
		{"UPDATE t SET a = b - 3 WHERE id = -8 AND -9 < c", "UPDATE t SET a = b - $1 WHERE id = -8 AND -9 < c", "3"},
		{"select a from t where id = 7", "select a from t where id = $1", "7"},
		{"SELECT 5, a + 1 FROM t WHERE id = 7", "SELECT 5, a + 1 FROM t WHERE id = $1", "7"},
		{"DELETE FROM t WHERE a > 3 AND b = 'it is'", "DELETE FROM t WHERE a > $1 AND b = $2", "3 it is"},
		{"INSERT INTO t VALUES (1, 'a', 2.5), (3, round(4, 5), NULL)", "INSERT INTO t VALUES ($1, $2, 2.5), ($3, round(4, 5), NULL)", "1 a 3"},
		{"INSERT INTO t (id) VALUES (9) RETURNING id + 1", "INSERT INTO t (id) VALUES ($1) RETURNING id + 1", "9"},
		{`UPDATE "a = 1" SET b = 2`, `UPDATE "a = 1" SET b = $1`, "2"},
		{"UPDATE t SET a = 99999999999999999999", "", ""},
		{"UPDATE t SET a = 0x1F WHERE b = 1e5", "", ""},
		{"UPDATE t SET a = DATE '2026-01-01'", "", ""},
		{"UPDATE t SET a = E'\\n'", "", ""},
		{"UPDATE t SET a = 'it''s'", "", ""},
		{"UPDATE t SET a = 'x'::int", "", ""},
		{"UPDATE t SET a = $1", "", ""},
		{"UPDATE t SET a = 1 -- two = 2", "", ""},
		{"UPDATE t SET a = 1 /* two = 2 */", "", ""},
		{"UPDATE t SET a = $$x = 1$$", "", ""},
		{"UPDATE t SET a = j->>'b'", "", ""},
		{"UPDATE t SET a = 1; UPDATE t SET b = 2", "", ""},
		{"SELECT a FROM t WHERE id = 7 ORDER BY 1", "", ""},
		{"SELECT a FROM t WHERE id = 7 LIMIT 1", "", ""},
		{"SELECT a FROM t", "", ""},
		{"CREATE TABLE t (a INT DEFAULT 1)", "", ""},
		{"UPDATE t SET a = 'open", "", ""},
		{"", "", ""},
	} {
		shape, values, ok := shapeOf(c.text)
		got := ""
		for i, v := range values {
			if i > 0 {
				got += " "
			}
			if v.Type == record.BigInt {
				got += fmt.Sprint(v.Int)
			} else {
				got += string(v.Bytes)
			}
		}
		if shape != c.shape || ok != (c.shape != "") || got != c.values && ok {
			t.Errorf("%s: %q with %q, not %q with %q", c.text, shape, got, c.shape, c.values)
		}
	}
}

// TestTemplates plans statements of one shape with values of all kinds: each has the plan, or the error, that it has by itself, and most plans are from a template.
func TestTemplates(t *testing.T) {
	const schema = `CREATE TABLE t (id BIGINT PRIMARY KEY, n BIGINT, i INTEGER, s SMALLINT, m NUMERIC(5, 2), d DOUBLE PRECISION, x TEXT, v VARCHAR(5), at TIMESTAMPTZ);
		CREATE TABLE w (a BIGINT, b TEXT, PRIMARY KEY (a, b))`
	numbers := []string{"0", "1", "-1", "7", "32767", "32768", "40000", "2147483647", "2147483648", "-2147483649", "9223372036854775807"}
	texts := []string{"''", "'a'", "'abcde'", "'abcdef'", "'2026-01-01'", "'12'", "'a longer text than any of the others, which has more than 64 bytes in it'", "'größer'"}
	for _, c := range []struct {
		text      string // with one %s
		of        []string
		templated bool
	}{
		{"UPDATE t SET n = n + 1 WHERE id = %s", numbers, true},
		{"UPDATE t SET n = n - %s WHERE id = 5", numbers, true},
		{"UPDATE t SET n = %s WHERE id = 5", numbers, true},
		{"UPDATE t SET i = %s WHERE id = 5", numbers, true},
		{"UPDATE t SET s = %s WHERE id = 5", numbers, true},
		{"UPDATE t SET m = %s WHERE id = 5", numbers, false},
		{"UPDATE t SET x = %s WHERE id = 5", texts, true},
		{"UPDATE t SET v = %s WHERE id = 5", texts, true},
		{"UPDATE t SET at = %s WHERE id = 5", texts, false},
		{"UPDATE t SET n = n + 1 WHERE id = 3 AND x = %s", texts, true},
		{"DELETE FROM t WHERE id = %s", numbers, true},
		{"DELETE FROM w WHERE a = 4 AND b = %s", texts, true},
		{"INSERT INTO t (id, n) VALUES (%s, 5)", numbers, true},
		{"SELECT n, x FROM t WHERE id = %s", numbers, true},
	} {
		s := &testSession{Catalog: sqltest.Catalog{}, names: sqltest.Names{Path: []string{"public"}, Relations: []string{"t", "w"}}, user: "me", locale: &record.Locale{}}
		s.Create(t, schema)
		kept, templated := New(), 0
		for _, value := range append(c.of, c.of...) {
			text := fmt.Sprintf(c.text, value)
			p := &parser.Parser{Names: &s.names}
			mine, err := p.Parse(text)
			if err != nil {
				t.Fatal(text, err)
			}
			list, err := kept.ParseToRun(&parser.Parser{Names: &s.names}, text)
			if err != nil {
				t.Fatal(text, err)
			}
			if bound := syntax.BoundOf(list[0]); bound != nil {
				for _, m := range kept.trees[bound.Of].templates {
					if m.it != nil {
						templated++
						break
					}
				}
			}
			var want, got any
			var wantErr, gotErr error
			if q, ok := mine[0].(*syntax.Select); ok {
				_, wantErr = compile.PlanSelect(q, s)
				want, _ = compile.PlanSelect(list[0].(*syntax.Select), s)
				got, gotErr = kept.PlanSelect(list[0].(*syntax.Select), s)
			} else {
				_, wantErr = dml.PlanChange(mine[0], s)
				want, _ = dml.PlanChange(list[0], s)
				got, gotErr = kept.PlanChange(list[0], s)
			}
			if fmt.Sprint(wantErr) != fmt.Sprint(gotErr) {
				t.Errorf("%s: %v, by its shape %v", text, wantErr, gotErr)
			} else if wantErr == nil && !reflect.DeepEqual(want, got) {
				t.Errorf("%s: the plans differ:\n%+v\n%+v", text, want, got)
			}
		}
		if (templated > 0) != c.templated {
			t.Errorf("%s: %d plans may be from a template", c.text, templated)
		}
	}
}
