package sql_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/sqltest"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

func stateOf(err error) string {
	var e *fault.Error
	if errors.As(err, &e) {
		return e.GetSQLState()
	}
	return fmt.Sprint(err)
}

// TestNesting builds every way that we know of to make PostgreSQL's tree deep out of a flat text.
func TestNesting(t *testing.T) {
	const deep = 20_000 // the C parser overflows its stack well below
	ways := map[string]func(n int) string{
		"parentheses": func(n int) string { return "SELECT " + strings.Repeat("(", n) + "1" + strings.Repeat(")", n) },
		"unclosed":    func(n int) string { return "SELECT " + strings.Repeat("(", n) },
		"brackets":    func(n int) string { return "SELECT " + strings.Repeat("ARRAY[", n) + "1" + strings.Repeat("]", n) },
		"case": func(n int) string {
			return "SELECT " + strings.Repeat("CASE WHEN true THEN ", n) + "1" + strings.Repeat(" END", n)
		},
		"left chain": func(n int) string { return "SELECT 1" + strings.Repeat(" + 1", n) },
		"operators":  func(n int) string { return "SELECT 1" + strings.Repeat(" || 1", n) },
		"casts":      func(n int) string { return "SELECT 1" + strings.Repeat("::text", n) },
		"not":        func(n int) string { return "SELECT " + strings.Repeat("NOT ", n) + "true" },
		"minus":      func(n int) string { return "SELECT " + strings.Repeat("- ", n) + "x" },
		"is null":    func(n int) string { return "SELECT x" + strings.Repeat(" IS NULL", n) },
		"isnull":     func(n int) string { return "SELECT x" + strings.Repeat(" ISNULL", n) },
		"between": func(n int) string {
			return "SELECT x" + strings.Repeat(" BETWEEN 1 AND 2 IS NULL", n)
		},
		"keyword names": func(n int) string { return "SELECT t.and" + strings.Repeat(" + t.and", n) },
		"at time zone":  func(n int) string { return "SELECT x" + strings.Repeat(" AT TIME ZONE 'UTC'", n) },
		"collate":       func(n int) string { return "SELECT x" + strings.Repeat(` COLLATE "C"`, n) },
		"operator()":    func(n int) string { return "SELECT 1" + strings.Repeat(" OPERATOR(pg_catalog.+) 1", n) },
		"union":         func(n int) string { return "SELECT 1" + strings.Repeat(" UNION SELECT 1", n) },
		"joins":         func(n int) string { return "SELECT * FROM a" + strings.Repeat(" CROSS JOIN a", n) },
		"subqueries": func(n int) string {
			return "SELECT * FROM " + strings.Repeat("(SELECT * FROM ", n) + "a" + strings.Repeat(")", n)
		},
		"within group": func(n int) string {
			return "SELECT f() WITHIN GROUP (ORDER BY x)" + strings.Repeat(" + f() WITHIN GROUP (ORDER BY x)", n)
		},
		"calls":   func(n int) string { return "SELECT " + strings.Repeat("abs(", n) + "1" + strings.Repeat(")", n) },
		"explain": func(n int) string { return strings.Repeat("EXPLAIN ", n) + "SELECT 1" },
		"prefix":  func(n int) string { return "SELECT " + strings.Repeat("@ ", n) + "1" },
		"mixed": func(n int) string {
			return "SELECT " + strings.Repeat("(NOT 1 + ", n) + "1" + strings.Repeat(" - 1)", n)
		},
		"labels": func(n int) string {
			return "SELECT 1 AS case, " + strings.Repeat("(", n) + "1" + strings.Repeat(")", n)
		},
		"view": func(n int) string { return "CREATE MATERIALIZED VIEW v AS SELECT 1" + strings.Repeat(" + 1", n) },
		"values": func(n int) string {
			return "INSERT INTO s VALUES (" + strings.Repeat("(", n) + "1" + strings.Repeat(")", n) + ")"
		},
	}
	for name, way := range ways {
		if _, err := parser.Parse(way(deep)); stateOf(err) != syntax.StateTooDeep {
			t.Errorf("%s, %d deep: %.200v", name, deep, err)
		}
		for _, n := range []int{3, 100, 250, 256, 300, 2000} { // never a crash, whatever it says
			stmts, err := parser.Parse(way(n))
			if err == nil {
				_, _ = memory{}.run(way(n))
			}
			_ = stmts
		}
	}
}

// TestFlatIsNotDeep holds for what is long but flat.
func TestFlatIsNotDeep(t *testing.T) {
	m := memory{}
	if _, err := m.run("CREATE STREAM s (a BIGINT, b BOOLEAN)"); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"or":     "SELECT a FROM s WHERE a = 0" + strings.Repeat(" OR a = 1", 5000),
		"and":    "SELECT a FROM s WHERE a BETWEEN 1 AND 2" + strings.Repeat(" AND a BETWEEN 1 AND 2 AND NOT b", 3000),
		"in":     "SELECT a FROM s WHERE a IN (0" + strings.Repeat(", 1", 20_000) + ")",
		"values": "INSERT INTO s VALUES (1, true)" + strings.Repeat(", (1, true)", 20_000),
		"many":   strings.Repeat("SELECT 1 + 1; ", 5000),
	} {
		if _, err := m.run(text); err != nil {
			t.Errorf("%s: %.300v", name, err)
		}
	}
}

// chainOfWith is WITH queries over t (a BIGINT), each made of the one before, which step names.
func chainOfWith(n int, step string) string {
	text := "WITH c0 AS (SELECT a FROM t)"
	for i := range n {
		text += fmt.Sprintf(", c%d AS (%s)", i+1, strings.ReplaceAll(step, "before", fmt.Sprintf("c%d", i)))
	}
	return text + fmt.Sprintf(" SELECT a FROM c%d", n)
}

// TestDoubling: what each query of a chain doubles is neither written out nor walked through 2^n times.
func TestDoubling(t *testing.T) {
	m := memory{}
	if _, err := m.run("CREATE TABLE t (a BIGINT PRIMARY KEY)"); err != nil {
		t.Fatal(err)
	}
	for _, step := range []string{
		"SELECT x.a FROM before x JOIN before y USING (a)",
		"SELECT max(x.a) AS a FROM before x JOIN before y USING (a) GROUP BY y.a",
		"SELECT a FROM before WHERE a IN (SELECT a + 1 FROM before)",
	} {
		if _, err := m.run(chainOfWith(10, step)); err != nil {
			t.Errorf("%s: %v", step, err)
		}
		if _, err := m.run(chainOfWith(20, step)); stateOf(err) != syntax.StateTooDeep {
			t.Errorf("%s: %v", step, err)
		}
	}
	out, err := m.run("EXPLAIN " + chainOfWith(18, "SELECT (a + a) % 5 AS a FROM before"))
	if err != nil || len(out) > 100_000 {
		t.Errorf("a plan of %d bytes, %v", len(out), err)
	}
}

// Each of these subqueries reads the result of the ones before it several times.
func TestManyDependentSubqueries(t *testing.T) {
	m := memory{}
	if _, err := m.run("CREATE TABLE t (a BIGINT PRIMARY KEY)"); err != nil {
		t.Fatal(err)
	}
	for _, statement := range []string{"SELECT a", "CREATE MATERIALIZED VIEW v AS SELECT a"} {
		explain := func(count int) error {
			text := "EXPLAIN " + statement
			for i := range count {
				text += fmt.Sprintf(", (SELECT count(*) FROM t u WHERE u.a < t.a + %d) AS n%[1]d", i)
			}
			_, err := m.run(text + " FROM t")
			return err
		}
		if err := explain(15); err != nil {
			t.Errorf("%s with 15 subqueries: %v", statement, err)
		}
		if err := explain(40); stateOf(err) != syntax.StateTooDeep {
			t.Errorf("%s with 40 subqueries: %v", statement, err)
		}
	}
}

// TestNodeSet: the values of an IN list are told apart without comparing each with all.
func TestNodeSet(t *testing.T) {
	set, x := tree.NodeSet{}, tree.Column(1, record.BigInt, 0)
	for i := range 1000 {
		for _, v := range []*tree.Node{tree.BigInt(int64(i), 0), tree.Text(fmt.Sprint(i), 0)} {
			n := tree.Call("eq", record.Boolean, 0, x, v)
			if !set.Add(n) || set.Add(n) {
				t.Fatalf("%d is new once", i)
			}
		}
	}
	for _, alike := range set {
		if len(alike) > 3 {
			t.Fatalf("%d different expressions have the same hash", len(alike))
		}
	}
}

func TestSizeLimits(t *testing.T) {
	m := memory{}
	names := make([]string, syntax.MaxColumns+1)
	for i := range names {
		names[i] = fmt.Sprintf("c%d", i)
	}
	types := func(n int) string { return strings.Join(names[:n], " BIGINT, ") + " BIGINT" }
	list := func(n int) string { return strings.Join(names[:n], ", ") }
	if _, err := m.run("CREATE STREAM wide (" + types(syntax.MaxColumns) + ")"); err != nil {
		t.Fatal(err)
	}
	if _, err := m.run("SELECT * FROM wide; SELECT " + list(syntax.MaxColumns) + " FROM wide GROUP BY " + list(syntax.MaxColumns) + " ORDER BY " + list(syntax.MaxColumns)); err != nil {
		t.Fatal(err)
	}
	doubling := "a"
	for range 25 { // each level doubles what it repeats
		doubling = "(" + doubling + " BETWEEN false AND true)"
	}
	for name, test := range map[string]struct{ text, state string }{
		"columns of a stream":   {"CREATE STREAM wider (" + types(syntax.MaxColumns+1) + ")", syntax.StateTooManyColumns},
		"columns of *":          {"SELECT *, c0 FROM wide", syntax.StateTooManyColumns},
		"columns of a list":     {"SELECT c0, " + list(syntax.MaxColumns) + " FROM wide", syntax.StateTooManyColumns},
		"columns of GROUP BY":   {"SELECT 1 FROM wide GROUP BY c0, " + list(syntax.MaxColumns), syntax.StateTooManyColumns},
		"columns of ORDER BY":   {"SELECT 1 FROM wide ORDER BY c0, " + list(syntax.MaxColumns), syntax.StateTooManyColumns},
		"text":                  {"SELECT '" + strings.Repeat("x", syntax.MaxTextBytes) + "'", syntax.StateTooLong},
		"text of comments":      {strings.Repeat("-- x\n", syntax.MaxTextBytes/4), syntax.StateTooLong},
		"repeated operands":     {"SELECT " + strings.ReplaceAll(doubling, "a ", "(c0 > 1) ") + " FROM wide", syntax.StateTooDeep},
		"invalid UTF-8":         {"SELECT 'a\xff'", syntax.StateEncoding},
		"zero byte":             {"SELECT 1\x00; DROP STREAM s", syntax.StateEncoding},
		"truncated UTF-8":       {"SELECT 'é' || '\xc3", syntax.StateEncoding},
		"name of 63 bytes":      {"SELECT " + strings.Repeat("x", syntax.MaxNameBytes), syntax.StateNoColumn},
		"text at the limit":     {"SELECT x" + strings.Repeat(" ", syntax.MaxTextBytes-8), syntax.StateNoColumn},
		"huge number":           {"SELECT 1e999999999", syntax.StateOutOfRange},
		"long unknown function": {"SELECT " + strings.Repeat("f", 63) + "()", syntax.StateNoFunction},
	} {
		if _, err := m.run(test.text); stateOf(err) != test.state {
			t.Errorf("%s: want %s, got %.300v", name, test.state, err)
		}
	}
}

// TestLongNames holds that what is too long of a name doesn't count, without half a character, and that the caller hears of it.
func TestLongNames(t *testing.T) {
	long := strings.Repeat("é", 32)
	var told []string
	p := parser.Parser{Cut: func(name, left string) { told = append(told, name, left) }}
	st, err := p.Parse(`DESCRIBE "` + long + `"; SELECT '` + long + long + `'`)
	if err != nil {
		t.Fatal(err)
	}
	if got := st[0].(*syntax.Describe).Name; got != long[:62] {
		t.Errorf("%q, want %q", got, long[:62])
	}
	if want := []string{long, long[:62]}; !slices.Equal(told, want) {
		t.Errorf("told %q, want %q", told, want)
	}

	// A topic's name counts as a whole, and others of one statement don't.
	topic, other := strings.Repeat("topic.", 20), strings.Repeat("table_", 20)
	told = nil
	p.Known = func(name string) bool { return name == topic || name == syntax.CutName(other) }
	st, err = p.Parse(`DROP STREAM "` + topic + `", public."` + topic + `", ` + other + `, "` + topic + `2"; CREATE STREAM "new.` + topic + `" (a TEXT)`)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := st[0].(*syntax.Drop).Names, []string{topic, topic, syntax.CutName(other), topic + "2"}; !slices.Equal(got, want) {
		t.Errorf("names %q, want %q", got, want)
	}
	if got, want := st[1].(*syntax.CreateStream).Name, "new."+topic; got != want {
		t.Errorf("name %q, want %q", got, want)
	}
	if want := []string{other, syntax.CutName(other)}; !slices.Equal(told, want) {
		t.Errorf("told %q, want %q", told, want)
	}
}

// TestDatabaseNames holds that a session's database may stand before a schema, wherever a name does, and that positions stay.
func TestDatabaseNames(t *testing.T) {
	p := parser.Parser{Database: "Flights db"}
	for in, want := range map[string]string{
		`SELECT "Flights db".public.t.a FROM "Flights db".public.t`:    `SELECT              public.t.a FROM              public.t`,
		`COPY "Flights db"."public"."t" TO STDOUT`:                     `COPY              "public"."t" TO STDOUT`,
		`ALTER TABLE "Flights db" . public . t RENAME TO "Flights db"`: `ALTER TABLE                public . t RENAME TO "Flights db"`,
		`SELECT '"Flights db".public.t', x."Flights db".public.t`:      `SELECT '"Flights db".public.t', x."Flights db".public.t`,
	} {
		st, err := p.Parse(in)
		if err != nil {
			if !strings.Contains(in, "x.") {
				t.Errorf("%s: %v", in, err)
			}
		} else if got := st[0].Text(); got != want {
			t.Errorf("%s\n%s, want\n%s", in, got, want)
		}
	}
	if _, err := p.Parse("DROP TABLE other.public.t"); err == nil || !strings.Contains(err.Error(), "cross-database references are not implemented") {
		t.Error(err)
	}
}

// TestUnquotedNames holds that a topic's name without the quotes that it needs is told with them.
func TestUnquotedNames(t *testing.T) {
	known := []string{"orders.v1", "a.b.c.d", "web-clicks", "2024_log", "Orders"}
	p := parser.Parser{Known: func(name string) bool { return slices.Contains(known, name) }, Names: &sqltest.Names{Path: []string{"public"}, Relations: known}}
	for text, want := range map[string]string{
		"SELECT * FROM orders.v1":             `write "orders.v1", in double quotes`,
		"SELECT * FROM a.b.c.d WHERE true":    `write "a.b.c.d", in double quotes`,
		"DESCRIBE orders.v1":                  `write "orders.v1", in double quotes`,
		"DROP STREAM web-clicks":              `write "web-clicks", in double quotes`,
		"SELECT * FROM web-clicks LIMIT 1":    `write "web-clicks", in double quotes`,
		"SELECT * FROM 2024_log":              `write "2024_log", in double quotes`,
		"SELECT * FROM orders.v2":             "",
		"SELECT * FROM \"orders.v1\" WHERE )": "",
	} {
		list, err := p.Parse(text)
		if err == nil {
			_, err = parser.Current(list[0], p.Names)
		}
		var e *fault.Error
		if !errors.As(err, &e) || e.Place == nil || e.Place.Hint != want {
			t.Errorf("%s: %v, want the advice %q", text, err, want)
		}
	}
}
