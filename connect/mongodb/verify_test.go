package mongodb

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/sinkcheck"
)

// verify runs VERIFY SINK s with the extended protocol and checks its counts.
func (s scenario) verify(url, want string) {
	s.t.Helper()
	conn, err := pgx.Connect(s.t.Context(), url)
	s.must(nil, err)
	defer conn.Close(s.t.Context())
	var rows, missing, extra, different int64
	s.must(nil, conn.QueryRow(s.t.Context(), "VERIFY SINK s").Scan(&rows, &missing, &extra, &different, nil, nil, nil))
	if got := fmt.Sprint(rows, missing, extra, different); got != want {
		s.t.Fatalf("VERIFY returned %s, want %s", got, want)
	}
}

// TestSystemVerify tests the statements themselves: on each node, for a view, for paused and failed sinks, and their privileges.
func TestSystemVerify(t *testing.T) {
	s := newScenario(t)
	s.SQL("CREATE TABLE t (k bigint PRIMARY KEY, v numeric); INSERT INTO t SELECT i, i FROM generate_series(1, 2500) i")
	s.SQL("CREATE MATERIALIZED VIEW sums AS SELECT k, sum(v) AS v FROM t GROUP BY k")
	s.SQL("CREATE SINK s FROM sums WITH (connection = m, collection = 'c', commit = '1h', on_error = 'stop')")
	other := process.Start(t, "--name", "n2", "--join", s.Gossip)
	s.SQL("INSERT INTO t VALUES (0, 0)") // VERIFY does not wait for the commit interval
	for _, n := range []*process.Node{s.Node, other} {
		s.verify(n.URL(), "2501 0 0 0")
	}
	s.must(s.db.Collection("c").DeleteMany(t.Context(), bson.M{"_id": bson.M{"$lt": 20}}))
	s.verify(other.URL(), "2501 20 0 0")
	if keys := s.Show("VERIFY SINK s")[0]["missing_keys"]; strings.Count(keys, ",") != 9 {
		t.Errorf("the sample is %q, want 10 keys", keys)
	}
	other.SQL("ALTER SINK s RESYNC")
	s.verify(s.URL(), "2501 0 0 0")

	s.SQL("ALTER SINK s PAUSE; DELETE FROM t WHERE k = 1; UPDATE t SET v = 7 WHERE k = 2")
	s.verify(s.URL(), "2500 0 1 1")
	s.rejects("ALTER SINK s RESYNC", "is paused")
	s.SQL("ALTER SINK s RESUME; ALTER SINK s RESYNC")

	s.SQL("UPDATE t SET v = %s WHERE k = 2", strings.Repeat("7", 40))
	s.verify(s.URL(), "2500 0 0 1")
	s.rejects("ALTER SINK s RESYNC", "34 digits")
	s.SQL("UPDATE t SET v = 2 WHERE k = 2; ALTER SINK s RESYNC")
	s.verify(s.URL(), "2500 0 0 0")

	s.SQL("CREATE ROLE reader; GRANT SELECT ON sums TO reader")
	denied := func(want string) {
		t.Helper()
		for _, statement := range []string{"VERIFY SINK s", "ALTER SINK s RESYNC"} {
			if _, err := s.Try("SET ROLE reader; " + statement); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want an error with %q", statement, err, want)
			}
		}
	}
	denied("owner")
	s.SQL("ALTER SINK s OWNER TO reader; REVOKE SELECT ON sums FROM reader")
	denied("permission denied")
}

// TestSystemDuplicateKeys checks that rows which the option key does not distinguish are reported.
func TestSystemDuplicateKeys(t *testing.T) {
	s := newScenario(t)
	s.SQL(`CREATE SCHEMA "My Shop"; CREATE TABLE "My Shop".t (k bigint PRIMARY KEY, v text); INSERT INTO "My Shop".t VALUES (1, 'a')`)
	s.SQL(`CREATE SINK s FROM "My Shop".t WITH (connection = m, collection = 'c', key = 'v', commit = '50ms')`)
	sinkcheck.CatchUp(t, s.Node)
	s.SQL(`INSERT INTO "My Shop".t VALUES (2, 'a')`)
	process.Eventually(t, func() error {
		if dead := s.SQL(`SELECT "row", error FROM dead_letters('s')`); len(dead) != 1 || dead[0][0] != `{"v": "a"}` {
			return fmt.Errorf("the dead letters are %q", dead)
		}
		return nil
	})
	s.verify(s.URL(), "2 0 0 1")
}

// TestSystemManyDeadLetters checks that the limit on dead letters keeps some of a snapshot, all of whose rows have the same tick.
func TestSystemManyDeadLetters(t *testing.T) {
	s := newScenario(t)
	s.SQL("CREATE TABLE t (k bigint PRIMARY KEY, v numeric); INSERT INTO t SELECT i, %s FROM generate_series(1, 11200) i", strings.Repeat("7", 40))
	s.SQL("CREATE SINK s FROM t WITH (connection = m, collection = 'c')")
	sinkcheck.CatchUp(t, s.Node)
	if got := s.SQL("SELECT count(*) BETWEEN 10000 AND 11000, count(*) FROM dead_letters('s')")[0]; got[0] != "t" {
		t.Errorf("%s dead letters are kept, want about 10,000", got[1])
	}
}
