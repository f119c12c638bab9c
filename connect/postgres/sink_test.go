package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/systems"
)

// server returns the options of a connection to the shared server, and a session on it.
func server(t testing.TB) (map[string]string, *conn) {
	given := map[string]string{"url": systems.Shared(t, "postgresql", "SETTINGS=-c fsync=off").Get("POSTGRESQL_URL")}
	o, err := connect.ParseOptions(Connector().Connection, given)
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config(o, t.Name())
	if err != nil {
		t.Fatal(err)
	}
	c, err := dial(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.close() })
	return given, c
}

// newSchema makes an empty schema for a test.
func newSchema(t testing.TB, c *conn) string {
	name := "t_" + strings.ToLower(strings.NewReplacer("/", "_", " ", "_").Replace(t.Name()))
	name = name[:min(len(name), 60)]
	ask(t, c, "DROP SCHEMA IF EXISTS "+name+" CASCADE")
	ask(t, c, "CREATE SCHEMA "+name)
	t.Cleanup(func() {
		if !t.Failed() {
			_ = c.run(context.Background(), "DROP SCHEMA "+name+" CASCADE")
		}
	})
	return name
}

// ask returns a statement's rows, a line each.
func ask(t testing.TB, c *conn, sql string) string {
	t.Helper()
	results, err := c.Exec(t.Context(), sql).ReadAll()
	if err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	var lines []string
	for _, r := range results {
		for _, row := range r.Rows {
			fields := make([]string, len(row))
			for i, f := range row {
				if fields[i] = string(f); f == nil {
					fields[i] = "NULL"
				}
			}
			lines = append(lines, strings.Join(fields, "|"))
		}
	}
	return strings.Join(lines, "\n")
}

// columns makes a schema of "name type, name type".
func columns(t testing.TB, text string) record.Schema {
	t.Helper()
	var out record.Schema
	for part := range strings.SplitSeq(text, ", ") {
		name, typ, _ := strings.Cut(part, " ")
		f := record.Field{Name: name}
		if d, ok := record.ParseDeclared(typ); ok && d.Kind != record.DeclaredNothing {
			f.Type, f.Declared = d.Kind.Type(), d
		} else if f.Type, ok = record.ParseType(typ); !ok {
			t.Fatalf("no type %q", typ)
		}
		out = append(out, f)
	}
	return out
}

// changeOf reads one: the texts of the columns, NULL for one; a deletion begins with "-".
func changeOf(t testing.TB, s record.Schema, texts ...string) connect.Change {
	t.Helper()
	c := connect.Change{Row: make([]record.Value, len(s))}
	if texts[0] == "-" {
		c.Delete, texts = true, texts[1:]
	}
	for i, f := range s {
		if c.Row[i] = (record.Value{Type: f.Type, Null: true}); i >= len(texts) || texts[i] == "NULL" {
			continue
		}
		var err error
		if c.Row[i], err = f.Parse(texts[i]); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// target is a sink with what it refused.
type target struct {
	connect.Sink
	t       testing.TB
	spec    connect.SinkSpec
	tick    uint64
	refused []string
}

func newTarget(t testing.TB, given map[string]string, table string, s record.Schema, key ...int) *target {
	t.Helper()
	all := map[string]string{"table": table}
	for k, v := range given {
		all[k] = v
	}
	c := Connector()
	o, err := connect.ParseOptions(slices.Concat(c.Connection, c.Sink, connect.SinkOptions), all)
	if err != nil {
		t.Fatal(err)
	}
	out := &target{t: t, spec: connect.SinkSpec{ID: "cluster/" + t.Name() + table, Name: "out", Options: o, Columns: s, Key: key, Log: slog.New(slog.DiscardHandler)}}
	out.reopen()
	return out
}

// reopen begins a new writer, as a node does after an error.
func (x *target) reopen() {
	x.t.Helper()
	x.spec.Epoch++
	s, err := Connector().OpenSink(x.t.Context(), x.spec)
	if err != nil {
		x.t.Fatal(err)
	}
	x.t.Cleanup(func() { _ = s.Close() })
	x.Sink = s
}

func (x *target) commit(whole bool, changes ...connect.Change) *connect.Commit {
	c := &connect.Commit{Tick: x.tick + 10, Previous: x.tick, Whole: whole}
	c.Changes = func(yield func(*connect.Change, error) bool) {
		for i := range changes {
			changes[i].Tick, changes[i].Number = c.Tick, uint64(i)
			if !yield(&changes[i], nil) {
				return
			}
		}
	}
	c.Refuse = func(c *connect.Change, reason error) error {
		x.refused = append(x.refused, fmt.Sprintf("%s: %v", record.AppendTextValue(nil, c.Row[0]), reason))
		return nil
	}
	return c
}

func (x *target) write(whole bool, changes ...connect.Change) {
	x.t.Helper()
	if err := x.Write(x.t.Context(), x.commit(whole, changes...)); err != nil {
		x.t.Fatal(err)
	}
	x.tick += 10
}

func (x *target) position(want uint64) {
	x.t.Helper()
	if tick, kept, err := x.Position(x.t.Context()); err != nil || !kept || tick != want {
		x.t.Fatalf("position %d, %v, %v; want %d", tick, kept, err, want)
	}
}

func expect(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestSystemSinkWritesTickWithRows(t *testing.T) {
	given, c := server(t)
	schema := newSchema(t, c)
	ask(t, c, "CREATE TABLE "+schema+".hot (page text PRIMARY KEY, n int, note text DEFAULT 'mine')")
	s := columns(t, "page text, n bigint")
	x := newTarget(t, given, schema+".hot", s, 0)
	if err := x.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	x.position(0)
	x.write(true, changeOf(t, s, "a", "1"), changeOf(t, s, "b", "2"), changeOf(t, s, "c", "3"))
	ask(t, c, "UPDATE "+schema+".hot SET note = 'yours' WHERE page = 'b'")
	x.write(false, changeOf(t, s, "-", "a"), changeOf(t, s, "b", "20"), changeOf(t, s, "d", "4"), changeOf(t, s, "-", "never there"))
	expect(t, ask(t, c, "SELECT * FROM "+schema+".hot ORDER BY 1"), "b|20|yours\nc|3|mine\nd|4|mine")
	expect(t, ask(t, c, "SELECT name, epoch, tick FROM "+schema+"._millrace_sinks"), "out|1|20")

	old := x.Sink
	x.reopen()
	x.position(20)
	if err := old.Write(t.Context(), x.commit(false, changeOf(t, s, "z", "0"))); !connect.IsOutage(err) || !strings.Contains(err.Error(), "another node") {
		t.Errorf("an older epoch may write: %v", err)
	}
	// After an outage for which changes weren't kept: what isn't among the rows has gone.
	x.write(true, changeOf(t, s, "c", "3"), changeOf(t, s, "e", "5"))
	expect(t, ask(t, c, "SELECT * FROM "+schema+".hot ORDER BY 1"), "c|3|mine\ne|5|mine")
	x.reopen()
	x.position(30)
	if err := x.Sink.(connect.Dropper).Drop(t.Context()); err != nil {
		t.Fatal(err)
	}
	expect(t, ask(t, c, "SELECT count(*) FROM "+schema+"._millrace_sinks"), "0")
}

// The sink stages rows in the target's types, and must notice when those change.
func TestSystemSinkFollowsTargetTypes(t *testing.T) {
	given, c := server(t)
	table := newSchema(t, c) + ".t"
	ask(t, c, "CREATE TABLE "+table+" (id bigint PRIMARY KEY, n int, price numeric(5, 1))")
	s := columns(t, "id bigint, n bigint, price numeric")
	x := newTarget(t, given, table, s, 0)
	x.write(true, changeOf(t, s, "1", "1", "1.5"))
	ask(t, c, "ALTER TABLE "+table+" ALTER n TYPE bigint, ALTER price TYPE numeric(7, 3)")
	x.write(false, changeOf(t, s, "1", "5000000000", "1.125"))
	expect(t, ask(t, c, "SELECT * FROM "+table)+strings.Join(x.refused, ""), "1|5000000000|1.125")
}

// A view over a table whose keys all move by one: each key but the first and the last is both gone and there again, and is one change.
func TestSystemSinkMovesAllKeys(t *testing.T) {
	given, c := server(t)
	schema := newSchema(t, c)
	ask(t, c, "CREATE TABLE "+schema+".moved (id int PRIMARY KEY, was int UNIQUE)")
	s := columns(t, "id bigint, was bigint")
	x := newTarget(t, given, schema+".moved", s, 0)
	const n = 10_000
	row := func(id, was int) connect.Change { return changeOf(t, s, fmt.Sprint(id), fmt.Sprint(was)) }
	var changes []connect.Change
	for i := range n {
		changes = append(changes, row(i, i))
	}
	x.write(true, changes...)
	changes = []connect.Change{changeOf(t, s, "-", "0"), row(n, n-1)}
	for i := 1; i < n; i++ {
		changes = append(changes, row(i, i-1))
	}
	x.write(false, changes...)
	expect(t, ask(t, c, "SELECT count(*), min(id), max(id), sum(id - was) FROM "+schema+".moved"), "10000|1|10000|10000")
	expect(t, strings.Join(x.refused, "\n"), "")
}

func TestSystemSinkRefusesRows(t *testing.T) {
	given, c := server(t)
	schema := newSchema(t, c)
	ask(t, c, "CREATE TABLE "+schema+".t (id int PRIMARY KEY, small smallint CHECK (small <> 7), name varchar(5), code text UNIQUE)")
	s := columns(t, "id bigint, small bigint, name text, code text")
	x := newTarget(t, given, schema+".t", s, 0)
	changes := []connect.Change{changeOf(t, s, "1", "7", "a", "1"), changeOf(t, s, "2", "70000", "a", "2"), changeOf(t, s, "3", "3", "too long", "3"),
		changeOf(t, s, "4", "4", "a?b", "4"), changeOf(t, s, "5000000000", "5", "e", "5"), changeOf(t, s, "6", "1", "f", "100")}
	changes[3].Row[2].Bytes[1] = 0 // PostgreSQL's texts have no such byte
	for i := 100; i < 1000; i++ {
		changes = append(changes, changeOf(t, s, fmt.Sprint(i), "1", "ok", fmt.Sprint(i)))
	}
	x.write(false, changes...)
	slices.Sort(x.refused)
	// Of two rows with the same code the target has one: the other is refused when all others are there.
	want := []string{"100: duplicate key value violates unique constraint", "1: new row for relation", `2: value "70000" is out of range for type smallint`,
		"3: value too long for type character varying(5)", `4: invalid byte sequence for encoding "UTF8": 0x00`, `5000000000: value "5000000000" is out of range for type integer`}
	if len(x.refused) != len(want) {
		t.Fatalf("refused: %q", x.refused)
	}
	for i, w := range want {
		if !strings.HasPrefix(x.refused[i], w) {
			t.Errorf("refused %q, want %q", x.refused[i], w)
		}
	}
	expect(t, ask(t, c, "SELECT count(*), sum(small) FROM "+schema+".t"), "900|900")
	x.position(10)

	stop := errors.New("on_error = stop")
	commit := x.commit(false, changeOf(t, s, "1", "8", "a", "-1"), changeOf(t, s, "2", "7", "b", "-2"))
	commit.Refuse = func(*connect.Change, error) error { return stop }
	if err := x.Write(t.Context(), commit); !errors.Is(err, stop) {
		t.Errorf("the sink goes on: %v", err)
	}
	expect(t, ask(t, c, "SELECT count(*) FROM "+schema+".t"), "900")
}

// Values of every type arrive as PostgreSQL would have them, in a table that the sink creates, and are found again as keys.
func TestSystemSinkTypes(t *testing.T) {
	given, c := server(t)
	schema := newSchema(t, c)
	ask(t, c, "SET TimeZone = 'Asia/Tokyo'; SET IntervalStyle = 'postgres'")
	values := []struct{ typ, text, want string }{
		{"boolean", "t", ""}, {"bigint", "-9223372036854775808", ""}, {"smallint", "-5", ""}, {"integer", "77", ""}, {"real", "1.5e-10", "1.5e-10"},
		{"double precision", "NaN", ""}, {"double precision", "-Infinity", ""}, {"double precision", "0.1", ""},
		{"numeric", "123456789012345678901234567890.10", ""}, {"numeric", "NaN", ""}, {"numeric(10,2)", "1.50", ""},
		{"text", "tab\t \\N \\ \"q\" 'a' \r\n é 🙂", ""}, {"text", `\N`, ""}, {"text", "", ""}, {"character varying(3)", "abc", ""}, {"character(3)", "ab", "ab "},
		{"bytea", `\x00ff5c0a`, ""}, {"uuid", "00112233-4455-6677-8899-aabbccddeeff", ""},
		{"timestamptz", "2026-12-20 23:30:00.123456+00", "2026-12-21 08:30:00.123456+09"}, {"timestamptz", "infinity", ""}, {"timestamp", "2026-12-20 23:30:00.5", ""},
		{"timestamp", "-infinity", ""}, {"timestamp", "0044-03-15 12:00:00 BC", ""}, {"date", "2026-02-28", ""}, {"date", "infinity", ""}, {"time", "24:00:00", ""},
		{"interval", "1 year 2 mons -3 days -04:05:06.5", ""}, {"interval", "-1 days +02:00:00", ""},
		{"jsonb", `{"a": [1, "x\ty", null], "b": 1.10}`, ""}, {"text[]", `{a,"b c",NULL,"NULL","q\"\\"}`, ""}, {"bigint[]", "{}", ""}, {"bytea[]", `{"\\x00ff"}`, ""},
		{"timestamptz[]", `{"2026-12-20 23:30:00+00"}`, `{"2026-12-21 08:30:00+09"}`},
	}
	var names []string
	for i, v := range values {
		names = append(names, fmt.Sprintf("c%d %s", i, v.typ))
	}
	s := columns(t, strings.Join(append(names, "last bigint"), ", "))
	texts := make([]string, len(s))
	for i, v := range values {
		texts[i] = v.text
	}
	texts[len(values)] = "1"
	given["create"] = "true"
	key := make([]int, len(values))
	for i := range key {
		key[i] = i
	}
	x := newTarget(t, given, `"`+schema+`"."Odd.Näme"`, s, key[:30]...) // an index has up to 32 columns
	x.write(true, changeOf(t, s, texts...))
	x.write(false, changeOf(t, s, texts...))
	got := strings.Split(ask(t, c, "SELECT * FROM "+schema+`."Odd.Näme"`), "|")
	if len(got) != len(s) {
		t.Fatalf("%q, refused %q", got, x.refused)
	}
	for i, v := range values {
		if want := cmp.Or(v.want, v.text); got[i] != want {
			t.Errorf("%s: got %q, want %q", v.typ, got[i], want)
		}
	}
	gone := changeOf(t, s, append([]string{"-"}, texts[:30]...)...)
	x.write(false, gone)
	expect(t, ask(t, c, "SELECT count(*) FROM "+schema+`."Odd.Näme"`), "0")

	ask(t, c, "DROP TABLE "+schema+`."Odd.Näme"`)
	x.reopen()
	x.position(0) // all rows are wanted again
	x.reopen()
	x.position(0)
}

// A GROUP BY has a group of NULL, and no index finds that.
func TestSystemSinkNullKeys(t *testing.T) {
	given, c := server(t)
	schema := newSchema(t, c)
	ask(t, c, "CREATE TABLE "+schema+".plain (a text, b int, n int, UNIQUE (a, b))")
	s := columns(t, "a text, b bigint, n bigint")
	given["create"] = "true"
	for _, table := range []string{"plain", "created"} {
		x := newTarget(t, given, schema+"."+table, s, 0, 1)
		x.check()
		x.write(true, changeOf(t, s, "NULL", "1", "1"), changeOf(t, s, "NULL", "NULL", "1"), changeOf(t, s, "x", "1", "1"), changeOf(t, s, "x", "NULL", "1"))
		x.write(false, changeOf(t, s, "NULL", "1", "2"), changeOf(t, s, "-", "NULL", "NULL"), changeOf(t, s, "x", "1", "2"))
		expect(t, ask(t, c, "SELECT * FROM "+schema+"."+table+" ORDER BY 1, 2"), "x|1|2\nx|NULL|1\nNULL|1|2")
		x.write(true, changeOf(t, s, "NULL", "1", "3"))
		expect(t, ask(t, c, "SELECT * FROM "+schema+"."+table), "NULL|1|3")
	}
}

func TestSystemSinkOfStream(t *testing.T) {
	given, c := server(t)
	schema := newSchema(t, c)
	ask(t, c, "CREATE TABLE "+schema+".log (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, at timestamptz, v jsonb, twice int GENERATED ALWAYS AS (2 * n) STORED, n int) ")
	s := columns(t, "at timestamptz, v text[], n integer")
	x := newTarget(t, given, schema+".log", s)
	x.write(true, changeOf(t, s, "2026-01-01 00:00:00+00", "{a,NULL}", "4"))
	x.write(false, changeOf(t, s, "2026-01-01 00:00:00+00", "{a,NULL}", "4"))
	expect(t, ask(t, c, "SELECT id, v, twice FROM "+schema+".log ORDER BY id"), "1|[\"a\", null]|8\n2|[\"a\", null]|8")
	if err := x.Write(t.Context(), x.commit(true)); !errors.Is(err, connect.ErrCantReplace) {
		t.Errorf("rows without a key are replaced: %v", err)
	}
}

// Rows that swap a unique value, or refer to one another, arrive where the constraint may wait, or an order exists.
func TestSystemSinkConstraintsOverRows(t *testing.T) {
	given, c := server(t)
	schema := newSchema(t, c)
	ask(t, c, "SET search_path = "+schema)
	ask(t, c, "CREATE TABLE swap (id int PRIMARY KEY, seat int UNIQUE DEFERRABLE, boss int REFERENCES swap)")
	s := columns(t, "id bigint, seat bigint, boss bigint")
	x := newTarget(t, given, schema+".swap", s, 0)
	x.write(true, changeOf(t, s, "1", "1", "2"), changeOf(t, s, "2", "2", "3"), changeOf(t, s, "3", "3"), changeOf(t, s, "4", "4", "99"))
	x.write(false, changeOf(t, s, "1", "2", "1"), changeOf(t, s, "2", "1"))
	expect(t, ask(t, c, "SELECT * FROM swap ORDER BY 1"), "1|2|1\n2|1|NULL\n3|3|NULL")
	if len(x.refused) != 1 || !strings.Contains(x.refused[0], "Key (boss)=(99) is not present") {
		t.Errorf("refused: %q", x.refused)
	}

	ask(t, c, "CREATE TABLE parts (id int PRIMARY KEY, n int) PARTITION BY RANGE (id)")
	ask(t, c, "CREATE TABLE low PARTITION OF parts FOR VALUES FROM (0) TO (10); CREATE TABLE high PARTITION OF parts FOR VALUES FROM (10) TO (20)")
	s = columns(t, "id bigint, n bigint")
	x = newTarget(t, given, schema+".parts", s, 0)
	x.write(true, changeOf(t, s, "1", "1"), changeOf(t, s, "11", "1"), changeOf(t, s, "21", "1"))
	x.write(false, changeOf(t, s, "-", "1"), changeOf(t, s, "11", "2"))
	expect(t, ask(t, c, "SELECT * FROM parts"), "11|2")
	if len(x.refused) != 1 || !strings.Contains(x.refused[0], "no partition of relation") {
		t.Errorf("refused: %q", x.refused)
	}
}

func TestSystemSinkCheck(t *testing.T) {
	given, c := server(t)
	schema := newSchema(t, c)
	ask(t, c, `SET search_path = `+schema+`; CREATE TABLE plain (id int, v int, at timestamptz); CREATE TABLE "Mixed" (id int PRIMARY KEY);
CREATE TABLE late (id int PRIMARY KEY DEFERRABLE, v int); CREATE VIEW seen AS SELECT * FROM plain; CREATE TABLE more (id int PRIMARY KEY, v int, must int NOT NULL);
CREATE TABLE made (id int PRIMARY KEY, v int GENERATED ALWAYS AS (id + 1) STORED); CREATE TABLE part (id int UNIQUE, v int UNIQUE); CREATE TABLE whole (v int, id int, UNIQUE (v, id));`)
	for _, test := range []struct{ table, columns, want string }{
		{"none", "id bigint", `table "` + schema + `"."none" does not exist`},
		{"mixed", "id bigint", `did you mean ` + schema + `."Mixed"`},
		{"plain", "id bigint, v bigint", `CREATE UNIQUE INDEX ON "` + schema + `"."plain" ("id")`},
		{"plain", "id bigint, w text", `ADD "w" text`},
		{"plain", "id bigint, v timestamptz", `its column "v" is of type integer, which cannot store timestamptz`},
		{"plain", "id bigint, at bigint", `its column "at" is of type timestamp with time zone, which cannot store bigint`},
		{"late", "id bigint, v bigint", "NOT DEFERRABLE"},
		{"seen", "id bigint, v bigint", "it is a view"},
		{"more", "id bigint, v bigint", `its column "must" is NOT NULL`},
		{"made", "id bigint, v bigint", `its column "v" is generated`},
		{"part", "id bigint, v bigint", ""},
		{"whole", "id bigint, v bigint", "exactly the columns"},
	} {
		x := newTarget(t, given, schema+"."+test.table, columns(t, test.columns), 0)
		err := x.Check(t.Context())
		var at *connect.OptionError
		if test.want == "" && err != nil || test.want != "" && (!errors.As(err, &at) || at.Option != "table" || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%s (%s): %v; want %s", test.table, test.columns, err, test.want)
		}
	}
}
