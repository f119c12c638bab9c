package simulation

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

var strictOperations = []operation{
	{
		name: "read-strictly", weight: 5, run: readStrictly,
		draw: func(g *generator) string {
			return fmt.Sprintf("into=%s rows=%d", g.pick(table, stream), 1+g.IntN(4))
		},
	},
}

// strictReaders returns a session with consistency = 'strict' and without min_tick on each node that accepts a connection.
func (w *world) strictReaders() (readers []*session) {
	for _, m := range w.members {
		c, err := w.dial(m, "strict")
		if err != nil {
			continue
		}
		if _, err := c.send("SET consistency = 'strict'; SET statement_timeout = '1500ms'", connectTimeout); err != nil {
			w.tolerate(err)
			c.close()
			continue
		}
		readers = append(readers, c)
	}
	return readers
}

func closeAll(sessions []*session) {
	for _, c := range sessions {
		c.close()
	}
}

// checkStrictly reads a table or stream and its views through all readers at once, and looks up its newest row. A read may fail, but one that
// succeeds must match the model.
func (w *world) checkStrictly(readers []*session, o *object) {
	relations := append([]*object{o}, w.users(o, view, total)...)
	var queries []string
	for _, r := range relations {
		queries = append(queries, w.selectStatement(r))
	}
	newest := w.current(o)
	if newest = newest[max(len(newest)-1, 0):]; len(newest) > 0 && !o.expiring {
		queries = append(queries, fmt.Sprintf("%s WHERE id = %d", queries[0], newest[0].id))
	}
	type answer struct {
		query int
		rows  []row
	}
	answers := make([][]answer, len(readers))
	var reading sync.WaitGroup
	for i, c := range readers {
		reading.Go(func() {
			for k := range queries {
				at := (i + k) % len(queries) // only the first read can be early
				out, err := c.send(queries[at], 2*connectTimeout)
				if err != nil {
					w.logf("  n%d strict read failed: %s: %v", c.member.number, queries[at], err) // a paused or lost node need not answer
					w.tolerate(err)
					return
				}
				c.note(queries[at], nil)
				answers[i] = append(answers[i], answer{at, out.rows()})
			}
		})
	}
	reading.Wait()
	for _, a := range slices.Concat(answers...) {
		if a.query < len(relations) {
			w.checkRows(relations[a.query], a.rows)
		} else if !slices.Contains(a.rows, newest[0]) {
			w.fail("rows", "%s: a strict lookup has returned %v instead of %v", o.handle, a.rows, newest[0])
		}
	}
}

// readStrictly adds rows at growing intervals, so that the step's fault leads to a failover meanwhile, and reads on all nodes after each.
func readStrictly(w *world, s Step) {
	o := w.arg("into")
	readers := w.strictReaders()
	defer closeAll(readers)
	defer w.disturb(nil)()
	for i := range 5 {
		c, rows := w.open(), w.newRows(o, s.number("rows"))
		_, err := c.exec("BEGIN; " + insertStatement(w.qualified(o), rows) + "; COMMIT")
		if w.tolerate(err); err != nil {
			c.close()
			w.resolveRows(o, rows)
			continue
		}
		o.rows = slices.Concat(o.rows, rows)
		w.checkStrictly(readers, o)
		if c.noteTick() != nil {
			w.settle()
		}
		c.close()
		time.Sleep(100 * time.Millisecond << i)
	}
}
