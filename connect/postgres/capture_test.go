package postgres_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/proxy"
	"github.com/millrace/millrace/test/kit/systems"
)

// captureTests run against each version of the server.
var captureTests = map[string]func(*testing.T, *pair){
	"RejectedTables":     testRejectedTables,
	"UpstreamChanges":    func(t *testing.T, p *pair) { testUpstreamChanges(t, p, false) },
	"ChangesWhilePaused": func(t *testing.T, p *pair) { testUpstreamChanges(t, p, true) },
	"Values":             testValues,
	"SynchronousStandby": testSynchronousStandby,
	"HundredTables":      testHundredTables,
	"UserPublication":    testUserPublication,
	"Slots":              testSlots,
	"ServerLimits":       testServerLimits,
	"Oracle":             testOracle,
}

func runCaptureTests(t *testing.T, version string) {
	for name, test := range captureTests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newPair(t, version))
		})
	}
}

func TestSystemCapture(t *testing.T) { runCaptureTests(t, "") }

func TestSystemCaptureOtherVersions(t *testing.T) {
	systems.RequireAll(t)
	for _, version := range []string{"13", "18"} {
		t.Run(version, func(t *testing.T) { runCaptureTests(t, version) })
	}
}

func (p *pair) version() int {
	n, _ := strconv.Atoi(p.up("SHOW server_version_num")[0][0])
	return n / 10000
}

// CREATE rejects what would harm the server or lose rows. If the message has a statement, CREATE succeeds after it.
func testRejectedTables(t *testing.T, p *pair) {
	p.up("CREATE ROLE reader LOGIN REPLICATION; CREATE ROLE plain LOGIN")
	p.connection("reader", strings.Replace(p.url, "postgres@", "reader@", 1))
	p.connection("plain", strings.Replace(p.url, "postgres@", "plain@", 1))
	const table, parts = "CREATE TABLE @ (id int PRIMARY KEY, v int); ", " PARTITION BY RANGE (id); CREATE TABLE @_1 PARTITION OF @ DEFAULT; "
	const own, published, declared = "WITH (connection = pg", "WITH (connection = pg, publication = '@'", "(id int PRIMARY KEY, v int) WITH (connection = pg"
	for _, test := range []struct {
		name, setup, create, want string
		remedy                    bool
		since                     int
	}{
		{"deferred", "CREATE TABLE @ (id int PRIMARY KEY DEFERRABLE, v int)", own, "DEFERRABLE primary key", false, 0},
		{"parent", table + "CREATE TABLE @_kid () INHERITS (@)", own, "inheritance child parent_kid", true, 0},
		{"keyless_parts", "CREATE TABLE @ (id int, v int)" + parts + "ALTER TABLE @ REPLICA IDENTITY FULL", declared, "partition keyless_parts_1", true, 0},
		{"keyless", "CREATE TABLE @ (id int, v int)", own, "has no primary key", false, 0},
		{"anonymous", table + "ALTER TABLE @ REPLICA IDENTITY NOTHING", own, "without a replica identity", true, 0},
		{"other_key", "CREATE TABLE @ (id int, v int PRIMARY KEY)", declared, `replica identity ("v")`, true, 0},
		{"generated", "CREATE TABLE @ (id int PRIMARY KEY, v int, g int GENERATED ALWAYS AS (v) STORED); ALTER TABLE @ REPLICA IDENTITY FULL", declared, "generated column", true, 18},
		{"filtered", table + "CREATE PUBLICATION @ FOR TABLE @ WHERE (id < 10)", published, "row filter", true, 15},
		{"listed", table + "CREATE PUBLICATION @ FOR TABLE @ (id)", published, `column list without "v"`, true, 15},
		{"partial", table + "CREATE PUBLICATION @ FOR TABLE @ WITH (publish = 'insert, update, delete')", published, "omits some kinds", true, 0},
		{"absent", table + "CREATE PUBLICATION @", published, "is not in publication", true, 0},
		{"by_leaf", "CREATE TABLE @ (id int PRIMARY KEY, v int)" + parts + "CREATE PUBLICATION @ FOR TABLE @", published, "names of the partitions", true, 0},
		{"by_root", "CREATE TABLE @_root (id int PRIMARY KEY, v int) PARTITION BY RANGE (id); CREATE TABLE @ PARTITION OF @_root DEFAULT; " +
			"CREATE PUBLICATION @ FOR TABLE @_root, @ WITH (publish_via_partition_root)", published, "as those of by_root_root", false, 0},
		{"hidden", table + "ALTER TABLE @ ENABLE ROW LEVEL SECURITY; CREATE PUBLICATION @ FOR TABLE @; GRANT SELECT ON @ TO reader", "WITH (connection = reader, publication = '@'", "BYPASSRLS", true, 0},
		{"unreadable", table + "CREATE PUBLICATION @ FOR TABLE @", "WITH (connection = reader, publication = '@'", "GRANT SELECT", true, 0},
		{"unowned", table + "GRANT SELECT ON @ TO reader", "WITH (connection = reader", "CREATE PUBLICATION", false, 0},
		{"unprivileged", table, "WITH (connection = plain", `ALTER ROLE "plain" REPLICATION`, false, 0},
		{"mistyped", table, "(id int PRIMARY KEY, v date) WITH (connection = pg", `column "v" of type integer, not date`, false, 0},
		{"unlogged", "CREATE UNLOGGED TABLE @ (id int PRIMARY KEY, v int); CREATE PUBLICATION @ FOR ALL TABLES", published, "UNLOGGED", true, 0},
	} {
		if test.since > p.version() {
			continue
		}
		t.Run(test.name, func(t *testing.T) {
			p, named := p.with(t), strings.NewReplacer("@", test.name).Replace
			p.up("%s", named(test.setup+"; INSERT INTO @ VALUES (1, 1), (20, 2)"))
			create := named("CREATE TABLE @ " + test.create + ", table = '@')")
			_, err := p.node.Try(create)
			var rejection *pgconn.PgError
			if !errors.As(err, &rejection) || !strings.Contains(rejection.Message+rejection.Hint, test.want) {
				t.Fatalf("got %#v, want %q", err, test.want)
			}
			if p.up("UPDATE %s SET v = v + 10", test.name); !test.remedy {
				return
			}
			p.applyRemedy(rejection.Hint)
			p.here("%s", create)
			p.until("SELECT count(*) = 1 FROM pg_replication_slots WHERE active AND NOT temporary AND confirmed_flush_lsn IS NOT NULL")
			p.up("UPDATE %s SET v = v + 10; DELETE FROM %[1]s WHERE id = 1", test.name)
			process.Eventually(t, func() error { return p.differs("SELECT id, v FROM " + test.name) })
			p.here("DROP TABLE %s", test.name)
			p.until("SELECT count(*) = 0 FROM pg_replication_slots")
		})
	}
}

// The server sends a transaction before it is visible if it waits for a synchronous standby. Unchanged TOAST values and DDL must not depend on seeing it.
func testSynchronousStandby(t *testing.T, p *pair) {
	p.up("CREATE TABLE t (id text PRIMARY KEY, n int, doc text)")
	p.capture("t")
	p.same("t")
	slow := proxy.Start(t, p.address())
	slow.Delay(2 * time.Millisecond)
	standby := exec.Command(filepath.Join(p.server.Get("POSTGRESQL_BIN"), "pg_receivewal"), "--synchronous", "-D", t.TempDir(), "-d", strings.Replace(p.url, p.address(), slow.Addr, 1))
	standby.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := standby.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = standby.Process.Kill(), standby.Wait() }()
	p.up("ALTER SYSTEM SET synchronous_standby_names = 'pg_receivewal'")
	p.up("SELECT pg_reload_conf()")
	p.until("SELECT sync_state = 'sync' FROM pg_stat_replication WHERE application_name = 'pg_receivewal'")
	for i := range 20 {
		p.up("INSERT INTO t SELECT %d, 0, string_agg(md5(i::text), '') FROM generate_series(1, 400) i; UPDATE t SET n = 1 WHERE id = '%[1]d'", i)
	}
	p.up("UPDATE t SET id = '' WHERE id = '1'; UPDATE t SET n = 2; UPDATE t SET id = 'moved' WHERE id = ''; UPDATE t SET id = '' WHERE id = '2'")
	slow.Delay(100 * time.Millisecond)
	p.up("ALTER TABLE t ADD added int; UPDATE t SET added = 7")
	p.same("t")
	slow.Delay(0)
	p.up("DELETE FROM t WHERE id = ''")
	p.same("t")
}

func (p *pair) address() string {
	_, rest, _ := strings.Cut(p.url, "@")
	address, _, _ := strings.Cut(rest, "/")
	return address
}

func testHundredTables(t *testing.T, p *pair) {
	p.up(`DO $$ BEGIN FOR i IN 0..99 LOOP EXECUTE format('CREATE TABLE t%s (id int PRIMARY KEY, v int); INSERT INTO t%1$s VALUES (1, %1$s)', i); END LOOP; END $$`)
	var creators sync.WaitGroup
	for worker := range 4 {
		creators.Go(func() {
			for i := worker; i < 100; i += 4 {
				_, err := p.node.Try(fmt.Sprintf("CREATE TABLE t%d WITH (connection = pg, table = 't%[1]d')", i))
				if err == nil {
					_, err = process.Query(p.url, fmt.Sprintf("INSERT INTO t%d VALUES (2, 0); UPDATE t0 SET v = v + 1", i))
				}
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	creators.Wait()
	for i := range 100 {
		p.same(fmt.Sprint("t", i))
	}
	p.until("SELECT (SELECT count(*) FROM pg_replication_slots) = 1 AND (SELECT count(*) FROM pg_publication) = 1")

	// Two tables capture t1, and each can be dropped alone.
	p.here("CREATE TABLE twin WITH (connection = pg, table = 't1')")
	p.here("DROP TABLE twin")
	p.here("DROP TABLE t2")
	p.until("SELECT count(*) = 99 FROM pg_publication_rel")
	p.up("INSERT INTO t1 VALUES (3, 3); TRUNCATE t2, t3")
	p.same("t1", "t3")
}

func testSlots(t *testing.T, p *pair) {
	p.up("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY); CREATE TABLE busy (id int); INSERT INTO a VALUES (1)")
	p.capture("a", "b")
	p.same("a", "b")
	advances := func() {
		t.Helper()
		p.up("INSERT INTO busy VALUES (1)")
		p.until("SELECT confirmed_flush_lsn >= '%s' FROM pg_replication_slots", p.up("SELECT pg_current_wal_lsn()")[0][0])
	}
	advances()

	// The slot is lost in two ways while the node is down.
	for i, loss := range []struct{ statement, want string }{
		{"pg_replication_slot_advance(slot_name, pg_current_wal_lsn())", "read by another client"},
		{"pg_drop_replication_slot(slot_name)", "does not exist"},
	} {
		p.node.Kill()
		p.until("SELECT bool_and(NOT active) FROM pg_replication_slots")
		p.up("INSERT INTO a VALUES (%d); INSERT INTO b VALUES (%[1]d)", 10+i)
		p.up("SELECT %s FROM pg_replication_slots", loss.statement)
		p.node.Restart()
		if text := p.fails("a", loss.want); !strings.Contains(text, "RESYNC") {
			t.Errorf("no remedy: %s", text)
		}
		if i == 0 {
			advances() // stopped tables retain no WAL
		}
		p.here("ALTER TABLE a RESYNC")
		p.fails("b", "are lost")
		p.here("ALTER TABLE b RESYNC")
		p.same("a", "b")
	}
	p.here("DROP TABLE a")
	p.here("DROP TABLE b")
	p.until("SELECT NOT EXISTS (SELECT FROM pg_replication_slots) AND NOT EXISTS (SELECT FROM pg_publication)")

	// A slot and a publication that existed before belong to the user. A named slot that Millrace created does not.
	p.up("CREATE PUBLICATION mine FOR TABLE a, b")
	p.up("SELECT pg_create_logical_replication_slot('mine', 'pgoutput')")
	p.here("CREATE TABLE a WITH (connection = pg, table = 'a', slot = 'mine', publication = 'mine')")
	p.here("CREATE TABLE b WITH (connection = pg, table = 'b', slot = 'named', publication = 'mine')")
	p.same("a", "b")
	p.here("DROP TABLE a")
	p.here("DROP TABLE b")
	p.until("SELECT array_agg(slot_name) = '{mine}' AND (SELECT count(*) FROM pg_publication_rel) = 2 FROM pg_replication_slots")
}

// A user's publication can omit changes for a while, and look the same afterwards.
func testUserPublication(t *testing.T, p *pair) {
	p.up("CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE recent (id int PRIMARY KEY); INSERT INTO recent VALUES (1); CREATE PUBLICATION every FOR ALL TABLES")
	p.here("CREATE TABLE t WITH (connection = pg, table = 't', publication = 'every')")
	p.same("t")
	p.up("ALTER TABLE t SET UNLOGGED; INSERT INTO t VALUES (1); ALTER TABLE t SET LOGGED")
	p.same("t")
	p.up("ALTER PUBLICATION every SET (publish = 'update'); INSERT INTO t VALUES (2); ALTER PUBLICATION every SET (publish = 'insert, update, delete, truncate')")
	p.same("t")

	p.here("CREATE TABLE recent WITH (connection = pg, table = 'recent', publication = 'every', start = 'latest')")
	process.Eventually(t, func() error {
		if s := p.status("recent"); s["state"] != "running" {
			return fmt.Errorf("the status is %v", s)
		}
		return nil
	})
	p.up("INSERT INTO recent VALUES (2); INSERT INTO t VALUES (3)")
	if p.same("t"); p.verify("recent") != "1 0 0" {
		t.Errorf("with start = 'latest', the rows are %v", p.here("SELECT * FROM recent"))
	}

	p.up("DROP PUBLICATION every; INSERT INTO t VALUES (4)")
	p.fails("t", `publication "every" was dropped`)
	p.here("ALTER TABLE t RESYNC")
	p.same("t")
	p.here("DROP TABLE t")
	p.here("DROP TABLE recent")

	p.up("CREATE TABLE kid () INHERITS (t); INSERT INTO kid VALUES (9); DROP PUBLICATION every")
	p.here("CREATE TABLE t WITH (connection = pg, table = 't', only = true)")
	p.until("SELECT count(*) = 1 FROM pg_publication_rel")
	p.up("UPDATE t SET id = id + 10")
	process.Eventually(t, func() error { return p.differs("SELECT * FROM t WHERE id <> 19") })
	if p.version() < 15 {
		return
	}
	p.up("CREATE SCHEMA s; CREATE TABLE s.u (id int PRIMARY KEY); CREATE PUBLICATION in_schema FOR TABLES IN SCHEMA s")
	p.here("CREATE TABLE u WITH (connection = pg, table = 's.u', publication = 'in_schema')")
	p.verify("u") // waits for the snapshot
	p.up("ALTER TABLE s.u SET SCHEMA public; INSERT INTO u VALUES (1); ALTER TABLE u SET SCHEMA s")
	p.fails("u", "added again")
}

// A snapshot that cannot start does not delay other tables, and a paused table does not delay the server's shutdown.
func testServerLimits(t *testing.T, p *pair) {
	for _, table := range []string{"a", "b", "c", "d"} {
		p.up("CREATE TABLE %s (id int PRIMARY KEY); INSERT INTO %[1]s VALUES (1)", table)
	}
	p.capture("a")
	p.same("a")
	open, err := pgconn.Connect(t.Context(), p.url)
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close(t.Context())
	if _, err := open.Exec(t.Context(), "BEGIN; INSERT INTO b VALUES (2)").ReadAll(); err != nil {
		t.Fatal(err)
	}
	p.capture("b", "c")
	p.until("SELECT count(*) = 1 FROM pg_stat_activity WHERE wait_event = 'transactionid'")
	p.up("INSERT INTO a VALUES (2)")
	p.same("a")
	if _, err := open.Exec(t.Context(), "COMMIT").ReadAll(); err != nil {
		t.Fatal(err)
	}
	p.same("b", "c")

	p.until("SELECT count(*) = 1 FROM pg_replication_slots")
	p.up("SELECT pg_create_physical_replication_slot('other' || i) FROM generate_series(1, 9) i")
	p.capture("d")
	p.fails("d", "max_replication_slots")
	p.up("INSERT INTO a VALUES (3)")
	p.same("a")
	p.up("SELECT pg_drop_replication_slot('other1')")
	p.here("ALTER TABLE d RESUME")
	p.same("d")

	p.here("ALTER TABLE b PAUSE")
	p.up("INSERT INTO a VALUES (4); INSERT INTO b VALUES (4)")
	p.same("a")
	lockFile := filepath.Join(p.server.Dir(), "data", "postmaster.pid")
	pid, _ := strconv.Atoi(p.up(`SELECT split_part(pg_read_file('postmaster.pid'), E'\n', 1)`)[0][0])
	if err := syscall.Kill(pid, syscall.SIGINT); err != nil { // a fast shutdown
		t.Fatal(err)
	}
	process.Eventually(t, func() error {
		if _, err := os.Stat(lockFile); err == nil {
			return errors.New("the server is still running")
		}
		return nil
	})
	if err := p.server.Restart(); err != nil {
		t.Fatal(err)
	}
	p.here("ALTER TABLE b RESUME")
	p.same("a", "b")
}
