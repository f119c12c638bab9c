package mysql_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/proxy"
)

func (u *upstream) await(query, want string) {
	u.t.Helper()
	process.Eventually(u.t, func() error {
		if got := strings.Join(lines(u.query(query)), " "); got != want {
			return fmt.Errorf("%s: got %s, want %s", query, got, want)
		}
		return nil
	})
}

const countReaders = "SELECT count(*) FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'"

func TestSystemHundredTables(t *testing.T) {
	mainlyOn(t, "mariadb", func(t *testing.T, f flavor) {
		u := newUpstream(t, f.start(t))
		c := newCluster(t, u.address, u.database)
		var names, updates []string
		for i := range 100 {
			names, updates = append(names, fmt.Sprint("t", i)), append(updates, fmt.Sprintf("UPDATE t%d SET n = 1", i))
			u.run("CREATE TABLE t%d (id INT PRIMARY KEY, n INT); INSERT INTO t%[1]d VALUES (%[1]d, 0)", i)
		}
		var creating sync.WaitGroup
		for _, name := range names {
			creating.Go(func() {
				create := fmt.Sprintf("CREATE TABLE %s WITH (connection = db, table = '%[1]s')", name)
				_, err := c.Try(create)
				// The statements queue for a few connections, and on a slow machine the last ones time out.
				for end := time.Now().Add(process.Timeout); err != nil && strings.Contains(err.Error(), "08001") && time.Now().Before(end); {
					_, err = c.Try(create)
				}
				if err != nil {
					t.Error(err)
				}
			})
		}
		creating.Wait()
		u.run("BEGIN; %s; COMMIT", strings.Join(updates, "; "))
		all := "SELECT * FROM " + strings.Join(names, " UNION ALL SELECT * FROM ")
		c.awaitRows(u, "t99", all, u.query(all))
		u.await(countReaders, "1")
		u.await("SHOW GLOBAL STATUS LIKE 'Connection_errors_max_connections'", "Connection_errors_max_connections|0")
	})
}

// TestSystemSnapshotUnderLoad kills the node during a snapshot while rows change. An open transaction must not delay the snapshot, and a locked table must not
// delay another table.
func TestSystemSnapshotUnderLoad(t *testing.T) {
	mainlyOn(t, "mysql", func(t *testing.T, f flavor) {
		u := newUpstream(t, f.shared(t))
		c := newCluster(t, u.address, u.database)
		const rows = 40_000
		u.run("CREATE TABLE big (id INT PRIMARY KEY, n INT); INSERT INTO big SELECT n, 0 FROM %s; CREATE TABLE locked (id INT PRIMARY KEY)", numbers(rows))
		c.capture("locked")
		open, locking, writer := u.session(), u.session(), u.session()
		open.run("BEGIN; UPDATE big SET n = -1 WHERE id = 0")
		locking.run("LOCK TABLES locked WRITE; INSERT INTO locked VALUES (1)")
		quit, failed := make(chan struct{}), make(chan error, 1)
		go func() {
			var err error
			for i := 1; err == nil; i++ {
				select {
				case <-quit:
					failed <- nil
					return
				case <-time.After(time.Millisecond):
				}
				id := func(step int) int { return 1 + i*step%(rows-1) }
				_, err = writer.db.Exec(fmt.Sprintf("UPDATE big SET n = n + 1 WHERE id BETWEEN %d AND %[1]d + 20; DELETE FROM big WHERE id = %d; UPDATE big SET id = -id WHERE id = %d",
					id(7919), id(613), id(3571)))
			}
			failed <- err
		}()
		c.capture("big")
		process.Eventually(t, func() error {
			if c.SQL("SELECT count(*) FROM big")[0][0] == "0" {
				return fmt.Errorf("the snapshot has not started: %v", c.status("big"))
			}
			return nil
		})
		c.Restart()
		c.catchUp(u, "big")
		close(quit)
		if err := <-failed; err != nil {
			t.Fatal(err)
		}
		c.awaitSame(u, "big")
		open.run("COMMIT")
		locking.run("UNLOCK TABLES")
		c.awaitSame(u, "big", "locked")
	})
}

// TestSystemSemisynchronousCommit starts a snapshot while a transaction is in the binary log but waits for a replica, so that no query sees it yet.
func TestSystemSemisynchronousCommit(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f flavor) {
		u := newUpstream(t, f.start(t))
		c := newCluster(t, u.address, u.database)
		u.run("CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 0), (2, 0); CREATE TABLE other (id INT PRIMARY KEY)")
		c.capture("other")
		c.catchUp(u, "other")
		role := "source"
		if f.script == "mariadb" {
			role = "master"
			u.run("SET GLOBAL rpl_semi_sync_master_wait_point = AFTER_SYNC")
		} else {
			u.run("INSTALL PLUGIN rpl_semi_sync_source SONAME 'semisync_source.so'")
		}
		u.run("SET GLOBAL rpl_semi_sync_%s_timeout = 600000, GLOBAL rpl_semi_sync_%[1]s_enabled = ON", role)
		committed := make(chan error, 1)
		go func(writer *upstream) {
			_, err := writer.db.Exec("UPDATE t SET n = 1 WHERE id = 1")
			committed <- err
		}(u.session())
		u.await("SELECT count(*) FROM information_schema.PROCESSLIST WHERE STATE LIKE 'Waiting for semi-sync ACK%'", "1")
		c.capture("t")
		process.Eventually(t, func() error {
			if status := c.status("t"); !strings.Contains(status["position"], "@") {
				return fmt.Errorf("the table has no position: %v", status)
			}
			return nil
		})
		u.run("SET GLOBAL rpl_semi_sync_%s_enabled = OFF", role)
		if err := <-committed; err != nil {
			t.Fatal(err)
		}
		c.awaitSame(u, "t")
	})
}

func TestSystemLostLog(t *testing.T) {
	mainlyOn(t, "mysql", func(t *testing.T, f flavor) {
		u := newUpstream(t, f.start(t))
		c := newCluster(t, u.address, u.database)
		u.run("CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE live (id INT PRIMARY KEY)")
		c.capture("t")
		c.catchUp(u, "t")

		// The new log grows beyond the old position, so only the creation time of its file distinguishes it.
		started := time.Now().Unix()
		c.run("ALTER TABLE t PAUSE")
		u.await(countReaders, "0")
		u.await(fmt.Sprint("SELECT UNIX_TIMESTAMP() > ", started), "1")
		if _, err := u.db.Exec("RESET MASTER"); err != nil {
			u.run("RESET BINARY LOGS AND GTIDS")
		}
		for id := range 30 {
			u.run("INSERT INTO t VALUES (%d)", id)
		}
		c.run("ALTER TABLE t RESUME")
		c.awaitFailure("t", "was reset")
		c.run("ALTER TABLE t RESYNC")
		c.capture("live")
		c.awaitSame(u, "t", "live")

		c.run("ALTER TABLE t PAUSE")
		u.await(countReaders, "1")
		process.Eventually(t, func() error {
			if status := c.status("t"); status["state"] != "paused" {
				return fmt.Errorf("the table is not paused: %v", status)
			}
			return nil
		})
		u.run("INSERT INTO live VALUES (0)")
		c.awaitSame(u, "live")
		u.run("DELETE FROM t WHERE id < 5; FLUSH BINARY LOGS")
		c.catchUp(u, "live")
		process.Eventually(t, func() error {
			files := u.query("SHOW BINARY LOGS")
			if len(files) == 1 {
				return nil
			}
			u.run("PURGE BINARY LOGS TO '%s'", files[len(files)-1][0])
			return fmt.Errorf("the server keeps %v", files)
		})
		c.run("ALTER TABLE t RESUME")
		c.awaitFailure("t", "has purged")
		u.run("INSERT INTO live VALUES (1)")
		c.awaitSame(u, "live")
		c.run("ALTER TABLE t RESYNC")
		c.awaitSame(u, "t")
	})
}

// TestSystemFailover moves a capture to a replica whose binary log has other coordinates, and begins with a transaction that the primary never had.
func TestSystemFailover(t *testing.T) {
	mainlyOn(t, "mariadb", func(t *testing.T, f flavor) {
		primary := newUpstream(t, f.start(t))
		gtids := f.script == "mariadb" || primary.query("SELECT @@gtid_mode")[0][0] == "ON" // the default depends on the version
		f.env = append(slices.Clone(f.env), "OPTIONS=--server-id=2")
		if f.script == "mariadb" {
			f.env[len(f.env)-1] += " --log-slave-updates"
		} else if gtids {
			f.env[len(f.env)-1] += " " + withGTIDs
		}
		replica := newUpstream(t, f.start(t))
		host, port, _ := strings.Cut(primary.address, ":")
		if f.script == "mariadb" {
			replica.run("RESET MASTER; FLUSH BINARY LOGS; SET gtid_domain_id = 7; CREATE TABLE errant (id INT)")
			replica.run("CHANGE MASTER TO MASTER_HOST = '%s', MASTER_PORT = %s, MASTER_USER = 'root', MASTER_PASSWORD = 'root'; START SLAVE", host, port)
		} else {
			replica.run("FLUSH BINARY LOGS; CHANGE REPLICATION SOURCE TO SOURCE_HOST = '%s', SOURCE_PORT = %s, GET_SOURCE_PUBLIC_KEY = 1; START REPLICA USER = 'root' PASSWORD = 'root'", host, port)
		}
		p := proxy.Start(t, primary.address)
		c := newCluster(t, p.Addr, primary.database)
		primary.run("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)")
		c.capture("t")
		c.awaitSame(primary, "t")
		primary.run("INSERT INTO t VALUES (2)")
		c.awaitSame(primary, "t")
		c.run("ALTER TABLE t PAUSE")
		primary.run("INSERT INTO t VALUES (3); DELETE FROM t WHERE id = 1; CREATE TABLE done (id INT)")
		replica.await("SELECT count(*) FROM information_schema.TABLES WHERE TABLE_NAME = 'done'", "1")
		replica.run("STOP REPLICA; USE %s; INSERT INTO t VALUES (4)", primary.database)
		p.Redirect(replica.address)
		c.run("ALTER TABLE t RESUME")
		if !gtids {
			c.awaitFailure("t", "belongs to another server")
			c.run("ALTER TABLE t RESYNC")
		}
		c.awaitSame(replica, "t")
	})
}

// TestSystemRequirements applies each remedy that CREATE TABLE recommends, starting from a user without privileges.
func TestSystemRequirements(t *testing.T) {
	mainlyOn(t, "mariadb", func(t *testing.T, f flavor) {
		u := newUpstream(t, f.start(t))
		c := newCluster(t, u.address, u.database)
		u.run("CREATE TABLE p (id INT PRIMARY KEY); CREATE TABLE t (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES p (id) ON DELETE CASCADE)")
		u.run("INSERT INTO p VALUES (1), (2); INSERT INTO t VALUES (1), (2); CREATE USER app@'127.0.0.1' IDENTIFIED BY 'root'")
		u.run("SET GLOBAL binlog_format = MIXED, GLOBAL binlog_row_image = NOBLOB, GLOBAL autocommit = 0, GLOBAL sql_select_limit = 1, GLOBAL sql_mode = 'ANSI'")
		c.SQL("CREATE CONNECTION app WITH (type = 'mysql', url = 'mysql://app@%s', password = SECRET pw)", u.address)
		create := fmt.Sprintf("CREATE TABLE t WITH (connection = app, table = '%s.t', server_id = 4711)", u.database)
		remedy := regexp.MustCompile(`run (GRANT .* TO '.*?'@'.*?'|SET \w+ \w+ = '\w*')`)
		var applied []string
		for message := c.refusal(create); message != "<nil>"; message = c.refusal(create) {
			match := remedy.FindStringSubmatch(message)
			if match == nil || slices.Contains(applied, match[1]) {
				t.Fatalf("after %q: %s", applied, message)
			}
			u.run(match[1])
			applied = append(applied, match[1])
		}
		if len(applied) < 4 {
			t.Errorf("only %q was required", applied)
		}
		c.awaitSame(u, "t")
		u.run("DELETE FROM p WHERE id = 1")
		c.awaitSame(u, "t")

		u.run("REVOKE SELECT ON t FROM app@'127.0.0.1'")
		u.run(remedy.FindStringSubmatch(c.awaitFailure("t", "GRANT SELECT"))[1])
		u.run("DELETE FROM t")
		c.run("ALTER TABLE t RESUME")
		c.awaitSame(u, "t")

		if f.script != "mariadb" { // MySQL distinguishes readers by UUID
			return
		}
		c.run("CREATE TABLE p WITH (connection = db, table = 'p', server_id = 4711)")
		process.Eventually(t, func() error {
			if errors := c.status("t")["last_error"] + c.status("p")["last_error"]; !strings.Contains(errors, "uses server_id 4711") {
				return fmt.Errorf("two readers share a server ID, but the errors are %s", errors)
			}
			return nil
		})
	})
}
