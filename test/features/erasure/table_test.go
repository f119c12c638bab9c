package erasure

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestTableWithHistory(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1)[0]
	n.SQL(`CREATE TABLE t (id TEXT PRIMARY KEY, email TEXT UNIQUE, n BIGINT); CREATE TABLE keyless (email TEXT);
		CREATE MATERIALIZED VIEW latest WITH (history = '1 day') AS SELECT max(email), count(*) FROM t;
		CREATE MATERIALIZED VIEW history AS WITH c AS CHANGELOG FROM t SELECT id, email, changelog_op FROM c;
		CREATE MATERIALIZED VIEW keyless_history AS WITH c AS CHANGELOG FROM keyless SELECT email FROM c`)
	n.SQL("INSERT INTO t VALUES ('%s', 'a', 1), ('deleted', '%[1]s1', 1), ('corrected', '%[1]s2', 1), ('kept', '%s', 1), ('gone', 'g', 1)", marker, control)
	n.SQL("INSERT INTO keyless VALUES ('%s'), ('%[1]s'), ('k')", marker)
	n.SQL("UPDATE t SET email = '%s3' WHERE email = 'a'", marker)
	n.SQL("UPDATE t SET email = 'c' WHERE id = 'corrected'; DELETE FROM t WHERE id IN ('deleted', 'gone')")
	before, records := n.SQL("SELECT now() FROM t")[0][0], read(t, n, "t")

	conn := process.Pgx(t, n.URL())
	if tag, err := conn.Exec(t.Context(), "ERASE FROM t WHERE t.email LIKE $1 OR email IS NULL", marker+"%"); err != nil || tag.String() != "ERASE 3" {
		t.Fatal(tag, err)
	}
	n.SQL("ERASE FROM keyless WHERE email IN (SELECT max(email) FROM keyless)")
	check := func() {
		t.Helper()
		n.Expect("SELECT id, email FROM t ORDER BY 1", "[[corrected c] [kept "+control+"]]")
		n.Expect("SELECT * FROM latest, keyless", "[[c 2 k]]")
		if _, err := n.Try("SELECT * FROM t AS OF TIMESTAMP '" + before + "'"); err == nil || !strings.Contains(err.Error(), "72000") {
			t.Errorf("reading the past: %v", err)
		}
		expectLines(t, "read", read(t, n, "t"), slices.DeleteFunc(unmarked(records), func(line string) bool { return strings.Contains(line, `:"deleted"`) }))
	}
	check()
	awaitReport(t, n)
	expectGone(t, n.Dir)
	n.Kill()
	n.Restart()
	check()
	n.Expect("SELECT id, changelog_op FROM history ORDER BY 1, 2", "[[corrected 3] [gone 1] [gone 2] [kept 1]]")
	n.Expect("TABLE keyless_history", "[[k]]")
	if _, err := n.Try("INSERT INTO t VALUES ('twin', 'c')"); err == nil {
		t.Error("the table has lost its unique constraint")
	}
}

func TestTableWithColumnCopy(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1)[0]
	n.SQL("CREATE TABLE t (id BIGINT PRIMARY KEY, email TEXT); INSERT INTO t SELECT i, CASE i WHEN 7 THEN '%s' ELSE '%s' END FROM generate_series(1, 2000) AS g (i)", marker, control)
	await(t, n, "EXPLAIN ANALYZE SELECT max(email) FROM t", "column files", true)
	n.SQL("ERASE FROM t WHERE id = 7")
	awaitReport(t, n)
	n.Expect("SELECT count(DISTINCT email) FROM t", "[[1]]")
	expectGone(t, n.Dir)
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1)[0]
	n.SQL(`CREATE TABLE t (id BIGINT PRIMARY KEY); CREATE TABLE child (id BIGINT REFERENCES t); CREATE MATERIALIZED VIEW v AS TABLE t; CREATE STREAM s (id BIGINT);
		INSERT INTO t VALUES (1); INSERT INTO child VALUES (1); INSERT INTO s VALUES (1), (0)`)
	for statement, state := range map[string]string{
		"ERASE": "42601", "ERASE FROM": "42601", "ERASE FROM t": "42601", "ERASE FROM t, s WHERE true": "42601", "ERASE FROM s WHERE true LIMIT 1": "42601",
		"ERASE FROM (TABLE s) x WHERE true": "42601", "ERASE FROM s WHERE true UNION SELECT": "42601", "ERASE FROM s WHERE name = 1": "42703",
		"ERASE FROM nothing WHERE true": "42P01", "ERASE FROM pg_class WHERE true": "42P01", "ERASE FROM v WHERE true": "42809",
		"ERASE FROM s WHERE 1 / id = 1": "22012", "ERASE FROM t WHERE id = 1": "23503", "BEGIN; ERASE FROM s WHERE true": "25001",
		"SET default_transaction_read_only = on; ERASE FROM s WHERE true": "25006", "ERASE FROM _problems WHERE true": "42",
	} {
		if _, err := n.Try(statement); err == nil || !strings.Contains(err.Error(), "SQLSTATE "+state) {
			t.Errorf("%s: got %v, want %s", statement, err, state)
		}
	}
	n.Expect("SHOW ERASURES", "[]")
	n.Expect("SELECT count(*) FROM s, t", "[[2]]")
}
