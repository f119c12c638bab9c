package simulation

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"
)

// writeMethods are the ways in which a concurrent writer adds a row to a table.
var writeMethods = []string{"insert", "transaction", "merge", "upsert", "copy", "update", "delete"}

// writeRow adds a row. If a write is lost or applied twice, the row is missing or has another value.
func (c *session) writeRow(method, name string, r row) error {
	insert, draft := insertStatement(name, []row{r}), insertStatement(name, []row{{r.id, r.k, r.v + 100}})
	statements := []string{insert}
	switch method {
	case "copy":
		return c.copyFrom(fmt.Sprintf("COPY %s (id, k, v) FROM STDIN", name), fmt.Appendf(nil, "%d\t%d\t%d\n", r.id, r.k, r.v))
	case "transaction":
		statements = []string{"BEGIN", insert, "COMMIT"}
	case "merge":
		statements = []string{mergeStatement(name, []row{r})}
	case "upsert":
		statements = []string{insert + " ON CONFLICT DO NOTHING"}
	case "update":
		statements = []string{draft, fmt.Sprintf("UPDATE %s SET v = v - 100 WHERE id = %d", name, r.id)}
	case "delete":
		statements = []string{draft, fmt.Sprintf("DELETE FROM %s WHERE id = %d", name, r.id), insert}
	}
	for _, sql := range statements {
		if _, err := c.exec(sql); err != nil {
			return err
		}
	}
	return nil
}

// startWriter writes rows concurrently with a step that has the argument "writer". The pause between them starts at "pace", and doubles.
// finish waits for the writer and updates the model.
func (w *world) startWriter(s Step) (finish func()) {
	o := w.find(s.text("writer"))
	if o == nil {
		return func() {}
	}
	rows, name, method := w.newRows(o, 8), w.qualified(o), s.text("writes")
	if o.kind == stream && method != "copy" && method != "transaction" {
		method = "insert"
	}
	var acknowledged int
	var writing sync.WaitGroup
	writing.Go(func() {
		c, err := w.connect(s.number("via")+1, "writer")
		if err != nil {
			return
		}
		defer c.close()
		for i, r := range rows {
			if err := c.writeRow(method, name, r); err != nil {
				w.tolerate(err)
				return
			}
			acknowledged++
			time.Sleep(cmp.Or(s.duration("pace"), time.Millisecond) << i)
		}
		if c.noteTick() != nil {
			acknowledged-- // makes finish settle, which catches up with the ticks
		}
	})
	return func() {
		writing.Wait()
		o.rows = slices.Concat(o.rows, rows[:acknowledged])
		if acknowledged == len(rows) {
			return
		}
		if r := rows[acknowledged]; method == "update" || method == "delete" { // the row may still have its first value
			w.settle()
			w.do("UPDATE %s SET v = %d WHERE id = %d", w.qualified(o), r.v, r.id)
		}
		w.resolveRows(o, rows[acknowledged:acknowledged+1])
	}
}
