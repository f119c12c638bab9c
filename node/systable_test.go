package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

type historyRow struct {
	Alert    string     `json:"alert"`
	Instance string     `json:"instance"`
	Fired    time.Time  `json:"fired_at"`
	Resolved *time.Time `json:"resolved_at"`
	Labels   string     `json:"labels"`
	Severity string     `json:"severity"`
	Summary  string     `json:"summary"`
}

type versionRow struct {
	Alert    string `json:"alert"`
	Receiver string `json:"receiver"`
	Endpoint string `json:"endpoint"`
	Version  int64  `json:"version"`
	Told     string `json:"told"`
}

func createInternal(t *testing.T, n *Node, name string) {
	t.Helper()
	if err := n.tables.Create(t.Context(), name); err != nil {
		t.Fatal(err)
	}
}

func ownSQL(t *testing.T, n *Node, text string) {
	t.Helper()
	if _, err := n.sessions.OwnSQL(t.Context(), text, nil); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
}

// changes returns a function that checks the result of a change.
func changes(t *testing.T, want int) func(int, error) {
	return func(got int, err error) {
		t.Helper()
		if got != want || err != nil {
			t.Fatalf("changed %d rows, want %d: %v", got, want, err)
		}
	}
}

// storedRecords returns the partition, key and value of each record of a table on a single node, sorted.
func storedRecords(t *testing.T, n *Node, name string) (all []string) {
	t.Helper()
	c := n.applied.Snapshot()
	for p := range ids.PartitionID(c.Partitions()) {
		err := n.host.Read(logformat.NewCursor(p, ids.StreamID(c.ByName[name].Stream.Id), 0), func(b *logformat.Batch) (bool, error) {
			raw, err := b.Raw(nil)
			for it := formats.NewIter(raw); err == nil && it.Next(); {
				key, _ := it.Key()
				all = append(all, fmt.Sprintf("%d %q %q", p, key, it.Value()))
			}
			return true, err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	slices.Sort(all)
	return all
}

func TestInternalTables(t *testing.T) {
	n := startMember(t, func(cfg *Config) { cfg.Partitions, cfg.Replicas = 4, 1 })
	history := systable.Of[historyRow](&n.tables, internaltable.AlertHistory)
	fired := time.Date(2100, 1, 2, 3, 4, 5, 6000, time.UTC)
	resolved := fired.Add(time.Hour)

	t.Run("a missing table has no rows", func(t *testing.T) {
		if err := history.Scan(t.Context(), func(row historyRow) { t.Error(row) }); err != nil {
			t.Error(err)
		}
		changes(t, 0)(history.Delete(t.Context()))
		if _, err := history.Insert(t.Context(), historyRow{}); fault.KindOf(err) != fault.NotFound {
			t.Errorf("Insert: %v", err)
		}
	})

	// Nodes of the previous release write the same tables with SQL.
	t.Run("the records are those of SQL", func(t *testing.T) {
		createInternal(t, n, internaltable.AlertHistory)
		const values = `('a', 'x', '2100-01-02 03:04:05.000006Z', NULL, '{"b": 1.50, "a": "<ä>"}', 'page', '%[1]s'), ('a', 'y"', '2100-01-02 03:04:05.000006Z', NULL, '{}', '%[1]s', '%[1]s')`
		ownSQL(t, n, "INSERT INTO _alert_history VALUES "+fmt.Sprintf(values, "one")+" ON CONFLICT DO NOTHING")
		ownSQL(t, n, "INSERT INTO _alert_history VALUES "+fmt.Sprintf(values, "two")+" ON CONFLICT (alert, instance, fired_at) DO UPDATE SET summary = excluded.summary")
		ownSQL(t, n, "UPDATE _alert_history SET resolved_at = '2100-01-02 04:04:05.000006Z' WHERE alert = 'a' AND resolved_at IS NULL")
		ownSQL(t, n, "DELETE FROM _alert_history")
		bySQL := storedRecords(t, n, internaltable.AlertHistory)

		rows := func(text string) []historyRow {
			return []historyRow{{"a", "x", fired, nil, `{"b": 1.50, "a": "<ä>"}`, "page", text}, {"a", `y"`, fired, nil, "{}", text, text}}
		}
		changes(t, 2)(history.Insert(t.Context(), slices.Concat(rows("one"), rows("repeated"))...))
		changes(t, 0)(history.Insert(t.Context(), rows("ignored")...))
		changes(t, 0)(0, history.Upsert(t.Context(), func(stored *historyRow, given historyRow) { stored.Summary = given.Summary }, rows("two")...))
		changes(t, 2)(history.Update(t.Context(), func(row *historyRow) { row.Resolved = &resolved }, systable.Eq("alert", "a"), systable.IsNull("resolved_at")))
		changes(t, 2)(history.Delete(t.Context()))
		want := slices.Sorted(slices.Values(slices.Concat(bySQL, bySQL)))
		if got := storedRecords(t, n, internaltable.AlertHistory); len(bySQL) != 8 || !slices.Equal(got, want) {
			t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	})

	t.Run("conditions", func(t *testing.T) {
		changes(t, 4)(history.Insert(t.Context(), historyRow{"a", "3", fired, nil, "{}", "", ""}, historyRow{"a", "2", fired, &resolved, "{}", "", ""},
			historyRow{"a", "1", fired, &fired, "{}", "", ""}, historyRow{"b", "4", fired, nil, "{}", "", ""}))
		for i, c := range []struct {
			where []systable.Condition
			want  string
		}{
			{nil, "1234"},
			{[]systable.Condition{systable.Eq("alert", "a"), systable.Greater("instance", "1")}, "23"},
			{[]systable.Condition{systable.Eq("instance", "4")}, "4"},
			{[]systable.Condition{systable.Less("resolved_at", resolved)}, "1"},
			{[]systable.Condition{systable.Or(systable.IsNull("resolved_at"), systable.Greater("resolved_at", fired))}, "234"},
			{[]systable.Condition{systable.And(systable.Eq("alert", "a"), systable.IsNull("resolved_at"))}, "3"},
			{[]systable.Condition{systable.Eq("fired_at", fired), systable.Eq("instance", "2"), systable.Eq("alert", "a")}, "2"},
			{[]systable.Condition{systable.Eq("fired_at", fired), systable.Eq("instance", "2"), systable.Eq("alert", "a"), systable.IsNull("resolved_at")}, ""},
		} {
			type instance struct {
				Name string `json:"instance"`
			}
			got := ""
			err := systable.Of[instance](&n.tables, internaltable.AlertHistory).Scan(t.Context(), func(row instance) { got += row.Name }, c.where...)
			if got != c.want || err != nil {
				t.Errorf("case %d: got %q, want %q: %v", i, got, c.want, err)
			}
		}
	})

	t.Run("an invalid row rejects the whole insertion", func(t *testing.T) {
		for _, bad := range []historyRow{{"c", "json", fired, nil, "{", "", ""}, {"c", "size", fired, nil, "{}", "", strings.Repeat("x", n.cfg.MaxRecordBytes)}} {
			if _, err := history.Insert(t.Context(), historyRow{"c", "good", fired, nil, "{}", "", ""}, bad); err == nil || fault.Retryable(err) {
				t.Errorf("%s: %v", bad.Instance, err)
			}
		}
		changes(t, 0)(history.Delete(t.Context(), systable.Eq("alert", "c")))
	})

	t.Run("no foreign key can reference an internal table", func(t *testing.T) {
		createInternal(t, n, internaltable.RuleGroups)
		ownSQL(t, n, "CREATE TABLE child (name TEXT PRIMARY KEY)")
		for _, text := range []string{"CREATE TABLE other (name TEXT PRIMARY KEY REFERENCES _rule_groups)", "ALTER TABLE child ADD FOREIGN KEY (name) REFERENCES _rule_groups"} {
			if _, err := n.sessions.OwnSQL(t.Context(), text, nil); err == nil || !strings.Contains(err.Error(), "which is internal") {
				t.Errorf("%s: %v", text, err)
			}
		}
	})

	t.Run("a deletion can exceed one commit", func(t *testing.T) {
		createInternal(t, n, internaltable.IngestKeys)
		ownSQL(t, n, "INSERT INTO _ingest_keys SELECT n::text, '2000-01-01Z' FROM generate_series(1, 50001) AS s(n)")
		changes(t, 50_001)(systable.Of[struct{}](&n.tables, internaltable.IngestKeys).Delete(t.Context(), systable.Less("seen", fired)))
	})
}

// Two nodes compete for the versions of a row, one with SQL, as in a cluster that is being upgraded. Each version must have exactly one winner.
func TestInternalTablesFence(t *testing.T) {
	a := startMember(t, func(cfg *Config) { cfg.Partitions, cfg.Replicas = 4, 1 })
	b := startMember(t, func(cfg *Config) { cfg.Join = []string{a.ports.gossip.Addr()} })
	createInternal(t, a, internaltable.Notified)
	// The rows belong to a table, so that the alert service does not delete them as those of a dropped alert.
	ownSQL(t, a, "CREATE TABLE owner (n BIGINT PRIMARY KEY)")
	if err := b.applied.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	key := []systable.Condition{systable.Eq("alert", "owner"), systable.Eq("receiver", "r"), systable.Eq("endpoint", "e")}
	typed := func(n *Node, version int64) (int, error) {
		table := systable.Of[versionRow](&n.tables, internaltable.Notified)
		if version == 0 {
			return table.Insert(t.Context(), versionRow{"owner", "r", "e", 1, "{}"})
		}
		return table.Update(t.Context(), func(row *versionRow) { row.Version++ }, append(slices.Clip(key), systable.Eq("version", version))...)
	}
	withSQL := func(n *Node, version int64) (int, error) {
		text := fmt.Sprint("UPDATE _notified SET version = version + 1 WHERE alert = 'owner' AND receiver = 'r' AND endpoint = 'e' AND version = ", version)
		if version == 0 {
			text = "INSERT INTO _notified VALUES ('owner', 'r', 'e', 1, '{}') ON CONFLICT DO NOTHING"
		}
		won := 0
		_, err := n.sessions.OwnSQL(t.Context(), text+" RETURNING version", func(*record.Delta, int) { won++ })
		return won, err
	}
	for version := range int64(20) {
		var won [3]int
		var errs [3]error
		var all sync.WaitGroup
		all.Go(func() { won[0], errs[0] = typed(a, version) })
		all.Go(func() { won[1], errs[1] = typed(b, version) })
		if version%2 == 1 { // in the other rounds, an old read would leave the version without a winner
			all.Go(func() { won[2], errs[2] = withSQL(b, version) })
		}
		all.Wait()
		changes(t, 1)(won[0]+won[1]+won[2], errors.Join(errs[:]...))
		var stored versionRow
		err := systable.Of[versionRow](&b.tables, internaltable.Notified).Current().Scan(t.Context(), func(row versionRow) { stored = row }, key[0])
		if stored.Version != version+1 || err != nil {
			t.Fatalf("read version %d after %d was committed: %v", stored.Version, version+1, err)
		}
	}
}
