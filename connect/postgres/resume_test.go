package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connect"
)

// memoryTable stands in for the node, so that a test can end Read after any unit and start it from any stored position. Its columns are id and v.
type memoryTable struct {
	*testing.T
	spec      connect.CaptureSpec
	rows      map[string]string
	snapshots int // that started from scratch
	sent      int // rows, in all units that were completed

	unit      []func()
	following bool
	done      func() bool // ends Read after a unit
}

var errDone = errors.New("done")

func newMemoryTable(t *testing.T, given map[string]string, table string) *memoryTable {
	given["table"] = table
	o, err := connect.ParseOptions(slices.Concat(Connector().Connection, sourceOptions), given)
	if err != nil {
		t.Fatal(err)
	}
	m := &memoryTable{T: t, rows: map[string]string{}, spec: connect.CaptureSpec{ID: "cluster/" + t.Name(), Options: o, Log: slog.New(slog.DiscardHandler),
		Tables: []connect.CapturedTable{{Name: "t", Options: o, Columns: columns(t, "id integer, v text"), Key: []string{"id"}}}}}
	t.Cleanup(func() {
		c := m.open()
		if err := errors.Join(c.Drop(context.Background(), 0), c.Close()); err != nil {
			t.Error(err)
		}
	})
	return m
}

func (m *memoryTable) open() *capture {
	spec := m.spec
	spec.Tables = slices.Clone(spec.Tables)
	c, err := openCapture(spec)
	if err != nil {
		m.Fatal(err)
	}
	return c
}

func (m *memoryTable) readUntil(done func() bool) {
	m.Helper()
	ctx, cancel := context.WithTimeout(m.Context(), 2*time.Minute)
	defer cancel()
	c := m.open()
	defer c.Close()
	m.unit, m.following, m.done = nil, false, done
	if err := c.Read(ctx, m); !errors.Is(err, errDone) {
		m.Fatal(err)
	}
}

// catchUp reads until the table is complete, and compares it with the upstream one.
func (m *memoryTable) catchUp(c *conn, table string) {
	m.Helper()
	end, _ := parseLSN(ask(m, c, "SELECT pg_current_wal_flush_lsn()"))
	m.readUntil(func() bool {
		p, _ := parsePosition(m.spec.Tables[0].Position)
		return !p.partial && p.At >= end
	})
	want := map[string]string{}
	for line := range strings.SplitSeq(ask(m, c, "SELECT id, v FROM "+table), "\n") {
		id, v, _ := strings.Cut(line, "|")
		want[id] = v
	}
	if !maps.Equal(m.rows, want) {
		m.Errorf("the table differs: it has %d rows, and %d upstream", len(m.rows), len(want))
	}
}

func (m *memoryTable) later(fn func()) { m.unit = append(m.unit, fn) }

func (m *memoryTable) Reached(_ context.Context, position string) error {
	for _, fn := range m.unit {
		fn()
	}
	if m.unit = nil; m.following && position != "" {
		m.spec.Tables[0].Position = position
	}
	if m.done() {
		return errDone
	}
	return nil
}

func (m *memoryTable) Send(_ context.Context, records ...connect.Record) error {
	for _, r := range records {
		if r.Value == nil {
			m.later(func() { delete(m.rows, string(r.Key)) })
			continue
		}
		var row struct {
			ID json.Number
			V  string
		}
		if err := json.Unmarshal(r.Value, &row); err != nil || r.Unchanged != nil {
			m.Errorf("unexpected record %.100s: %v", r.Value, err)
		}
		m.later(func() { m.rows[row.ID.String()], m.sent = row.V, m.sent+1 })
	}
	return nil
}

func (m *memoryTable) Pin(position string) {
	m.later(func() { m.spec.Tables[0].Position, m.following = position, false })
}
func (m *memoryTable) Table(int) connect.TableIntake { return memoryIntake{memoryTable: m} }
func (m *memoryTable) Savepoint() func() error       { panic("not used") }
func (m *memoryTable) Behind(time.Duration)          {}

// memoryIntake implements connect.TableIntake. The methods of unexpected panic.
type memoryIntake struct {
	*memoryTable
	unexpected
}

type unexpected struct{ connect.TableIntake }

func (m memoryIntake) Follow()               { m.later(func() { m.following = true }) }
func (m memoryIntake) SetState(state string) { m.later(func() { m.spec.Tables[0].State = state }) }
func (m memoryIntake) Fail(err error)        { m.Fatal(err) }
func (m memoryIntake) Stop(err error)        { m.Fatal(err) }
func (m memoryIntake) EndSnapshot()          {}
func (m memoryIntake) BeginSnapshot() {
	m.later(func() { m.snapshots++ })
}

// A snapshot is interrupted repeatedly while rows change and move between the part that was copied and the rest.
func TestSystemSnapshotResumes(t *testing.T) {
	for name, partitions := range map[string]string{"plain": "", "partitioned": ` PARTITION BY HASH (id);
CREATE TABLE p0 PARTITION OF t FOR VALUES WITH (MODULUS 3, REMAINDER 0); CREATE TABLE p1 PARTITION OF t FOR VALUES WITH (MODULUS 3, REMAINDER 1);
CREATE TABLE p2 PARTITION OF t FOR VALUES WITH (MODULUS 3, REMAINDER 2)`} {
		t.Run(name, func(t *testing.T) {
			given, c := server(t)
			schema := newSchema(t, c)
			const n = 30_000
			ask(t, c, fmt.Sprintf(`SET search_path = %s; CREATE TABLE t (id int PRIMARY KEY, v text)%s; ALTER TABLE t ALTER v SET STORAGE EXTERNAL;
INSERT INTO t SELECT i, repeat(i::text, CASE WHEN i %% 1000 BETWEEN 500 AND 504 THEN 1000 ELSE 1 END) FROM generate_series(1, %d) i`, schema, partitions, n))
			m := newMemoryTable(t, given, schema+".t")
			for round := 1; round <= 4; round++ {
				m.readUntil(func() bool { return len(m.rows) > round*n/6 })
				ask(t, c, fmt.Sprintf(`UPDATE t SET v = 'round %d' WHERE id %% 1000 = 0; DELETE FROM t WHERE id %% 1000 = %[1]d;
UPDATE t SET id = -id WHERE id %% 1000 = 50%[1]d; INSERT INTO t VALUES (50%[1]d, 'again'), (%d, 'new')`, round, n+round))
				ask(t, c, "VACUUM t") // later rows reuse the space in pages that were copied
			}
			if m.catchUp(c, "t"); m.sent > n*11/10 || m.snapshots != 1 {
				t.Errorf("%d snapshots sent %d rows for a table of %d", m.snapshots, m.sent, n)
			}
		})
	}
}

// CLUSTER moves rows that were not copied yet into pages that were, without any change in the log.
func TestSystemSnapshotRestartsAfterRewrite(t *testing.T) {
	given, c := server(t)
	schema := newSchema(t, c)
	ask(t, c, "SET search_path = "+schema+"; CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t SELECT i, 'v' FROM generate_series(20000, 1, -1) i")
	m := newMemoryTable(t, given, schema+".t")
	m.readUntil(func() bool { return len(m.rows) > 0 })
	ask(t, c, "CLUSTER t USING t_pkey")
	m.catchUp(c, "t")
}

// Release bf9dab99 stored these positions, and no state. Its slot and publication are named after the FNV-1a hash of the ID.
func TestSystemPositionsOfEarlierRelease(t *testing.T) {
	for _, test := range []struct {
		name, position string
		copied         int
	}{
		{"following", "", 100},
		{"copying", `{"At":%d,"Parts":[{"to":["20"],"at":%[1]d},{"to":["40"],"at":%d}],"Whole":false}`, 40},
		{"catching_up", `{"At":%d,"Parts":[{"to":["20"],"at":%[1]d},{"at":%d}],"Whole":true}`, 100},
	} {
		t.Run(test.name, func(t *testing.T) {
			given, c := server(t)
			schema := newSchema(t, c)
			m := newMemoryTable(t, given, schema+".t")
			m.spec.ID = "cluster/7"
			const name = "millrace_01dea3908ecfeec3"
			ask(t, c, "SET search_path = "+schema+"; CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t SELECT i, 'old' FROM generate_series(100, 1, -1) i; CREATE PUBLICATION "+name+" FOR TABLE t")
			first, _ := parseLSN(ask(t, c, "SELECT lsn FROM pg_create_logical_replication_slot('"+name+"', 'pgoutput')"))
			ask(t, c, "UPDATE t SET v = 'between' WHERE id IN (10, 30, 50)")
			second, _ := parseLSN(ask(t, c, "SELECT pg_current_wal_flush_lsn()"))
			ask(t, c, "DELETE FROM t WHERE id IN (11, 31, 51); UPDATE t SET id = 0 WHERE id = 52")
			for id := 1; id <= test.copied; id++ {
				m.rows[fmt.Sprint(id)] = "old"
			}
			if m.spec.Tables[0].Position = first.String(); test.position != "" {
				m.spec.Tables[0].Position, m.rows["30"] = fmt.Sprintf(test.position, uint64(first), uint64(second)), "between"
			}
			if m.catchUp(c, "t"); m.sent > 100-test.copied+4 || m.snapshots != 0 {
				t.Errorf("%d snapshots sent %d rows, although %d had been copied", m.snapshots, m.sent, test.copied)
			}
		})
	}
}
