package upgrade

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// wide is a number that a REAL holds exactly. A cast to REAL used to keep it, and now gives 19.99.
const wide = "19.989999771118164"

// asProtobuf has the proto3 messages M { int64 id = 1; N n = 2; float r = 3; } and N { int32 v = 1; }.
const asProtobuf = " WITH (format = 'protobuf', message = 'M', descriptor = " +
	"'CkwKB20ucHJvdG8iKQoBTRIKCgJpZBgBIAEoAxINCgFuGAIgASgLMgIuThIJCgFyGAMgASgCIg4KAU4SCQoBdhgBIAEoBWIGcHJvdG8z')"

// programsOf05 has an object for each outcome of the upgrade job.
var programsOf05 = []string{
	"CREATE TABLE gauges (id INT PRIMARY KEY, level DOUBLE PRECISION)",
	"CREATE STREAM pulses (id INT, level DOUBLE PRECISION)",
	"CREATE MATERIALIZED VIEW untouched AS SELECT id, count(*) FROM pulses WHERE id::text ~ '\\w' GROUP BY id",
	"CREATE MATERIALIZED VIEW rebuilt AS SELECT id, level::real = 19.99 AS short FROM gauges",
	"CREATE MATERIALIZED VIEW above AS SELECT count(*) FROM rebuilt WHERE short",
	"CREATE MATERIALIZED VIEW continued AS SELECT level::real = 19.99 AS short, count(*) FROM pulses GROUP BY 1",
	"CREATE MATERIALIZED VIEW continued_above AS SELECT sum(count) AS n, max(count::real) FROM continued",
	"CREATE ALERT seen WITH (notify = '') AS SELECT id, count(*) FROM pulses WHERE level::real > 1 GROUP BY id HAVING count(*) < 3",
	"CREATE MATERIALIZED VIEW restored AS SELECT s.id, short FROM (SELECT id, level::real = 19.99 AS short FROM gauges) s JOIN pulses p USING (id)",
	"CREATE MATERIALIZED VIEW regrouped AS SELECT least(g.level, p.level)::real = 19.99 AS short, count(*) FROM gauges g JOIN pulses p USING (id) GROUP BY 1",
	`CREATE MATERIALIZED VIEW reported AS SELECT s.id, short FROM (SELECT id, level::real = 19.99 AS short FROM gauges) s
		JOIN pulses p ON p.id = s.id AND p.level::real > 1`,
	"CREATE MATERIALIZED VIEW resting AS SELECT level::real = 19.99 AS short FROM gauges",
	"CREATE VIEW history AS WITH c AS CHANGELOG FROM rebuilt SELECT * FROM c",
	"CREATE MATERIALIZED VIEW zoned AS SELECT id, (to_timestamp(id - 1) AT TIME ZONE 'CET-1CEST')::text AS local FROM gauges",

	"CREATE STREAM orders (id INT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second') WITH (partitions = 1)",
	"CREATE STREAM payments (id INT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second') WITH (partitions = 1)",
	"CREATE MATERIALIZED VIEW minutes AS SELECT window_start, window_end, count(*) FROM TUMBLE(orders, at, INTERVAL '1 minute') GROUP BY 1, 2",
	"CREATE TABLE periods (id INT PRIMARY KEY, since TIMESTAMPTZ, until TIMESTAMPTZ)",
	"CREATE MATERIALIZED VIEW looked_up AS SELECT id, count FROM periods JOIN minutes ON window_start = since AND window_end = until",
	`CREATE MATERIALIZED VIEW paid WITH (emit = 'final') AS SELECT window_start, count(*) FROM TUMBLE(orders, at, INTERVAL '1 minute') o
		JOIN payments p ON p.id = o.id AND p.at BETWEEN o.at AND o.at + INTERVAL '1 hour' GROUP BY window_start, window_end`,

	"CREATE TABLE derived (id INT PRIMARY KEY, level DOUBLE PRECISION, short BOOLEAN GENERATED ALWAYS AS (level::real = 19.99) STORED)",
	"CREATE TABLE colliding (id INT PRIMARY KEY, level DOUBLE PRECISION)", "CREATE UNIQUE INDEX one_each ON colliding ((level::real))",
	"CREATE TABLE checked (level DOUBLE PRECISION CONSTRAINT not_short CHECK (level::real <> 19.99))",

	"CREATE STREAM messages (id BIGINT, n JSONB, r REAL)" + asProtobuf, "CREATE TABLE message_rows (id BIGINT PRIMARY KEY, n JSONB)" + asProtobuf,
	"CREATE MATERIALIZED VIEW zeros AS SELECT id, n ->> 'v' AS v FROM messages",
	`INSERT INTO messages VALUES (1, '{"v": 0}', 19.99)`, `INSERT INTO message_rows VALUES (1, '{"v": 0}')`, "SELECT * FROM zeros, message_rows",

	"INSERT INTO gauges VALUES (1, " + wide + "), (2, " + wide + "), (3, 0.5)", "INSERT INTO pulses VALUES (1, " + wide + "), (2, " + wide + ")",
	"INSERT INTO derived VALUES (1, " + wide + ")", "INSERT INTO colliding VALUES (1, " + wide + "), (2, 19.99)", "INSERT INTO checked VALUES (" + wide + ")",
	"INSERT INTO orders VALUES (1, '2026-01-01 10:00:30+00')", "SELECT * FROM minutes", "INSERT INTO periods VALUES (1, '2026-01-01 10:00+00', '2026-01-01 10:01+00')",
	"INSERT INTO orders VALUES (2, '2026-01-01 10:20+00')", "INSERT INTO payments VALUES (9, '2026-01-01 10:20+00')", "SELECT * FROM paid",
	"INSERT INTO payments VALUES (1, '2026-01-01 10:30+00')", "INSERT INTO orders VALUES (3, '2026-01-01 15:00+00')", "INSERT INTO payments VALUES (9, '2026-01-01 15:00+00')",
	"SELECT * FROM untouched, above, continued_above, restored, regrouped, reported, resting, zoned, looked_up, paid, seen",
	"TRUNCATE pulses", "ALTER MATERIALIZED VIEW resting PAUSE",
}

// show is Node.Show with the password of the fixtures.
func show(t *testing.T, n *process.Node, statement string) (rows []map[string]string) {
	t.Helper()
	conn, err := connect(t.Context(), n)
	must(t, err)
	defer conn.Close(t.Context())
	result := conn.ExecParams(t.Context(), statement, nil, nil, nil, nil).Read()
	must(t, result.Err)
	for _, values := range result.Rows {
		row := map[string]string{}
		for i, field := range result.FieldDescriptions {
			row[field.Name] = string(values[i])
		}
		rows = append(rows, row)
	}
	return rows
}

// jobsOfKind returns the rows of SHOW JOBS for one kind.
func jobsOfKind(t *testing.T, n *process.Node, kind string) []map[string]string {
	return slices.DeleteFunc(show(t, n, "SHOW JOBS"), func(job map[string]string) bool { return job["kind"] != kind })
}

func awaitUpgrade(t *testing.T, n *process.Node) {
	t.Helper()
	process.Eventually(t, func() error {
		if jobs := jobsOfKind(t, n, "upgrade"); len(jobs) != 1 || jobs[0]["state"] != "succeeded" {
			return fmt.Errorf("the upgrade jobs are %v, and the problems %v", jobs, show(t, n, "SHOW PROBLEMS"))
		}
		return nil
	})
}

// awaitUnmigrated waits until SHOW PROBLEMS reports exactly some objects, in the order of their names. It returns the advice for each.
func awaitUnmigrated(t *testing.T, n *process.Node, want ...string) (advice map[string]string) {
	t.Helper()
	process.Eventually(t, func() error {
		var got []string
		problems := show(t, n, "SHOW PROBLEMS")
		advice = map[string]string{}
		for _, p := range problems {
			if p["problem"] == "not_migrated" {
				got, advice[p["object"]] = append(got, p["object"]), p["advice"]
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("want %v, but the problems are %v, and the job is %v", want, problems, jobsOfKind(t, n, "upgrade"))
		}
		return nil
	})
	return advice
}

// expectReplaced checks for which views the upgrade has started a replacement.
func expectReplaced(t *testing.T, n *process.Node, want string) {
	t.Helper()
	upgrade, got := jobsOfKind(t, n, "upgrade")[0], []string{}
	number := func(job map[string]string) int {
		id, err := strconv.Atoi(job["id"])
		must(t, err)
		return id
	}
	for _, job := range jobsOfKind(t, n, "replace view") {
		if number(job) > number(upgrade) {
			got = append(got, job["object"])
		}
	}
	if slices.Sort(got); strings.Join(got, " ") != want {
		t.Errorf("the upgrade has replaced %v, want [%s]", got, want)
	}
}

// verifyViews compares each materialized view with its query, as far as its input is retained.
func verifyViews(t *testing.T, n *process.Node) {
	t.Helper()
	for _, view := range show(t, n, "SELECT format('%I.%I', schemaname, matviewname) AS name FROM pg_matviews WHERE schemaname <> 'pg_catalog'") {
		if got := show(t, n, "VERIFY VIEW "+view["name"])[0]; got["missing"]+got["extra"]+got["different"] != "000" {
			t.Errorf("%s differs from its query: %v", view["name"], got)
		}
	}
}

// TestMigratedViews checks that the upgrade replaces only the affected views of the releases' scripts.
func TestMigratedViews(t *testing.T) {
	for release, want := range map[string]string{"47d7088": "filtered", "bf9dab99": "", "20086f11": "listed pulse_gaps rises scrubbed", "4eaa22e0": "listed", "14ea9513": "listed"} {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			n := process.New(t)
			unpack(t, fixture(release, "node.tar.gz"), n.Dir)
			n.Restart()
			awaitUpgrade(t, n)
			expectReplaced(t, n, want)
			verifyViews(t, n)
		})
	}
}

func TestOutcomesOfUpgrade(t *testing.T) {
	n := openPrograms(t, "14ea9513")
	advice := awaitUnmigrated(t, n, "checked", "colliding", "reported", "resting")
	expectReplaced(t, n, "continued looked_up paid rebuilt regrouped restored seen zoned")
	n.Await("SELECT * FROM rebuilt, above ORDER BY id", "[[1 t 2] [2 t 2] [3 f 2]]")
	n.Await("SELECT local FROM zoned WHERE id = 1", "[[1970-01-01 01:00:00]]")
	n.Await("SELECT l.count, p.count FROM looked_up l, paid p", "[[1 1]]")
	n.Await("SELECT short FROM derived", "[[t]]")

	// A reader that began before the upgrade receives the corrections.
	n.Await("SELECT id, short FROM history GROUP BY 1, 2 HAVING sum(CASE WHEN changelog_op IN (1, 3) THEN 1 ELSE -1 END) <> 0 ORDER BY 1", "[[1 t] [2 t] [3 f]]")

	// These correct the results of the removed records, which their joins have stored.
	n.Await("SELECT * FROM restored, regrouped ORDER BY id", "[[1 t t 2] [2 t t 2]]")

	// These keep the results of the removed records.
	n.SQL("INSERT INTO pulses VALUES (3, %s)", wide)
	n.Await("SELECT short, count, n FROM continued, continued_above ORDER BY 1", "[[f 2 3] [t 1 3]]")
	n.Await("SELECT id, _state FROM seen ORDER BY 1", "[[1 firing] [2 firing] [3 firing]]")

	// A query must not use the index that has an earlier value.
	n.Await("SELECT id FROM colliding WHERE level::real = 19.99::real ORDER BY 1", "[[1] [2]]")

	// The view stays readable, even after it has retracted another row than it had inserted.
	n.Await("SELECT * FROM reported ORDER BY id", "[[1 f] [2 f] [3 f]]")
	n.SQL("DELETE FROM gauges WHERE id = 1")
	n.Await("SELECT * FROM reported WHERE id > 1 ORDER BY id", "[[2 f] [3 f]]")
	n.SQL("SELECT * FROM reported")
	n.Await("SELECT * FROM restored ORDER BY id", "[[2 t] [3 f]]")
	n.Await("SELECT * FROM regrouped ORDER BY short", "[[f 1] [t 1]]")

	n.SQL("%s", regexp.MustCompile(`ALTER .*true\)`).FindString(advice["reported"]))
	execute(t, n, "ALTER MATERIALIZED VIEW resting RESUME", "DELETE FROM colliding WHERE id = 2", "DELETE FROM checked")
	n.Restart() // the job then repeats its step at once
	awaitUpgrade(t, n)
	awaitUnmigrated(t, n)
	n.Await("SELECT * FROM resting ORDER BY 1", "[[f] [t]]")
	n.Await("SELECT id FROM colliding WHERE level::real = 19.99::real", "[[1]]")
	verifyViews(t, n)
}

// The records that 0.5.0 has stored keep their values, and later ones are decoded by the current rules.
func TestUpgradeAppliesDecodingRules(t *testing.T) {
	n := openPrograms(t, "14ea9513")
	awaitUnmigrated(t, n, "checked", "colliding", "reported", "resting")
	execute(t, n, `INSERT INTO messages VALUES (2, '{"v": 0}', 19.99)`, `INSERT INTO message_rows VALUES (2, '{"v": 0}')`)
	n.Restart()
	n.Await("SELECT id, n, r = '19.99' FROM messages ORDER BY id", `[[1 {} f] [2 {"v": 0} t]]`)
	n.Await("SELECT * FROM message_rows ORDER BY id", `[[1 {}] [2 {"v": 0}]]`)
	n.Await("SELECT id, v IS NULL FROM zeros ORDER BY id", "[[1 t] [2 f]]")
}

// TestInterruptedUpgrade kills the node once the job has begun its first replacement. The operator then accepts what is left.
func TestInterruptedUpgrade(t *testing.T) {
	n := openPrograms(t, "14ea9513")
	process.Eventually(t, func() error {
		if !slices.ContainsFunc(jobsOfKind(t, n, "replace view"), func(job map[string]string) bool { return job["object"] == "rebuilt" }) {
			return fmt.Errorf("the jobs are %v", show(t, n, "SHOW JOBS"))
		}
		return nil
	})
	n.Kill()
	n.Restart()
	advice := awaitUnmigrated(t, n, "checked", "colliding", "reported", "resting")
	expectReplaced(t, n, "continued looked_up paid rebuilt regrouped restored seen zoned")
	n.SQL("%s", regexp.MustCompile(`CANCEL JOB \d+`).FindString(advice["checked"]))
	awaitUnmigrated(t, n)
	n.Await("SELECT * FROM reported ORDER BY id", "[[1 f] [2 f]]")
}
