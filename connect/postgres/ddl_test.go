package postgres_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// upstreamChange is applied to a captured table @, which has the rows 1 and 2. The publication is $PUB.
type upstreamChange struct {
	name, columns string
	change        string
	failure       string // in the table's error; empty if the change is followed
	// The remedies are applied in order: "?" runs the statement in the table's error, "RESYNC" and "RESUME" alter the table, and other text runs upstream.
	remedies []string
}

const partitioned = "v int) PARTITION BY RANGE (id); CREATE TABLE @_1 PARTITION OF @ FOR VALUES FROM (0) TO (2); CREATE TABLE @_2 PARTITION OF @ FOR VALUES FROM (2) TO (10"

var upstreamChanges = []upstreamChange{
	{name: "wider_int", columns: "v int", change: "ALTER TABLE @ ALTER v TYPE bigint, ALTER id TYPE bigint; INSERT INTO @ VALUES (3000000000, 3000000000)"},
	{name: "wider_text", columns: "v varchar(5)", change: "UPDATE @ SET v = 'short'; ALTER TABLE @ ALTER v TYPE varchar(20); INSERT INTO @ VALUES (3, 'a longer text')"},
	{name: "wider_scale", columns: "v numeric(10,2) DEFAULT 1.5", change: "ALTER TABLE @ ALTER v TYPE numeric(12,4); INSERT INTO @ VALUES (3, 0.0049)"},
	{name: "wider_real", columns: "v real DEFAULT 1.1", change: "ALTER TABLE @ ALTER v TYPE double precision; INSERT INTO @ VALUES (3, 0.123456789012)"},
	{name: "wider_time", columns: "v timestamp(0)", change: "ALTER TABLE @ ALTER v TYPE timestamp(6); INSERT INTO @ VALUES (3, '2026-01-01 00:00:00.654321')"},
	{name: "added", columns: "v int", change: "UPDATE @ SET v = 1; ALTER TABLE @ ADD w text; INSERT INTO @ VALUES (3, 3, 'new')"},
	{name: "added_quietly", columns: "v int", change: "ALTER TABLE @ ADD w text"},
	{name: "added_default", columns: "v int", change: "ALTER TABLE @ ADD w int DEFAULT 7; ALTER TABLE @ ALTER w DROP DEFAULT"},
	{name: "added_serial", columns: "v int", change: "ALTER TABLE @ ADD w serial"},
	{name: "added_twice", columns: "v int", change: "ALTER TABLE @ ADD w int; UPDATE @ SET w = 1; ALTER TABLE @ DROP w; ALTER TABLE @ ADD w int"},
	{name: "rewritten", columns: "v int DEFAULT 1", change: "ALTER TABLE @ ALTER v TYPE int USING v + 100"},
	{name: "relabeled", columns: "v mood DEFAULT 'sad'", change: "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'"},
	{name: "renamed_back", columns: "v int", change: "ALTER TABLE @ RENAME v TO w; UPDATE @ SET w = 5; ALTER TABLE @ RENAME w TO v"},
	{name: "identity_back", columns: "v serial UNIQUE", change: "ALTER TABLE @ REPLICA IDENTITY USING INDEX @_v_key; DELETE FROM @ WHERE id = 1; ALTER TABLE @ REPLICA IDENTITY DEFAULT"},
	{name: "identity_full", columns: "v int", change: "ALTER TABLE @ REPLICA IDENTITY FULL; UPDATE @ SET id = id + 10"},
	{name: "clustered", columns: "v int", change: "CLUSTER @ USING @_pkey; DELETE FROM @ WHERE id = 1"},
	{name: "part_moved", columns: partitioned, change: "UPDATE @ SET id = 5, v = 5 WHERE id = 1"},
	{name: "part_created", columns: partitioned, change: "CREATE TABLE @_3 PARTITION OF @ FOR VALUES FROM (10) TO (20); INSERT INTO @ VALUES (11, 1)"},
	{name: "part_empty", columns: partitioned, change: "CREATE TABLE @_3 (LIKE @); ALTER TABLE @ ATTACH PARTITION @_3 FOR VALUES FROM (10) TO (20); UPDATE @ SET v = 1"},
	{name: "part_truncated", columns: partitioned, change: "TRUNCATE @_1"},
	{name: "part_emptied", columns: partitioned, change: "CREATE TABLE @_3 PARTITION OF @ DEFAULT; COMMIT; INSERT INTO @ VALUES (11, 1); TRUNCATE @_3"},
	{name: "part_default", columns: partitioned, change: "ALTER TABLE @ ADD w int DEFAULT 7"},

	{"recreated", "v int", "DROP TABLE @; CREATE TABLE @ (id int PRIMARY KEY, v int); INSERT INTO @ VALUES (7, 7)", "another table has taken its name", []string{"RESYNC"}},
	{"dropped", "v int", "DROP TABLE @", "was dropped", []string{"CREATE TABLE @ (id int PRIMARY KEY, v int)", "RESYNC"}},
	{"moved", "v int", "ALTER TABLE @ RENAME TO @_old; UPDATE @_old SET v = 1", "was renamed to moved_old", []string{"ALTER TABLE @_old RENAME TO @", "RESUME"}},
	{"part_dropped", partitioned, "DROP TABLE @_1", "lost its partition part_dropped_1", []string{"RESYNC"}},
	{"part_brief", partitioned, "CREATE TABLE @_3 PARTITION OF @ DEFAULT; INSERT INTO @ VALUES (11, 1); DROP TABLE @_3", "part_brief_3", []string{"RESYNC"}},
	{"part_attached", partitioned, "CREATE TABLE @_3 (LIKE @); INSERT INTO @_3 VALUES (11, 1); ALTER TABLE @ ATTACH PARTITION @_3 DEFAULT", "new partition part_attached_3", []string{"RESYNC"}},
	{"inherited", "v int", "CREATE TABLE @_kid () INHERITS (@); INSERT INTO @_kid VALUES (9, 9); UPDATE @ SET v = 1", "inheritance child", []string{"?", "RESYNC"}},
	{"renamed", "v int DEFAULT 1", "UPDATE @ SET v = 2 WHERE id = 1; ALTER TABLE @ RENAME v TO w; UPDATE @ SET w = 3 WHERE id = 2", `renamed its column "v" to "w"`, []string{"?"}},
	{"swapped", "v int DEFAULT 1, w int", "ALTER TABLE @ RENAME v TO x; ALTER TABLE @ RENAME w TO v; ALTER TABLE @ RENAME x TO w", "has replaced its column", []string{"RESYNC"}},
	{"replaced", "v int DEFAULT 1", "ALTER TABLE @ DROP v, ADD v int", `replaced its column "v"`, []string{"RESYNC"}},
	{"narrowed", "v int, w int, doc text DEFAULT repeat('x', 400000)", "UPDATE @ SET v = 1; ALTER TABLE @ DROP w; UPDATE @ SET v = 2 WHERE id = 1", `no column "w"`, []string{"?"}},
	{"identity", "v serial UNIQUE", "ALTER TABLE @ REPLICA IDENTITY USING INDEX @_v_key; DELETE FROM @ WHERE id = 1", `replica identity ("v")`, []string{"?", "RESYNC"}},
	{"keyless", "v int", "ALTER TABLE @ DROP CONSTRAINT @_pkey", "without a replica identity", []string{"?", "RESYNC"}},
	{"unpublished", "v int", "ALTER PUBLICATION $PUB DROP TABLE @; UPDATE @ SET v = 1", "is not in publication", []string{"RESYNC"}},
	{"republished", "v int", "ALTER PUBLICATION $PUB DROP TABLE @; UPDATE @ SET v = 1; ALTER PUBLICATION $PUB ADD TABLE @", "added again", []string{"RESYNC"}},
	{"retyped", "v int DEFAULT 1", "ALTER TABLE @ ALTER v TYPE text; INSERT INTO @ VALUES (3, 'x')", "has type text upstream", []string{"?", "RESYNC"}},
}

// testUpstreamChanges applies all changes at once, to tables that share a slot. If paused is set, the reader finds them in the catalog before the log.
func testUpstreamChanges(t *testing.T, p *pair, paused bool) {
	p.up("CREATE TYPE mood AS ENUM ('happy', 'sad'); CREATE TABLE bystander (id int PRIMARY KEY)")
	tables := []string{"bystander"}
	for _, c := range upstreamChanges {
		p.up("%s", strings.ReplaceAll("CREATE TABLE @ (id int PRIMARY KEY, "+c.columns+"); INSERT INTO @ (id) VALUES (1), (2)", "@", c.name))
		tables = append(tables, c.name)
	}
	p.capture(tables...)
	p.same(tables...)
	alterAll := func(action string) {
		for _, c := range upstreamChanges {
			p.here("ALTER TABLE %s %s", c.name, action)
		}
	}
	if paused {
		alterAll("PAUSE")
	}
	publication := p.up("SELECT pubname FROM pg_publication")[0][0]
	for _, c := range upstreamChanges {
		p.up("%s", strings.NewReplacer("@", c.name, "$PUB", publication).Replace(c.change))
	}
	// The publication must not keep the user from changing a table that has lost its key.
	process.Eventually(t, func() error {
		_, err := process.Query(p.url, "UPDATE keyless SET v = 1")
		return err
	})
	if paused {
		alterAll("RESUME")
	}
	messages := map[string]string{}
	for _, c := range upstreamChanges {
		if c.failure == "" {
			p.same(c.name)
		} else if messages[c.name] = p.fails(c.name, c.failure); slices.Contains(c.remedies, "RESYNC") != strings.Contains(messages[c.name], "RESYNC") {
			t.Errorf("the remedies are %q, but the error is: %s", c.remedies, messages[c.name])
		}
	}
	p.up("INSERT INTO bystander VALUES (1)")
	p.same("bystander")
	for _, c := range upstreamChanges {
		for _, remedy := range c.remedies {
			switch {
			case remedy == "?" && c.name == "retyped":
				p.here("ALTER TABLE retyped DROP COLUMN v, ADD COLUMN v text")
			case remedy == "?":
				p.applyRemedy(messages[c.name])
			case remedy == "RESYNC" || remedy == "RESUME":
				p.here("ALTER TABLE %s %s", c.name, remedy)
			default:
				p.up("%s", strings.ReplaceAll(remedy, "@", c.name))
			}
		}
	}
	// All tables follow the log again. The swapped columns have another order upstream.
	for _, c := range upstreamChanges {
		p.up("INSERT INTO %s (id) VALUES (8)", c.name)
	}
	process.Eventually(t, func() error { return p.differs("SELECT id, v, w FROM swapped") })
	p.same(slices.DeleteFunc(tables, func(name string) bool { return name == "swapped" })...)
	if got := p.verify("swapped"); got != "0 0 0" {
		t.Errorf("VERIFY found %s", got)
	}
}
