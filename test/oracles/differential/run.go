package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/internal/fault"
)

// Difference is where the two sides don't agree.
type Difference struct {
	View   string
	What   string // how Millrace came to its answer
	Step   int
	Detail string
}

func (d *Difference) String() string {
	return fmt.Sprintf("%s after step %d, %s:\n%s", d.View, d.Step, d.What, d.Detail)
}

// outcome is what a run of a case has shown.
type outcome struct {
	differences []Difference
	queries     int // compared at one tick at least
	answers     int // compared
	refusedHere map[string]string
	refusedPG   map[string]string
	traces      map[string]int // how many rows were traced, and how many records had each fate
}

// system runs a case's streams, tables and views.
type system interface {
	// createView makes a view when so many steps have been. What comes back with an SQLSTATE is a refusal.
	createView(v *View, step int) (*shape, error)
	// apply appends the records of a step and returns them where they are in the logs: a list for each tick, in order.
	apply(step int) ([][]placed, error)
	// crash ends a node without warning. It is up again, or on its way, when the next step comes.
	crash(rng *rand.Rand) error
	// read asks in all ways for a view as it is after a step, the last one so far.
	read(v *View, step int) []answer
	// history asks for a view as it was after some steps, the last of all among them, by its changes too.
	history(v *View, steps []int) []answer
	close() error
}

// answer is a view's rows after a step.
type answer struct {
	what string // how they came about
	step int
	rows [][]string
	err  error
}

const subscribed = "the sum of the subscribed changes"

// runner is a run of a case.
type runner struct {
	c       *Case
	s       system
	l       *ledger
	o       *oracle
	out     *outcome
	step    int             // the last so far
	gone    map[string]bool // views that aren't compared any more
	shapes  map[string]*shape
	answers map[string]map[int][][]string // PostgreSQL's, canonical, by view and step
}

// run runs a case in a system against PostgreSQL; with record, the answers go into the case. An error is of the run itself.
func run(ctx context.Context, conn *pgconn.PgConn, c *Case, open opener, record bool) (*outcome, error) {
	r := &runner{c: c, out: &outcome{refusedHere: map[string]string{}, refusedPG: map[string]string{}, traces: map[string]int{}},
		gone: map[string]bool{}, shapes: map[string]*shape{}, answers: map[string]map[int][][]string{}}
	r.o = &oracle{conn: conn, ctx: ctx}
	var err error
	if r.s, r.l, err = open(c); err != nil {
		return nil, err
	}
	if err = r.o.begin(c); err == nil {
		err = r.steps()
	}
	if err == nil {
		r.histories()
	}
	if d, ok := r.s.(*deployed); ok && err == nil && d.p.traces {
		err = r.traces(d)
	}
	if err == nil && record {
		c.expect(r)
	}
	return r.out, errors.Join(err, r.o.end(), r.s.close())
}

func (r *runner) steps() error {
	rng := rand.New(rand.NewPCG(r.c.Seed, 5))
	for i := range r.c.Steps {
		if err := r.createViews(i); err != nil {
			return err
		}
		r.step = i
		ticks, err := r.s.apply(i)
		if err != nil {
			return err
		}
		if err := r.o.advance(i, r.l); err != nil {
			return err
		}
		for _, records := range ticks {
			if len(records) == 0 {
				continue
			}
			if err := r.o.apply(records); err != nil {
				return err
			}
		}
		if r.c.Steps[i].Crash && i+1 < len(r.c.Steps) {
			if err := r.s.crash(rng); err != nil {
				return err
			}
			continue // the next step finds it up again
		}
		if r.c.Steps[i].Check {
			if err := r.check(i); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *runner) createViews(step int) error {
	for i := range r.c.Views {
		v := &r.c.Views[i]
		if v.After != step {
			continue
		}
		for _, u := range v.uses {
			if r.gone[u] && u != v.Name {
				r.gone[v.Name] = true
			}
		}
		if r.gone[v.Name] {
			continue
		}
		shape, err := r.s.createView(v, step)
		if err != nil {
			r.gone[v.Name] = true
			if fault.KindOf(err) == fault.Internal || fault.Retryable(err) {
				r.differ(v, "planned", step, err.Error())
			}
			r.out.refusedHere[v.Name] = err.Error()
			continue
		}
		r.shapes[v.Name] = shape
		if err := r.o.createView(v); err != nil {
			pg, ok := refusal(err)
			if !ok {
				return err
			}
			r.refuse(v, pg)
		}
	}
	return nil
}

func (r *runner) refuse(v *View, pg *pgconn.PgError) {
	r.gone[v.Name] = true
	r.out.refusedPG[v.Name] = pg.Code + " " + pg.Message
}

func (r *runner) differ(v *View, what string, step int, detail string) {
	r.gone[v.Name] = true
	r.out.differences = append(r.out.differences, Difference{View: v.Name, What: what, Step: step, Detail: detail})
}

// check compares all views after a step.
func (r *runner) check(step int) error {
	for i := range r.c.Views {
		v := &r.c.Views[i]
		shape := r.shapes[v.Name]
		if shape == nil || r.gone[v.Name] {
			continue
		}
		want, err := r.o.read(v)
		if err != nil {
			pg, ok := refusal(err)
			if !ok {
				return err
			}
			r.refuse(v, pg)
			continue
		}
		if want, err = shape.canonical(want); err != nil {
			r.differ(v, "read", step, err.Error())
			continue
		}
		if r.answers[v.Name] == nil {
			r.answers[v.Name] = map[int][][]string{}
			r.out.queries++
		}
		r.answers[v.Name][step] = want
		r.compare(v, r.s.read(v, step))
	}
	return nil
}

// compare compares answers with PostgreSQL's, up to the first that differs.
func (r *runner) compare(v *View, answers []answer) {
	shape := r.shapes[v.Name]
	for _, a := range answers {
		got, err := a.rows, a.err
		if err == nil {
			got, err = shape.canonical(got)
		}
		if err != nil {
			r.differ(v, a.what, a.step, "failed: "+err.Error())
			return
		}
		r.out.answers++
		if want := r.answers[v.Name][a.step]; !shape.equal(got, want) {
			detail := shape.difference(got, want)
			if a.step == r.step {
				detail += r.later(v, want)
			}
			r.differ(v, a.what, a.step, detail)
			return
		}
	}
}

// later tells what a view gives when it is asked again, after an answer that was wrong.
func (r *runner) later(v *View, want [][]string) string {
	out := "\n  asked again:"
	for _, a := range r.s.read(v, r.step) {
		got, err := a.rows, a.err
		if err == nil {
			got, err = r.shapes[v.Name].canonical(got)
		}
		switch {
		case err != nil:
			out += fmt.Sprintf(" %s: %v;", a.what, err)
		case r.shapes[v.Name].equal(got, want):
			out += " " + a.what + ": right;"
		default:
			out += " " + a.what + ": wrong;"
		}
	}
	return out
}

// histories compares what the views were at all checked steps.
func (r *runner) histories() {
	last := len(r.c.Steps) - 1
	for i := range r.c.Views {
		v := &r.c.Views[i]
		if r.shapes[v.Name] == nil || r.gone[v.Name] {
			continue
		}
		var steps []int
		for s := range r.c.Steps {
			if _, ok := r.answers[v.Name][s]; ok {
				steps = append(steps, s)
			}
		}
		if len(steps) > 0 && steps[len(steps)-1] == last {
			r.compare(v, r.s.history(v, steps))
		}
	}
}
