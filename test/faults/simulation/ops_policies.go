package simulation

import (
	"fmt"
	"maps"
	"slices"
)

// policyOperations give relations row-level security, which must then survive all other operations.
var policyOperations = []operation{{
	name: "protect", weight: 2, concurrent: true, run: protect,
	draw: func(g *generator) string {
		return fmt.Sprintf("of=%s every=%d", g.pick(table, stream, view), 2+g.IntN(3))
	},
}, {
	name: "follow-memberships", weight: 2, run: followMemberships,
	draw: func(g *generator) string { return fmt.Sprintf("disturbed=%d", g.IntN(membershipChanges)) },
}}

// membershipChanges is the number of transactions of followMemberships.
const membershipChanges = 4

// followMemberships subscribes under a policy that reads the subscriber's teams through a SECURITY DEFINER function. Each transaction moves the
// subscriber to the next team, and adds a row to every team. One of them has the step's fault.
func followMemberships(w *world, s Step) {
	w.disturbed = true
	w.do("CREATE TABLE teams (id BIGINT PRIMARY KEY, k BIGINT)")
	w.do("CREATE TABLE team_rows (id BIGINT PRIMARY KEY, k BIGINT, v BIGINT)")
	w.do("CREATE FUNCTION my_teams() RETURNS SETOF BIGINT LANGUAGE sql SECURITY DEFINER AS 'SELECT k FROM teams'")
	w.do("CREATE POLICY p ON team_rows USING (k IN (SELECT my_teams()))")
	w.do("ALTER TABLE team_rows ENABLE ROW LEVEL SECURITY; ALTER TABLE teams ENABLE ROW LEVEL SECURITY")
	sub := &subscriber{handle: "member", name: "team_rows", role: "pg_read_all_data"}
	sub.start(w, s.number("via"))
	defer sub.stop()
	states := [][]row{nil} // the subscriber must never have any other rows
	for team := range int64(membershipChanges) {
		w.disturbed = team != int64(s.number("disturbed"))
		w.do("BEGIN; INSERT INTO teams VALUES (0, %d) ON CONFLICT (id) DO UPDATE SET k = excluded.k; "+
			"INSERT INTO team_rows SELECT 10 * %[1]d + g, g, %[1]d FROM generate_series(0, %d) g ON CONFLICT DO NOTHING; COMMIT", team, membershipChanges)
		var want []row
		for v := range team + 1 {
			want = append(want, row{10*v + team, team, v})
		}
		states = append(states, want)
		w.eventually("policy", func() string {
			sub.mu.Lock()
			got := slices.Collect(maps.Keys(sub.counts))
			sub.mu.Unlock()
			if !slices.ContainsFunc(states, func(rows []row) bool { return compare(got, rows, rows) == "" }) {
				w.fail("policy", "a member of team %d has the rows %v", team, got)
			}
			return compare(got, want, want)
		})
	}
	sub.stop()
	w.do("DROP TABLE team_rows, teams")
	w.do("DROP FUNCTION my_teams")
}

func protect(w *world, s Step) {
	o := w.arg("of")
	w.do("DROP POLICY IF EXISTS p ON %s; CREATE POLICY p ON %[1]s USING (id %% %d = 0)", w.qualified(o), s.number("every"))
	w.do("ALTER TABLE %s ENABLE ROW LEVEL SECURITY", w.qualified(o))
	o.visibleEvery = int64(s.number("every"))
	w.checkPolicy(o)
}

// checkPolicy compares what a restricted role reads with the superuser's rows, which a source may change meanwhile.
func (w *world) checkPolicy(o *object) {
	if o.visibleEvery == 0 {
		return
	}
	hidden := func(r row) bool { return r.id%o.visibleEvery != 0 }
	w.eventually("policy", func() string {
		got := w.query("SET ROLE pg_read_all_data; " + w.selectStatement(o)).rows()
		if slices.ContainsFunc(got, hidden) {
			w.fail("policy", "%s shows hidden rows: %v", o.handle, got)
		}
		want := slices.DeleteFunc(w.query(w.selectStatement(o)).rows(), hidden)
		return compare(got, want, want)
	})
}
