package jobs

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

func (n *testNode) createTable(name string) {
	n.t.Helper()
	n.sql(strings.ReplaceAll(tableOf+"; INSERT INTO $t (id, v, n) VALUES (1, '1', 1), (2, '2', 2), (3, '3', 3)", "$t", name))
}

func (n *testNode) newestJob(name string) job {
	n.t.Helper()
	jobs, err := n.jobsOf(name)
	if err != nil || len(jobs) == 0 {
		n.t.Fatalf("%s has the jobs %v: %v", name, jobs, err)
	}
	return jobs[0]
}

func TestStatements(t *testing.T) {
	t.Parallel()
	shared := start(t, t.TempDir(), &pauses{})
	run := func(name string, test func(*testing.T, *testNode)) {
		t.Run(name, func(t *testing.T) {
			n := *shared
			n.t = t
			test(t, &n)
		})
	}

	run("a timeout undoes the job", func(t *testing.T, n *testNode) {
		n.createTable("slow")
		const alter = "ALTER TABLE slow ALTER COLUMN v TYPE BIGINT USING v::bigint"
		n.pauseAt("slow", 2, nil)
		n.refuses("SET statement_timeout = '200ms'; "+alter, "57014")
		n.byName.Delete("slow")
		n.sql("INSERT INTO slow VALUES (-1, 'abc'); DELETE FROM slow WHERE id < 0; " + alter)
		n.expect("SELECT sum(v) FROM slow", "6")
	})

	run("a conversion rejects the records of producers", func(t *testing.T, n *testNode) {
		n.createTable("produced")
		s, p := n.pausedAt("produced", 1, "ALTER TABLE produced ALTER COLUMN v TYPE BIGINT USING v::bigint")
		records := client.StreamRecords{Stream: "produced", Records: []client.KeyValue{{Value: []byte(`{"id": 4, "v": "4"}`)}}}
		if _, err := n.client().AppendTogether(t.Context(), records); !strings.Contains(fmt.Sprint(err), "records from producers") {
			t.Errorf("the append ends with %v", err)
		}
		p.resume()
		must(t, <-s.done)
		_, err := n.client().AppendTogether(t.Context(), records)
		must(t, err)
	})

	run("a constraint is enforced before it is validated", func(t *testing.T, n *testNode) {
		for i, constraint := range []string{"CHECK (n BETWEEN 2 AND 3 OR id = 1)", "UNIQUE (n)", "FOREIGN KEY (old) REFERENCES enforced0 (id)"} {
			name := fmt.Sprint("enforced", i)
			n.createTable(name)
			n.sql("UPDATE " + name + " SET old = 1")
			s, p := n.pausedAt(name, 1, "ALTER TABLE "+name+" ADD CONSTRAINT "+name+"_c "+constraint)
			n.refuses("INSERT INTO "+name+" VALUES (9, '9', 1, 99)", []string{"23514", "23505", "23503"}[i])
			validated := "SELECT convalidated FROM pg_constraint WHERE conname = '" + name + "_c'"
			n.expect(validated, "f")
			if j := n.newestJob(name); j.state != "running" || j.step != "validate constraints" {
				t.Errorf("SHOW JOBS has %v", j)
			}
			p.resume()
			must(t, <-s.done)
			n.expect(validated, "t")
		}
	})

	run("a violating row that arrives during the job undoes all of the statement", func(t *testing.T, n *testNode) {
		for i, c := range []struct{ action, state string }{
			{"ADD CHECK (n IS NOT NULL)", "23514"}, {"ADD UNIQUE (v)", "23505"}, {"ADD FOREIGN KEY (id) REFERENCES enforced0 (id)", "23503"}, {"ALTER n SET NOT NULL", "23502"},
		} {
			name := fmt.Sprint("late", i)
			n.createTable(name)
			before := n.sql("SHOW CREATE " + name)[0]
			s, p := n.pausedAt(name, 1, "ALTER TABLE "+name+" DROP COLUMN old, ADD COLUMN extra BIGINT, "+c.action) // after the first check of the rows
			n.sql("INSERT INTO " + name + " (id, v) VALUES (9, '1')")
			p.resume()
			if err := <-s.done; process.SQLState(err) != c.state {
				t.Errorf("%s: got %v, want SQLSTATE %s", c.action, err, c.state)
			}
			n.expect("SHOW CREATE "+name, before)
			n.expect("SELECT sum(old) FROM "+name, "28")
		}
	})

	run("an error keeps its details", func(t *testing.T, n *testNode) {
		n.createTable("details")
		_, err := n.try("ALTER TABLE details ADD CONSTRAINT one UNIQUE (old)")
		if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != "23505" || e.ConstraintName != "one" || e.Detail != "Key (old)=(7) is duplicated." {
			t.Errorf("got %#v", err)
		}
		if j := n.newestJob("details"); j.state != "failed" || !strings.Contains(j.err, "(old)=(7)") {
			t.Errorf("SHOW JOBS has %v", j)
		}
	})

	run("converted values must satisfy the constraints", func(t *testing.T, n *testNode) {
		n.sql("CREATE TABLE converted (id BIGINT PRIMARY KEY, v TEXT UNIQUE, n BIGINT CHECK (n > 0), w TEXT); INSERT INTO converted VALUES (1, '1', 1, '1'), (2, '01', 2, '2')")
		n.refuses("ALTER TABLE converted ALTER v TYPE BIGINT USING v::bigint", "23505")
		n.refuses("ALTER TABLE converted ALTER n TYPE BIGINT USING -n", "23514")
		n.sql("ALTER TABLE converted ALTER w TYPE BIGINT USING w::bigint * 10, ADD UNIQUE (w), ADD CHECK (w < 100), ALTER w SET NOT NULL")
		n.expect("SELECT * FROM converted ORDER BY id", "1|1|1|10 2|01|2|20")
		n.expect("SELECT conname FROM pg_constraint WHERE conrelid = 'converted'::regclass ORDER BY 1", "converted_n_check converted_pkey converted_v_key converted_w_check converted_w_key")
		for value, state := range map[string]string{"10": "23505", "100": "23514", "NULL": "23502"} {
			n.refuses("INSERT INTO converted VALUES (3, '3', 3, "+value+")", state)
		}
	})

	run("a key is replaced under its name", func(t *testing.T, n *testNode) {
		n.createTable("rekeyed")
		n.sql("ALTER TABLE rekeyed ADD CONSTRAINT k UNIQUE (v)")
		const definition = "SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'rekeyed'::regclass AND contype = 'u'"
		n.refuses("ALTER TABLE rekeyed DROP CONSTRAINT k, ADD CONSTRAINT k UNIQUE (old)", "23505")
		n.expect(definition, "k|UNIQUE (v)")
		n.sql("ALTER TABLE rekeyed DROP CONSTRAINT k, ADD CONSTRAINT k UNIQUE (n)")
		n.expect(definition, "k|UNIQUE (n)")
	})

	run("other changes wait or are refused", func(t *testing.T, n *testNode) {
		n.createTable("busy")
		first, _ := n.pausedAt("busy", 2, "ALTER TABLE busy ADD COLUMN u UUID DEFAULT gen_random_uuid()")
		n.refuses("ALTER TABLE busy RENAME TO other", "55006")
		if _, err := n.try("SET statement_timeout = '100ms'; CREATE VIEW reader AS SELECT u FROM busy"); process.SQLState(err) != "55006" && process.SQLState(err) != "57014" {
			t.Errorf("creating a view over the new column returned %v", err)
		}
		second, err := n.begin("ALTER TABLE busy ADD COLUMN IF NOT EXISTS u BIGINT DEFAULT 1")
		must(t, err)
		n.sql("CANCEL JOB " + n.newestJob("busy").id)
		if err := <-first.done; process.SQLState(err) != "57014" {
			t.Errorf("the canceled statement returned %v", err)
		}
		must(t, <-second.done)
		n.expect("SELECT sum(u) FROM busy", "3")
	})

	run("dropping the table ends its job", func(t *testing.T, n *testNode) {
		n.createTable("dropped")
		s, _ := n.pausedAt("dropped", 1, "ALTER TABLE dropped ADD UNIQUE (n)")
		n.sql("DROP TABLE dropped")
		if err := <-s.done; process.SQLState(err) != "42P01" || n.newestJob("dropped").state != "canceled" {
			t.Errorf("the statement returned %v, and its job is %v", err, n.newestJob("dropped"))
		}
	})

	run("a truncation keeps later records", func(t *testing.T, n *testNode) {
		n.sql("CREATE STREAM trimmed (id BIGINT); INSERT INTO trimmed VALUES (1)")
		s, p := n.pausedAt("trimmed", 1, "TRUNCATE trimmed")
		n.sql("INSERT INTO trimmed VALUES (2)")
		p.resume()
		must(t, <-s.done)
		n.expect("SELECT id FROM trimmed", "2")
	})

	run("an identity column keeps its sequence while it is renamed", func(t *testing.T, n *testNode) {
		n.sql("CREATE TABLE renamed (id BIGINT PRIMARY KEY, a BIGINT GENERATED ALWAYS AS IDENTITY (START WITH 100 INCREMENT BY 10))")
		s, p := n.pausedAt("renamed", 1, "ALTER TABLE renamed RENAME COLUMN a TO b") // its rows are being rebuilt
		n.sql("INSERT INTO renamed (id) VALUES (1)")
		p.resume()
		must(t, <-s.done)
		n.expect("SELECT b FROM renamed", "100")
	})

	run("a transaction does not mix two versions of the constraints", func(t *testing.T, n *testNode) {
		for i, action := range []string{"ADD UNIQUE (n)", "DROP CONSTRAINT $t_v"} {
			name := fmt.Sprint("mixed", i)
			text := strings.NewReplacer("$t", name).Replace
			n.createTable(name)
			n.sql(text("ALTER TABLE $t ADD CONSTRAINT $t_v UNIQUE (v), ADD FOREIGN KEY (n) REFERENCES $t (id)"))
			conn, err := pgconn.Connect(t.Context(), n.url())
			must(t, err)
			defer conn.Close(t.Context())
			must(t, conn.Exec(t.Context(), text("BEGIN; INSERT INTO $t (id, v, n) VALUES (8, '8', 8)")).Close())
			n.sql(text("ALTER TABLE $t " + action))
			if err := conn.Exec(t.Context(), text("UPDATE $t SET n = 9, id = 9 WHERE id = 8")).Close(); process.SQLState(err) != "40001" {
				t.Errorf("%s: got %v, want SQLSTATE 40001", action, err)
			}
		}
	})

	run("COPY follows its columns", func(t *testing.T, n *testNode) {
		for i, c := range []struct{ action, want string }{
			{"DROP COLUMN old, ADD COLUMN c BIGINT", ""}, {"ALTER v TYPE BIGINT USING v::bigint", ""}, {"RENAME old TO c", "9|9|9|9"},
			{"ADD COLUMN c BIGINT DEFAULT 5", "9|9|9|9|5"},
		} {
			name := fmt.Sprint("copied", i)
			n.createTable(name)
			conn, err := pgconn.Connect(t.Context(), n.url())
			must(t, err)
			defer conn.Close(t.Context())
			exchange := func(messages ...pgproto3.FrontendMessage) pgproto3.BackendMessage {
				for _, m := range messages {
					conn.Frontend().Send(m)
				}
				must(t, conn.Frontend().Flush())
				answer, err := conn.ReceiveMessage(t.Context())
				must(t, err)
				return answer
			}
			exchange(&pgproto3.Query{String: "COPY " + name + " FROM STDIN"})
			n.sql("ALTER TABLE " + name + " " + c.action)
			answer := exchange(&pgproto3.CopyData{Data: []byte("9\t9\t9\t9\n")}, &pgproto3.CopyDone{})
			if e, failed := answer.(*pgproto3.ErrorResponse); failed != (c.want == "") || failed && !strings.Contains(e.Message, "during COPY") {
				t.Errorf("%s: COPY returned %v", c.action, answer)
			}
			n.expect("SELECT * FROM "+name+" WHERE id = 9", c.want)
		}
	})

	run("a temporary table", func(t *testing.T, n *testNode) {
		n.expect("CREATE TEMP TABLE scratch AS SELECT 5 AS a; ALTER TABLE scratch ADD COLUMN b SERIAL UNIQUE; SELECT a, b FROM scratch", "5|1")
	})

	run("privileges", func(t *testing.T, n *testNode) { // last, because it turns authentication on
		n.sql("BEGIN; CREATE ROLE boss LOGIN SUPERUSER PASSWORD 'p'; CREATE ROLE ann LOGIN PASSWORD 'p'; CREATE ROLE bob LOGIN PASSWORD 'p'; COMMIT")
		boss, ann, bob := n.as("boss"), n.as("ann"), n.as("bob")
		boss.sql("GRANT CREATE ON SCHEMA public TO ann; CREATE SEQUENCE private")
		ann.createTable("anns")
		ann.refuses("ALTER TABLE anns ADD COLUMN c BIGINT DEFAULT nextval('private')", "42501")
		ann.refuses("ALTER TABLE anns ADD UNIQUE (old)", "23505")
		bob.expect("SHOW JOBS", "")
		ann.sql("GRANT INSERT ON anns TO bob")
		if theirs, own := bob.newestJob("anns"), ann.newestJob("anns"); strings.Contains(theirs.err, "(7)") || !strings.Contains(own.err, "(7)") {
			t.Errorf("another role sees %v, and the owner %v", theirs, own)
		}
		s, _ := ann.pausedAt("anns", 1, "ALTER TABLE anns ADD UNIQUE (n)")
		cancel := "CANCEL JOB " + ann.newestJob("anns").id
		bob.refuses(cancel, "42501")
		ann.sql(cancel)
		if err := <-s.done; process.SQLState(err) != "57014" {
			t.Errorf("the canceled statement returned %v", err)
		}
		ann.refuses("CANCEL JOB 999999", "42704")
	})
}

// TestNewLeaderContinues stops the leader in the middle of a job, whose statement runs on another node.
func TestNewLeaderContinues(t *testing.T) {
	t.Parallel()
	p := &pauses{}
	leader := start(t, t.TempDir(), p)
	n := start(t, t.TempDir(), p, leader.at.Gossip)
	start(t, t.TempDir(), p, leader.at.Gossip)
	must(t, eventually(func() error {
		for _, row := range n.sql("SHOW NODES") {
			if !strings.Contains(row, "|alive|t|1|") {
				return fmt.Errorf("a node is not a voter with a replica: %s", row)
			}
		}
		return nil
	}))
	n.createTable("t")
	must(t, eventually(func() error {
		if row := strings.Split(n.sql("SHOW PARTITIONS t")[0], "|"); strings.Count(row[3], ",") < 2 {
			return fmt.Errorf("the replicas are not in sync: %v", row)
		}
		return nil
	}))
	s, _ := n.pausedAt("t", 2, "ALTER TABLE t ADD COLUMN c BIGINT GENERATED ALWAYS AS IDENTITY")
	leader.stop()
	must(t, <-s.done)
	n.expect("SELECT count(DISTINCT c) FROM t", "3")
}
