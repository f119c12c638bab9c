package jobs

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// backupAfter returns a backup of a node, with the catalog that it would have after some commands at a cluster version.
func backupAfter(n *testNode, version uint32, commands func(*internalv1.ClusterState) []*internalv1.Command) backup.Store {
	t, store := n.t, n.backUp()
	id, err := backup.Newest(t.Context(), store)
	must(t, err)
	m, err := backup.ReadManifest(t.Context(), store, id)
	must(t, err)
	st, err := catalog.DecodeState(m.Catalog)
	must(t, err)
	st.Version, st.Jobs, st.FinishedJobs, st.LastJobId = version, nil, nil, 0
	for _, cmd := range commands(st) {
		if cmd.Version, cmd.Tick = version, m.Tick; catalog.NewFeature(cmd) != "" {
			t.Fatalf("the earlier release does not know %v", cmd)
		}
		st, _, err = catalog.Try(st, cmd)
		must(t, err)
	}
	m.Catalog, err = catalog.EncodeState(st)
	must(t, err)
	must(t, backup.WriteManifest(t.Context(), store, m)) // as a newer backup
	return store
}

func TestTablesOfEarlierRelease(t *testing.T) {
	t.Parallel()
	n := start(t, t.TempDir(), &pauses{})
	tables := []string{"retyped", "indexed", "unfilled", "duplicated", "nulls", "healthy"}
	for _, name := range tables {
		n.createTable(name)
	}
	n.sql("UPDATE nulls SET n = NULL WHERE id = 1; ALTER TABLE healthy ADD COLUMN u UUID DEFAULT gen_random_uuid() UNIQUE, ADD CHECK (n > 0); CREATE UNIQUE INDEX ON healthy ((v::bigint))")
	alter := func(table string, change *internalv1.ColumnChange) *internalv1.Command {
		return &internalv1.Command{Op: &internalv1.Command_AlterColumns{AlterColumns: &internalv1.AlterColumns{Name: table, Changes: []*internalv1.ColumnChange{change}}}}
	}
	add := func(table string, col *millracev1.Column) *internalv1.Command {
		return alter(table, &internalv1.ColumnChange{Column: col.Name, What: &internalv1.ColumnChange_Add{Add: col}})
	}
	// These are the commands after which 0.3.0 waited for rows, and could be interrupted.
	store := backupAfter(n, 17, func(st *internalv1.ClusterState) []*internalv1.Command {
		duplicated := st.Streams[slices.IndexFunc(st.Streams, func(s *internalv1.StreamDef) bool { return s.Stream.Name == "duplicated" })]
		return []*internalv1.Command{
			add("retyped", &millracev1.Column{Name: "_computed new v", Type: "bigint", Generated: "CAST(v AS bigint)"}),
			add("indexed", &millracev1.Column{Name: "_computed 1", Type: "bigint", Generated: "v::bigint"}),
			add("unfilled", &millracev1.Column{Name: "u", Type: "uuid", Default: "gen_random_uuid()"}),
			alter("nulls", &internalv1.ColumnChange{Column: "n", What: &internalv1.ColumnChange_SetNotNull{SetNotNull: true}}),
			{Op: &internalv1.Command_ChangeConstraints{ChangeConstraints: &internalv1.ChangeConstraints{
				Log: duplicated.Stream.Id, AddUniques: []*internalv1.UniqueDef{{Name: "one", Columns: []string{"old"}}},
			}}},
		}
	})
	n.stop()

	// A restart interrupts the repair and the inspection.
	dir, p := restored(t, store), &pauses{}
	repair, inspection := p.pauseAt("retyped", 1, nil), p.pauseAt("duplicated", 0, nil)
	n = start(t, dir, p)
	must(t, repair.await())
	must(t, inspection.await())
	n.stop()
	n = start(t, dir, &pauses{})

	reported := func(want ...string) {
		t.Helper()
		must(t, eventually(func() error {
			rows := slices.DeleteFunc(n.sql("SHOW PROBLEMS"), func(row string) bool { return !strings.HasPrefix(row, "table_inconsistent|") })
			if !slices.EqualFunc(rows, want, strings.Contains) {
				return fmt.Errorf("the problems are %q, but should contain %q", rows, want)
			}
			return nil
		}))
	}
	for _, name := range []string{"retyped", "indexed", "healthy"} {
		must(t, n.awaitJobs(name))
	}
	reported(`duplicated half changed: some rows violate constraint "one"`, `nulls half changed: column "n"`, `unfilled half changed: column "u"`)
	n.sql("INSERT INTO indexed VALUES (-1, 'abc'); ALTER TABLE retyped ALTER COLUMN v TYPE BIGINT USING v::bigint")
	n.refuses("INSERT INTO healthy VALUES (9, '01', 9)", "23505")

	n.sql("ALTER TABLE duplicated DROP CONSTRAINT one; UPDATE unfilled SET u = DEFAULT; CANCEL JOB " + n.newestJob("nulls").id)
	reported()
}
