package defaults

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// start runs a statement in the background, and returns a channel for its outcome.
func start(s *process.Session, sql string) <-chan error {
	done := make(chan error, 1)
	go func() {
		_, err := s.Try(sql)
		done <- err
	}()
	return done
}

// awaitRunning waits until a statement that contains a text is running in another session.
func awaitRunning(n *process.Node, text string) {
	n.Await(fmt.Sprintf("SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND pid <> pg_backend_pid() AND strpos(query, '%s') > 0", text), "[[1]]")
}

const rooms = "CREATE TABLE rooms (id INT PRIMARY KEY, n INT); CREATE TABLE bookings (id INT PRIMARY KEY, room INT); INSERT INTO rooms SELECT i, 0 FROM generate_series(0, 99) i"

// rowLocks are the statements that lock the room $ exclusively.
var rowLocks = []string{
	"SELECT * FROM rooms WHERE id = $ FOR UPDATE",
	"SELECT * FROM rooms WHERE id + 0 = $ FOR NO KEY UPDATE",
	"WITH r AS (SELECT id FROM rooms WHERE id = $ FOR UPDATE) SELECT * FROM r",
	"UPDATE rooms SET n = n WHERE id = $",
}

func forRoom(statement string, room int) string {
	return strings.ReplaceAll(statement, "$", strconv.Itoa(room))
}

func TestRowLocksExclude(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL(rooms)
	a, b := process.Connect(t, n.URL()), process.Connect(t, n.URL())
	const share = "SELECT * FROM rooms WHERE id = $ FOR SHARE"
	room, all := 0, append(slices.Clone(rowLocks), share)
	for _, first := range all {
		for _, second := range all {
			room++
			a.SQL("BEGIN; " + forRoom(first, room))
			b.SQL("BEGIN; " + forRoom(second, room))
			for i, s := range []*process.Session{a, b} {
				s.Expect(forRoom("SELECT count(*) FROM bookings WHERE room = $", room), "[[0]]")
				s.SQL("INSERT INTO bookings VALUES (%d, %d)", 2*room+i, room)
			}
			a.SQL("COMMIT")
			want := "40001"
			if first == share && second == share {
				want = ""
			}
			if _, err := b.Try("COMMIT"); process.SQLState(err) != want {
				t.Errorf("%s, and then %s: %v", first, second, err)
			}
			// Transactions that do not overlap do not conflict.
			a.SQL("BEGIN; %s; COMMIT", forRoom(first, room))
			b.SQL("BEGIN; %s; COMMIT", forRoom(second, room))
		}
	}
}

func TestLocksThatCannotBeTakenAreRefused(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL(rooms + "; CREATE STREAM visits (room INT); CREATE MATERIALIZED VIEW kept AS SELECT * FROM rooms; CREATE VIEW plain AS SELECT * FROM rooms")
	for _, from := range []string{"visits", "kept", "plain", "(SELECT * FROM rooms) r", "rooms, visits"} {
		n.Fails("BEGIN; SELECT 1 FROM "+from+" FOR UPDATE", "0A000", "cannot lock the rows")
	}
	n.Fails("BEGIN; SELECT (SELECT n FROM rooms WHERE id = b.room FOR UPDATE) FROM bookings b", "0A000", "depends on the enclosing query")
	n.Fails("BEGIN; SELECT (SELECT nothing FROM rooms FOR UPDATE)", "42703", "")
	n.Fails("CREATE FUNCTION claim() RETURNS INT LANGUAGE sql AS 'SELECT id FROM rooms LIMIT 1 FOR UPDATE'", "0A000", "in a view or function")
	n.Fails("BEGIN; LOCK TABLE visits", "42809", "advisory lock")
	n.SQL("BEGIN; SELECT 1 FROM rooms, visits FOR UPDATE OF rooms; LOCK TABLE visits IN ACCESS SHARE MODE; COMMIT")
}

func TestLockTableStopsWriters(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL("CREATE TABLE inbox (id INT PRIMARY KEY); CREATE TABLE archive (id INT PRIMARY KEY); INSERT INTO inbox VALUES (1)")
	holder, early, writer := process.Connect(t, n.URL()), process.Connect(t, n.URL()), process.Connect(t, n.URL())
	early.SQL("BEGIN; INSERT INTO inbox VALUES (2)")
	holder.SQL("BEGIN; SELECT count(*) FROM inbox")
	n.SQL("INSERT INTO inbox VALUES (3)")
	holder.SQL("LOCK TABLE inbox; INSERT INTO inbox VALUES (4)")
	holder.Expect("SELECT * FROM inbox ORDER BY 1", "[[1] [3] [4]]")
	for _, write := range []string{"INSERT INTO inbox VALUES (5)", "DELETE FROM inbox WHERE id = 1", "TRUNCATE inbox, archive", "BEGIN; UPDATE inbox SET id = 9"} {
		n.Fails("SET lock_timeout = 20; "+write, "55P03", "")
	}
	inserted, produced := start(writer, "INSERT INTO inbox SELECT max(id) + 100 FROM inbox"), make(chan error, 1)
	process.Kafka(t, kgo.SeedBrokers(n.Kafka)).Produce(t.Context(), &kgo.Record{Topic: "inbox", Key: []byte("0"), Value: []byte(`{"id": 0}`)}, func(_ *kgo.Record, err error) { produced <- err })
	awaitRunning(n, "max(id) + 100")
	holder.SQL("ALTER TABLE inbox ADD COLUMN u UUID DEFAULT gen_random_uuid()")
	n.Expect("SELECT id FROM inbox ORDER BY 1", "[[1] [3] [4]]")
	holder.SQL("COMMIT")
	if err := errors.Join(<-inserted, <-produced); err != nil {
		t.Fatal(err)
	}
	early.Fails("COMMIT", "40001", "")
	n.Await("SELECT id FROM inbox ORDER BY 1", "[[0] [1] [3] [4] [104]]")

	early.SQL("BEGIN; INSERT INTO inbox VALUES (2)")
	holder.SQL("BEGIN; LOCK TABLE inbox IN SHARE MODE; COMMIT")
	early.Fails("COMMIT", "40001", "has locked table")

	holder.SQL("BEGIN; LOCK TABLE inbox; INSERT INTO archive SELECT id FROM inbox")
	inserted = start(writer, "INSERT INTO inbox VALUES (777)")
	awaitRunning(n, "(777)")
	holder.SQL("DROP TABLE inbox; COMMIT")
	if err := <-inserted; process.SQLState(err) != "42P01" {
		t.Errorf("an insert that has waited for a dropped table: %v", err)
	}
}

func TestAdvisoryLockHolderSeesItsPredecessor(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL(rooms)
	for i, c := range []struct{ level, sees string }{{"", "[[1]]"}, {"ISOLATION LEVEL READ COMMITTED", "[[1]]"}, {"ISOLATION LEVEL REPEATABLE READ", "[[0]]"}} {
		s, count := process.Connect(t, n.URL()), forRoom("SELECT count(*) FROM bookings WHERE room = $", i)
		s.Expect("BEGIN "+c.level+"; "+count, "[[0]]")
		n.SQL(forRoom("BEGIN; SELECT pg_advisory_xact_lock($); INSERT INTO bookings VALUES ($, $); COMMIT", i))
		s.SQL("SAVEPOINT s; SELECT pg_advisory_xact_lock(%d)", i)
		s.Expect(count, c.sees)
		n.Expect(forRoom("SELECT pg_try_advisory_xact_lock($)", i), "[[f]]")
		s.SQL("ROLLBACK TO s")
		n.Expect(forRoom("SELECT pg_try_advisory_xact_lock($)", i), "[[t]]")
	}
}

func TestDeadlocksAreDetected(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL(rooms)
	for _, cycle := range [][][2]string{ // what each session holds, and what it then wants
		{{"SELECT pg_advisory_xact_lock(1)", "SELECT pg_advisory_xact_lock(2)"}, {"SELECT pg_advisory_xact_lock(2)", "SELECT pg_advisory_xact_lock(1)"}},
		{{"SELECT pg_advisory_xact_lock_shared(1)", "SELECT pg_advisory_xact_lock(1)"}, {"SELECT pg_advisory_xact_lock_shared(1)", "SELECT pg_advisory_xact_lock(1)"}},
		{{"LOCK rooms IN SHARE MODE", "DELETE FROM rooms WHERE id = 1"}, {"LOCK rooms IN SHARE MODE", "DELETE FROM rooms WHERE id = 2"}},
		{{"LOCK rooms", "LOCK bookings"}, {"LOCK bookings", "SELECT pg_advisory_xact_lock(1)"}, {"SELECT pg_advisory_xact_lock(1)", "DELETE FROM rooms WHERE id = 3"}},
	} {
		var sessions []*process.Session
		for _, steps := range cycle {
			sessions = append(sessions, process.Connect(t, n.URL()))
			sessions[len(sessions)-1].SQL("BEGIN; " + steps[0])
		}
		var outcomes []<-chan error
		for i, steps := range cycle {
			outcomes = append(outcomes, start(sessions[i], steps[1]+"; COMMIT"))
		}
		states := ""
		for _, outcome := range outcomes {
			if err := <-outcome; err != nil {
				states += cmp.Or(process.SQLState(err), err.Error())
			}
		}
		if states != "40P01" {
			t.Errorf("%v: the errors are %q", cycle, states)
		}
	}
}

// bookConcurrently lets sessions on all nodes fill the first rooms with three bookings each, and returns the most bookings that a room has got.
func bookConcurrently(t *testing.T, nodes []*process.Node, count int, lock func(session int) string, halfway func()) int {
	nodes[0].SQL("DROP TABLE IF EXISTS rooms, bookings; " + rooms)
	for _, n := range nodes { // a room that a session does not see yet cannot be locked
		n.Await("SELECT count(*), (SELECT count(*) FROM bookings) FROM rooms", "[[100 0]]")
	}
	var all sync.WaitGroup
	var next atomic.Int64
	for session := range 6 {
		all.Go(func() {
			url := nodes[session%len(nodes)].URL()
			for room := 0; room < count; {
				if session == 0 && room == count/2 {
					halfway()
					halfway = func() {}
				}
				// Any error leaves the room to the next attempt.
				rows, _ := process.Query(url, forRoom(fmt.Sprintf("BEGIN; SELECT count(*) FROM rooms; %s; "+
					"INSERT INTO bookings SELECT %d, $ WHERE (SELECT count(*) FROM bookings WHERE room = $) < 3; COMMIT; "+
					"SELECT count(*) >= 3 FROM bookings WHERE room = $", lock(session), next.Add(1)), room))
				if len(rows) > 0 && rows[len(rows)-1][0] == "t" || t.Context().Err() != nil {
					room++
				}
			}
		})
	}
	all.Wait()
	most, _ := strconv.Atoi(nodes[0].SQL("SET consistency = 'strict'; SELECT max(n) FROM (SELECT count(*) AS n FROM bookings GROUP BY room) b")[0][0])
	return most
}

func TestConcurrentBookings(t *testing.T) {
	t.Parallel()
	nodes := process.StartCluster(t, 3)
	count, nothing := testsize.Pick(8, 100), func() {}
	for name, lock := range map[string]func(int) string{
		"rows":     func(session int) string { return rowLocks[session%len(rowLocks)] },
		"advisory": func(int) string { return "SELECT pg_advisory_xact_lock($)" },
		"table":    func(int) string { return "LOCK TABLE bookings IN SHARE ROW EXCLUSIVE MODE" },
	} {
		halfway := nothing
		if name == "rows" {
			halfway = nodes[1].Restart
		}
		if most := bookConcurrently(t, nodes, count, lock, halfway); most != 3 {
			t.Errorf("with locks of the kind %q, a room has %d bookings", name, most)
		}
	}
	// Without a lock, the same sessions must overbook a room sooner or later.
	process.Eventually(t, func() error {
		if bookConcurrently(t, nodes, count, func(int) string { return "SELECT 1" }, nothing) == 3 {
			return errors.New("the test does not notice a missing lock")
		}
		return nil
	})
}
