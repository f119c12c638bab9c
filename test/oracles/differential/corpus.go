package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
)

// fewRows is how many rows of an answer are kept in the corpus beside its digest.
const fewRows = 12

// expect takes what PostgreSQL said into the case, and leaves the views out that weren't compared to the end, with those that read them.
func (c *Case) expect(r *runner) {
	last := len(c.Steps) - 1
	out := map[string]bool{}
	c.Views = slices.DeleteFunc(c.Views, func(v View) bool {
		_, ok := r.answers[v.Name][last]
		out[v.Name] = !ok || r.gone[v.Name] || slices.ContainsFunc(v.uses, func(u string) bool { return out[u] })
		return out[v.Name]
	})
	for i := range c.Views {
		v := &c.Views[i]
		shape := r.shapes[v.Name]
		for s := range c.Steps {
			rows, ok := r.answers[v.Name][s]
			if !ok {
				continue
			}
			e := Expected{Step: s, Count: len(rows), Digest: shape.digest(rows)}
			if s == last && len(rows) <= fewRows {
				e.Rows = shape.texts(rows)
			}
			v.Expected = append(v.Expected, e)
		}
	}
}

// verify runs a case of the corpus in memory and compares it with what PostgreSQL said once.
func verify(c *Case) ([]Difference, int, error) {
	m, err := openMemory(c, newCoverage())
	if err != nil {
		return nil, 0, err
	}
	v := &verifier{s: m, c: c, shapes: map[string]*shape{}}
	if err = v.steps(); err == nil {
		v.histories()
	}
	return v.differences, v.answers, errors.Join(err, m.close())
}

type verifier struct {
	s           system
	c           *Case
	shapes      map[string]*shape
	differences []Difference
	answers     int
}

func (v *verifier) steps() error {
	rng := rand.New(rand.NewPCG(v.c.Seed, 5))
	for i := range v.c.Steps {
		for k := range v.c.Views {
			if view := &v.c.Views[k]; view.After == i {
				var err error
				if v.shapes[view.Name], err = v.s.createView(view, i); err != nil {
					return fmt.Errorf("%s: %w", view.SQL, err)
				}
			}
		}
		if _, err := v.s.apply(i); err != nil {
			return err
		}
		if v.c.Steps[i].Crash && i+1 < len(v.c.Steps) {
			if err := v.s.crash(rng); err != nil {
				return err
			}
			continue
		}
		for k := range v.c.Views {
			if view := &v.c.Views[k]; view.expected(i) != nil {
				v.compare(view, v.s.read(view, i))
			}
		}
	}
	return nil
}

// expected is what PostgreSQL said after a step; nil: it wasn't asked.
func (v *View) expected(step int) *Expected {
	for i := range v.Expected {
		if v.Expected[i].Step == step {
			return &v.Expected[i]
		}
	}
	return nil
}

func (v *verifier) compare(view *View, answers []answer) {
	shape := v.shapes[view.Name]
	for _, a := range answers {
		v.answers++
		e, got, err := view.expected(a.step), a.rows, a.err
		if err == nil {
			got, err = shape.canonical(got)
		}
		d := Difference{View: view.Name, What: a.what, Step: a.step}
		switch {
		case err != nil:
			d.Detail = "failed: " + err.Error()
		case shape.digest(got) == e.Digest:
			continue
		case e.Rows != nil:
			d.Detail = fmt.Sprintf("got\n%q\nwant\n%q", shape.texts(got), e.Rows)
		default:
			d.Detail = fmt.Sprintf("got %d rows, want %d with another digest", len(got), e.Count)
		}
		d.Detail += "\n" + view.SQL
		v.differences = append(v.differences, d)
	}
}

func (v *verifier) histories() {
	for k := range v.c.Views {
		view := &v.c.Views[k]
		var steps []int
		for _, e := range view.Expected {
			steps = append(steps, e.Step)
		}
		if len(steps) > 0 {
			v.compare(view, v.s.history(view, steps))
		}
	}
}
