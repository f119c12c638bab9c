package simulation

import (
	"fmt"
	"slices"
)

// policyOperations give relations row-level security, which must then survive all other operations.
var policyOperations = []operation{{
	name: "protect", weight: 2, concurrent: true, run: protect,
	draw: func(g *generator) string {
		return fmt.Sprintf("of=%s every=%d", g.pick(table, stream, view), 2+g.IntN(3))
	},
}}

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
