package simulation

import (
	"encoding/json"
	"fmt"
	"slices"
)

// traceOperations ask for the records behind a row.
var traceOperations = []operation{
	{name: "trace", weight: 3, calm: true, run: trace, draw: func(g *generator) string { return fmt.Sprintf("of=%s row=%d", g.pick(view, total), g.IntN(100)) }},
}

// trace checks that the traced records exist, and that the model computes the row from them alone.
func trace(w *world, s Step) {
	o := w.arg("of")
	w.skipIf(!predictable(o) || len(w.current(o)) == 0)
	rows := sorted(w.current(o))
	want := rows[s.number("row")%len(rows)]
	var traced result
	w.eventually("availability", func() string {
		var err error
		traced, err = w.tryQuery(fmt.Sprintf("TRACE %s WHERE id = %d", w.qualified(o), want.id))
		w.tolerate(err)
		return complaint(err)
	})
	part := w.clone()
	for _, in := range part.all(table, stream, source) {
		var kept []row
		for _, fields := range traced {
			var r struct{ ID, K, V int64 }
			if fields["relation"] == w.qualified(in) {
				w.must(json.Unmarshal([]byte(fields["record"]), &r))
				kept = append(kept, row{r.ID, r.K, r.V})
			}
		}
		if text := compare(kept, nil, w.current(in)); text != "" {
			w.fail("trace", "%s of %s: in %s, %s", want, o.handle, in.handle, text)
		}
		in.rows = sorted(kept)
	}
	if !w.hasGaps(o) && !slices.Contains(part.current(part.find(o.handle)), want) {
		w.fail("trace", "the records behind %s of %s produce %v", want, o.handle, part.current(part.find(o.handle)))
	}
}

// hasGaps reports whether the present input and definitions may not produce a relation's rows.
func (w *world) hasGaps(o *object) bool {
	return o.truncated > 0 || o.expiring || o.kind == plain || slices.ContainsFunc(o.inputs, func(h string) bool { return w.hasGaps(w.find(h)) })
}
