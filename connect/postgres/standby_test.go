package postgres_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

const standbySettings = "-c hot_standby_feedback=on"

// replicated returns a pair whose connection pg is not created yet, and a standby of its server.
func replicated(t *testing.T) (*pair, *systems.Server) {
	systems.RequireAll(t)
	t.Parallel()
	p := &pair{TB: t, server: startServer(t, "18", ""), node: process.Start(t)}
	p.url = p.server.Get("POSTGRESQL_URL")
	p.up("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE PUBLICATION p FOR TABLE t")
	return p, startServer(t, "18", standbySettings, "PRIMARY="+p.url)
}

func TestSystemCaptureFromStandby(t *testing.T) {
	p, standby := replicated(t)
	url := standby.Get("POSTGRESQL_URL")
	p.connection("pg", url)
	if _, err := p.node.Try("CREATE TABLE t WITH (connection = pg, table = 't')"); err == nil || !strings.Contains(err.Error(), "cannot be created on a standby") {
		t.Errorf("without a publication: %v", err)
	}
	p.here("CREATE TABLE t WITH (connection = pg, table = 't', publication = 'p')")
	process.Eventually(t, func() error {
		p.up("SELECT pg_log_standby_snapshot(), pg_current_xact_id()") // creating a slot waits for this record, which an idle primary does not write
		return p.differs("SELECT * FROM t")
	})
	p.here("ALTER TABLE t PAUSE")
	p.up("INSERT INTO t VALUES (2); ALTER TABLE t ADD v int; INSERT INTO t VALUES (3, 3)")
	p.here("ALTER TABLE t RESUME")
	p.same("t")
	if got := p.verify("t"); got != "0 0 0" {
		t.Errorf("VERIFY found %s", got)
	}

	p.url = url
	p.up("SELECT pg_promote()")
	p.up("INSERT INTO t VALUES (4)")
	p.same("t")
	p.until("SELECT confirmed_flush_lsn >= '%s' FROM pg_replication_slots", p.up("SELECT pg_current_wal_flush_lsn()")[0][0])
	p.node.Restart()
	p.up("INSERT INTO t VALUES (5)")
	p.same("t")
}

func TestSystemFailover(t *testing.T) {
	for name, lagging := range map[string]bool{"standby is current": false, "standby lags": true} {
		t.Run(name, func(t *testing.T) {
			p, standby := replicated(t)
			next := &pair{TB: t, server: standby, url: standby.Get("POSTGRESQL_URL"), node: p.node}
			p.connection("pg", "postgres://postgres@"+p.address()+","+next.address()+"/postgres?sslmode=disable&target_session_attrs=read-write")
			p.capture("t")
			p.same("t")
			next.up("ALTER SYSTEM SET sync_replication_slots = on")
			next.up("SELECT pg_reload_conf()")
			process.Eventually(t, func() error {
				p.up("SELECT pg_log_standby_snapshot(), pg_current_xact_id()") // the primary's slot has to advance past the standby's new copy
				if len(next.up("SELECT 1 FROM pg_replication_slots WHERE synced AND NOT temporary")) == 0 {
					return errors.New("the slot is not synchronized")
				}
				return nil
			})
			if lagging {
				next.up("SELECT pg_promote()")
			} else {
				p.up("ALTER SYSTEM SET synchronized_standby_slots = 'standby'")
				p.node.Kill() // the next WAL sender has the setting
				p.up("SELECT pg_reload_conf()")
				p.until("SELECT current_setting('synchronized_standby_slots') <> ''")
				p.node.Restart()
			}
			p.up("INSERT INTO t VALUES (2)")
			p.same("t")
			if err := p.server.Kill(); err != nil {
				t.Fatal(err)
			}
			if lagging {
				next.up("INSERT INTO t SELECT generate_series(3, 1000)")
				next.fails("t", "after a failover")
				next.here("ALTER TABLE t RESYNC")
			} else {
				next.up("SELECT pg_promote()")
				next.up("INSERT INTO t VALUES (3)")
			}
			if next.same("t"); strings.Contains(p.node.Log(), "taking a new snapshot") {
				t.Error("the table took a new snapshot by itself")
			}
			process.Eventually(t, func() error {
				if status := next.status("t"); !lagging && status["last_error"] != process.Null {
					return fmt.Errorf("the outage is still reported: %v", status)
				}
				return nil
			})
		})
	}
}

func TestSystemVersion12IsRejected(t *testing.T) {
	systems.RequireAll(t)
	p := newPair(t, "12")
	p.up("CREATE TABLE t (id int PRIMARY KEY)")
	if _, err := p.node.Try("CREATE TABLE t WITH (connection = pg, table = 't')"); err == nil || !strings.Contains(err.Error(), "requires version 13 or later") {
		t.Errorf("got %v", err)
	}
}
