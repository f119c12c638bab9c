package core

import (
	"crypto/sha512"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

// TestTableCompaction replaces rows again and again, kills the node before and after fronts of the log are removed, and
// finds the table and a view of it as they were.
func TestTableCompaction(t *testing.T) {
	t.Parallel()
	s := serve(t, "compaction", "--compact", "20KiB")
	answer(t, s.GRPC, "json", `CREATE TABLE t (k BIGINT PRIMARY KEY, n BIGINT, filler TEXT);
		CREATE MATERIALIZED VIEW v AS SELECT count(*) AS rows, sum(n) AS total, sum(k) AS keys FROM t`)
	const keys, rounds = 500, 12
	sum := 0
	for round := range rounds {
		var in []string
		sum = 0
		for k := range keys {
			n := round*keys + k
			if round > 2 && k%5 != 0 { // most rows stay what they are
				n = 2*keys + k
			} else {
				in = append(in, fmt.Sprintf(`{"k":%d,"n":%d,"filler":"%x"}`, k, n, sha512.Sum512([]byte(fmt.Sprint(k, n)))))
			}
			sum += n
		}
		sends(t, s.GRPC, "t", in...)
		if round == rounds/2 {
			s.Kill()
			s.Restart()
		}
	}
	answer(t, s.GRPC, "json", `DELETE FROM t WHERE k = 0`)
	sum -= (rounds - 1) * keys
	check := func() {
		t.Helper()
		want := fmt.Sprintf(`{"rows":%d,"total":%d,"keys":%d}`, keys-1, sum, keys*(keys-1)/2)
		answers(t, s.GRPC, `SELECT count(*) AS rows, sum(n) AS total, sum(k) AS keys FROM t`, want)
		answers(t, s.GRPC, `SELECT * FROM v`, want)
	}
	check()
	size := func() int64 { return number(one(t, s.GRPC, "SHOW TABLES")["bytes"]) }
	before := size()
	s.StopCleanly()
	shortenIntervals(t, s)
	s.Restart()
	eventuallyWithin(t, 3*time.Minute, func() string {
		if s.Metric("millrace_compaction_removed_bytes_total") < 20<<10 {
			return fmt.Sprintf("nothing was removed: %v compactions", s.Metric("millrace_compactions_total"))
		}
		if after := size(); after >= before { // what is kept is written again first
			return fmt.Sprintf("the log was %d bytes and is %d", before, after)
		}
		return ""
	})
	check()
	s.Kill()
	s.Restart()
	check()
	// Who reads the table from its beginning finds it as it is.
	answer(t, s.GRPC, "json", `CREATE MATERIALIZED VIEW late AS SELECT count(*) AS rows, sum(n) AS total, sum(k) AS keys FROM t`)
	answers(t, s.GRPC, `SELECT * FROM late`, fmt.Sprintf(`{"rows":%d,"total":%d,"keys":%d}`, keys-1, sum, keys*(keys-1)/2))
}

// TestVacuumFull erases a deleted row, an earlier version and a dropped column from a small table, across a crash.
func TestVacuumFull(t *testing.T) {
	t.Parallel()
	s := serve(t, "vacuum")
	answer(t, s.GRPC, "json", `CREATE TABLE people (id BIGINT PRIMARY KEY, email TEXT, phone TEXT NOT NULL);
		CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n, min(email) AS email FROM people;
		INSERT INTO people SELECT i, 'secret', 'secret' FROM generate_series(1, 30) i;
		DELETE FROM people WHERE id > 3; UPDATE people SET email = 'kept'`)
	answer(t, s.GRPC, "json", "ALTER TABLE people DROP COLUMN phone; VACUUM FULL people")
	s.Kill()
	shortenIntervals(t, s)
	s.Restart()
	eventuallyWithin(t, 3*time.Minute, func() string {
		out, err := exec.Command(process.Binary(t), "read", "people", "--from", "start", "--addr", s.GRPC).CombinedOutput()
		if log := string(out); err != nil || strings.Contains(log, "secret") || strings.Count(log, "kept") < 3 {
			return fmt.Sprintf("%v; the log has\n%s", err, log)
		}
		return ""
	})
	answers(t, s.GRPC, "SELECT * FROM v", `{"n":3,"email":"kept"}`)
	answers(t, s.GRPC, "SELECT sum(id) AS ids FROM people WHERE email = 'kept'", `{"ids":6}`)
}
