package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connect"
)

func (x *target) resync(changes ...connect.Change) {
	x.t.Helper()
	c := x.commit(true, changes...)
	c.Resync = true
	if err := x.Write(x.t.Context(), c); err != nil {
		x.t.Fatal(err)
	}
	x.tick = c.Tick
}

func (x *target) check() {
	x.t.Helper()
	if err := x.Check(x.t.Context()); err != nil {
		x.t.Fatal(err)
	}
	x.reopen()
}

func (x *target) keys() string {
	x.t.Helper()
	var keys []string
	if err := x.Sink.(connect.Comparer).Keys(x.t.Context(), func(key string) error { keys = append(keys, key); return nil }); err != nil {
		x.t.Fatal(err)
	}
	slices.Sort(keys)
	return strings.Join(keys, " ")
}

func TestSystemSinkDeletesOnlyItsOwnRows(t *testing.T) {
	given, c := server(t)
	schema := newSchema(t, c)
	ask(t, c, "SET search_path = "+schema+"; CREATE TABLE t (k text UNIQUE); CREATE TABLE kid () INHERITS (t); INSERT INTO t VALUES ('app'), (NULL); INSERT INTO kid VALUES ('a')")
	s := columns(t, "k text")
	rows := func() string { return ask(t, c, "SELECT string_agg(coalesce(k, 'NULL'), ' ' ORDER BY k) FROM ONLY t") }
	x, other := newTarget(t, given, schema+".t", s, 0), newTarget(t, given, schema+".t", s, 0)
	other.spec.ID += "/other"
	other.reopen()
	other.check()
	other.write(true, changeOf(t, s, "other"))
	x.write(true, changeOf(t, s, "a"), changeOf(t, s, "b"), changeOf(t, s, "c"))
	x.write(false, changeOf(t, s, "-", "a"))
	ask(t, c, "INSERT INTO t VALUES ('a')")
	x.write(true, changeOf(t, s, "c"))
	expect(t, rows(), "a app c other NULL")
	expect(t, x.keys(), "NULL a app c")
	x.resync(changeOf(t, s, "c"))
	expect(t, rows(), "a app c other NULL")
	expect(t, ask(t, c, "SELECT k FROM kid"), "a")

	// A sink of release bf9dab99 has recorded no keys. It must neither keep its old rows silently nor delete what may be another writer's.
	ask(t, c, "DROP TABLE _millrace_keys")
	x.reopen()
	if err := x.Write(t.Context(), x.commit(true, changeOf(t, s, "c"))); !errors.Is(err, connect.ErrCantReplace) || !strings.Contains(err.Error(), "RESYNC") {
		t.Errorf("with rows of unknown origin: %v", err)
	}
	x.resync(changeOf(t, s, "c"))
	x.write(true, changeOf(t, s, "d"))
	expect(t, rows(), "a app d other NULL")
	if err := x.Sink.(connect.Dropper).Drop(t.Context()); err != nil {
		t.Fatal(err)
	}
	expect(t, ask(t, c, "SELECT count(*) FROM _millrace_keys"), "0")
}

func TestSystemResyncCleansATableThatWasEmpty(t *testing.T) {
	given, c := server(t)
	schema := newSchema(t, c)
	ask(t, c, "SET search_path = "+schema+"; CREATE TABLE t (k text PRIMARY KEY)")
	s := columns(t, "k text")
	x := newTarget(t, given, schema+".t", s, 0)
	x.check()
	x.write(true, changeOf(t, s, "a"), changeOf(t, s, "b"))
	ask(t, c, "INSERT INTO t VALUES ('stray')")
	x.resync(changeOf(t, s, "a"))
	expect(t, ask(t, c, "SELECT string_agg(k, ' ') FROM t"), "a")
}

func TestSystemSinkCreatesReplicaIdentity(t *testing.T) {
	given, c := server(t)
	schema := newSchema(t, c)
	ask(t, c, "CREATE PUBLICATION everything FOR ALL TABLES")
	t.Cleanup(func() { _ = c.run(context.Background(), "DROP PUBLICATION everything") })
	s := columns(t, "k text, n bigint")
	given["create"] = "true"
	x := newTarget(t, given, schema+".t", s, 0)
	x.write(true, changeOf(t, s, "a", "1"), changeOf(t, s, "b", "1"))
	x.write(false, changeOf(t, s, "-", "a"), changeOf(t, s, "b", "2"))
	expect(t, ask(t, c, "SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = '"+schema+".t'::regclass"), "PRIMARY KEY (k)")
	x.write(false, changeOf(t, s, "NULL", "1"))
	x.write(false, changeOf(t, s, "NULL", "2"), changeOf(t, s, "b", "3"))
	expect(t, ask(t, c, "SELECT * FROM "+schema+".t ORDER BY 1"), "b|3\nNULL|2")
}

func TestSystemSinkKeepsKeysApart(t *testing.T) {
	given, c := server(t)
	schema := newSchema(t, c)
	ask(t, c, "SET search_path = "+schema+"; CREATE COLLATION folded (provider = icu, locale = 'und-u-ks-level2', deterministic = false); CREATE TABLE t (k text COLLATE folded PRIMARY KEY, n int)")
	s := columns(t, "k text, n bigint")
	x := newTarget(t, given, schema+".t", s, 0)
	x.write(true, changeOf(t, s, "a", "1"), changeOf(t, s, "A", "2"))
	x.write(false, changeOf(t, s, "-", "A"))
	expect(t, ask(t, c, "SELECT * FROM t"), "a|1")
	expect(t, fmt.Sprint(x.refused), "[A: the target considers the key equal to that of another row [23505]]")
}

func TestSystemSinkUnderRowSecurity(t *testing.T) {
	given, c := server(t)
	schema := newSchema(t, c)
	ask(t, c, "SET search_path = "+schema+"; CREATE ROLE writer LOGIN; GRANT ALL ON SCHEMA "+schema+` TO writer; CREATE TABLE t (k int PRIMARY KEY); GRANT ALL ON t TO writer;
ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY reads ON t FOR SELECT USING (true); CREATE POLICY inserts ON t FOR INSERT WITH CHECK (true)`)
	t.Cleanup(func() { _ = c.run(context.Background(), "DROP OWNED BY writer; DROP ROLE writer") })
	s := columns(t, "k bigint")
	given["user"] = "writer"
	x := newTarget(t, given, schema+".t", s, 0)
	x.write(true, changeOf(t, s, "1"))
	if err := x.Write(t.Context(), x.commit(false, changeOf(t, s, "-", "1"))); err == nil || !strings.Contains(err.Error(), "row-level security") {
		t.Errorf("a deletion that a policy ignores: %v", err)
	}
}

func TestSystemSinkCompares(t *testing.T) {
	given, c := server(t)
	schema := newSchema(t, c)
	ask(t, c, "CREATE TABLE "+schema+".t (k int UNIQUE, v varchar(2), n numeric(4,1)); INSERT INTO "+schema+".t VALUES (1, 'a', 1), (2, 'a', NULL), (3, NULL, NULL), (NULL, NULL, 2)")
	s := columns(t, "k bigint, v text, n numeric")
	x := newTarget(t, given, schema+".t", s, 0)
	got, err := x.Sink.(connect.Comparer).Compare(t.Context(), []connect.Change{changeOf(t, s, "1", "a", "1"), changeOf(t, s, "2", "A"), changeOf(t, s, "3", "too long"),
		changeOf(t, s, "4"), changeOf(t, s, "5000000000"), changeOf(t, s, "NULL", "NULL", "2")})
	expect(t, fmt.Sprint(got, err), "[{true true 1} {true false 2} {true false 3} {false false } {false false } {true true NULL}] <nil>")
	expect(t, ask(t, c, "SELECT count(*) FROM pg_tables WHERE schemaname = '"+schema+"'"), "1")

	if err := x.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	expect(t, x.Sink.(connect.Noticer).Notice(), `the target's column "n" of type numeric(4,1) may round values of type numeric`)
	before, _ := x.Sink.(connect.Identified).Identity(t.Context())
	ask(t, c, "TRUNCATE "+schema+".t")
	if after, err := x.Sink.(connect.Identified).Identity(t.Context()); err != nil || after == before {
		t.Errorf("TRUNCATE is not noticed: %q, %v", after, err)
	}
}
