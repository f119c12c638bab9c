package simulation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
)

// Many sessions increment a few rows at once, so that their commits form groups, and conflict. A transaction increments a left and a right row.
// A statement outside a transaction increments a single row.
const (
	incrementSessions = 12 // the last two use another node
	incrementsEach    = 6
	incrementRows     = 16 // of each of the three kinds
)

// increments counts what the sessions of a step have done to its rows.
type increments struct {
	w    *world
	name string
	rows []row // the left rows, the right rows and the single rows, with their first values

	mu                    sync.Mutex
	acknowledged, unknown []int64 // by row
	interrupted           bool
}

// incrementConcurrently adds rows to a table, and checks that each increment takes effect once, or not at all if it has failed.
func incrementConcurrently(w *world, o *object, s Step) {
	rows := w.newRows(o, 3*incrementRows)
	in := &increments{w: w, name: w.qualified(o), rows: rows, acknowledged: make([]int64, len(rows)), unknown: make([]int64, len(rows))}
	w.undisturbed(func() {
		w.write(effect{insertStatement(in.name, rows), map[*object][]row{o: slices.Concat(o.rows, rows)}})
	})
	sessions := []*session{w.open()}
	for i := 1; i < incrementSessions; i++ {
		if c, err := w.connect(s.number("via")+i/(incrementSessions-2), "incrementer"); err == nil {
			sessions = append(sessions, c)
		}
	}
	finish := w.disturb(sessions[0])
	var running sync.WaitGroup
	for i, c := range sessions {
		running.Go(func() { in.run(c, rand.New(rand.NewPCG(uint64(rows[0].id), uint64(i))), i%3 == 2) })
	}
	running.Wait()
	finish()
	for _, c := range sessions {
		c.close()
	}
	if in.interrupted {
		w.settle()
	}
	got := w.read(o)
	o.rows = slices.Concat(o.rows[:len(o.rows)-len(rows)], in.check(got))
	w.checkRows(o, got)
}

// run performs the increments of one session.
func (in *increments) run(c *session, rng *rand.Rand, single bool) {
	var err error
	for i := 0; i < incrementsEach && err == nil; i++ {
		if single {
			err = in.increment(c, 2*incrementRows+rng.IntN(incrementRows))
		} else {
			err = in.increment(c, rng.IntN(incrementRows), incrementRows+rng.IntN(incrementRows))
		}
		if is(err, "40001") {
			_, err = c.exec("ROLLBACK")
		}
	}
	if in.w.tolerate(err); err != nil || c.noteTick() != nil {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.interrupted = true
	}
}

// increment adds 1 to some rows, in a transaction if there are several.
func (in *increments) increment(c *session, rows ...int) error {
	var statements []string
	for _, at := range rows {
		statements = append(statements, fmt.Sprintf("UPDATE %s SET v = v + 1 WHERE id = %d", in.name, in.rows[at].id))
	}
	if len(rows) > 1 {
		statements = slices.Concat([]string{"BEGIN"}, statements, []string{"COMMIT"})
	}
	for _, sql := range statements[:len(statements)-1] {
		if _, err := c.exec(sql); err != nil {
			return err
		}
	}
	_, err := c.exec(statements[len(statements)-1])
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, at := range rows {
		if err == nil {
			in.acknowledged[at]++
		} else if !is(err, "40001") {
			in.unknown[at]++
		}
	}
	return err
}

// check compares the table's rows with the increments, and returns the step's rows with their new values.
func (in *increments) check(got []row) (rows []row) {
	var sums [3]int64
	for at, was := range in.rows {
		i := slices.IndexFunc(got, func(r row) bool { return r.id == was.id })
		if i < 0 {
			in.w.fail("rows", "%s has lost the row %d", in.name, was.id)
		}
		added := got[i].v - was.v
		if least := in.acknowledged[at]; added < least || added > least+in.unknown[at] {
			in.w.fail("rows", "the row %d of %s has %d increments, but %d were acknowledged and %d are unknown", was.id, in.name, added, least, in.unknown[at])
		}
		sums[at/incrementRows] += added
		rows = append(rows, row{was.id, was.k, got[i].v})
	}
	if sums[0] != sums[1] {
		in.w.fail("atomicity", "transactions have added %d to the left rows of %s, but %d to the right rows", sums[0], in.name, sums[1])
	}
	return rows
}
