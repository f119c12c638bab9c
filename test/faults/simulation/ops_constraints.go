package simulation

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// constraintOperations add and drop constraints and indexes. The workload's rows satisfy all of them, except in a race.
var constraintOperations = []operation{
	{
		name: "add-constraint", weight: 4, concurrent: true, run: addConstraint,
		draw: func(g *generator) string {
			return fmt.Sprintf("new=%s of=%s how=%s", g.fresh(constraint), g.pick(table), oneOf(g, "check", notNull, "unique", "foreign-key"))
		},
	},
	{
		name: "race-constraint", weight: 3, run: raceConstraint,
		draw: func(g *generator) string {
			return fmt.Sprintf("new=%s of=%s how=%s delay=%v", g.fresh(constraint), g.pick(table), oneOf(g, "check", notNull), g.between(10*time.Microsecond, 20*time.Millisecond))
		},
	},
	{name: "drop-constraint", weight: 2, concurrent: true, run: dropConstraint, draw: func(g *generator) string { return "of=" + g.pick(constraint) }},
	{
		name: "create-index", weight: 4, concurrent: true, run: createIndex,
		draw: func(g *generator) string {
			how := oneOf(g, "lookup", "unique", "expression")
			of := map[string]string{"lookup": g.pick(table, view, total), "unique": g.pick(table), "expression": g.pick(column)}[how]
			return fmt.Sprintf("new=%s of=%s how=%s", g.fresh(index), of, how)
		},
	},
}

const notNull = "not-null"

// violations has, for each kind of constraint on v, a value that violates it and the SQLSTATE that rejects the value.
var violations = map[string]struct{ value, code string }{"check": {"-1", "23514"}, notNull: {"NULL", "23502"}}

func (w *world) constrained(o *object, how string) bool {
	return slices.ContainsFunc(w.users(o, constraint), func(c *object) bool { return c.how == how })
}

// accepts reports whether a table accepts a row with a value in a column, without storing it.
func (w *world) accepts(o *object, columns, values, code string) bool {
	return !w.rejects(fmt.Sprintf("BEGIN; INSERT INTO %s (id, k, %s) VALUES (-1, 0, %s); ROLLBACK", w.qualified(o), columns, values), code)
}

// checkEnforcement checks that a table rejects exactly the rows that its constraints forbid. An interrupted change must leave no hidden rule.
func (w *world) checkEnforcement(o *object) {
	for how, v := range violations {
		if want := !w.constrained(o, how); w.accepts(o, "v", v.value, v.code) != want {
			w.fail("shape", "%s accepts v = %s: %v, want %v", o.handle, v.value, !want, want)
		}
	}
	for _, c := range w.users(o, column) {
		if want := len(w.users(c, index)) == 0; c.sqlType == "text" && w.accepts(o, "v, "+c.name, "0, 'abc'", "22P02") != want {
			w.fail("shape", "%s accepts text in %s: %v, want %v", o.handle, c.name, !want, want)
		}
	}
}

// constraintStatement returns the statement that adds the step's constraint, and a function that reports whether the catalog shows it.
func (w *world) constraintStatement(o, c *object) (sql string, exists func() bool) {
	w.skipIf(w.constrained(o, c.how) || c.how == "foreign-key" && o.how == "keyless")
	if c.how == notNull {
		return w.alterStatement(o, "ALTER COLUMN v SET NOT NULL"), func() bool { return w.declaredNotNull(o) }
	}
	definition := map[string]string{
		"check": "CHECK (v >= 0)", "unique": "UNIQUE (id, k)", "foreign-key": "FOREIGN KEY (id) REFERENCES " + w.qualified(o) + " (id)",
	}[c.how]
	return w.alterStatement(o, "ADD CONSTRAINT %s %s", c.name, definition), func() bool { return w.exists(c) }
}

func (w *world) declaredNotNull(o *object) bool {
	return len(w.query(fmt.Sprintf("SELECT 1 FROM information_schema.columns WHERE table_name = '%s' AND column_name = 'v' AND is_nullable = 'NO'", o.name))) > 0
}

func addConstraint(w *world, _ Step) {
	o := w.arg("of")
	c := w.fresh(o)
	sql, exists := w.constraintStatement(o, c)
	w.alter(o, change{sql: sql}, exists, func() { w.add(c) })
}

// raceConstraint adds a constraint while another session inserts a row that violates it. At most one of them may succeed.
func raceConstraint(w *world, s Step) {
	o := w.arg("of")
	c := w.fresh(o)
	sql, exists := w.constraintStatement(o, c)
	v, id, name := violations[c.how], w.lastID.Add(1), w.qualified(o)
	var racing sync.WaitGroup
	racing.Go(func() {
		if rival, err := w.connect(s.number("via")+1, "rival"); err == nil {
			defer rival.close()
			time.Sleep(s.duration("delay"))
			if _, err := rival.exec(fmt.Sprintf("INSERT INTO %s (id, k, v) VALUES (%d, 0, %s)", name, id, v.value)); !is(err, v.code) {
				w.tolerate(err)
			}
		}
	})
	added := w.apply(change{sql: sql, refusals: []string{v.code}, happened: exists})
	racing.Wait()
	w.settle()
	if added {
		w.add(c)
		if len(w.query(fmt.Sprintf("SELECT id FROM %s WHERE id = %d", name, id))) > 0 {
			w.fail("shape", "%s has both the constraint %s and the row %d, which violates it", o.handle, c.name, id)
		}
	}
	w.do("DELETE FROM %s WHERE id = %d", name, id)
	w.check(o)
}

func dropConstraint(w *world, _ Step) {
	c, o := w.columnArg()
	sql, done := w.alterStatement(o, "DROP CONSTRAINT %s", c.name), func() bool { return !w.exists(c) }
	if c.how == notNull {
		sql, done = w.alterStatement(o, "ALTER COLUMN v DROP NOT NULL"), func() bool { return !w.declaredNotNull(o) }
	}
	w.alter(o, change{sql: sql}, done, func() { w.remove(c) })
}

func createIndex(w *world, _ Step) {
	o := w.arg("of")
	i := w.fresh(o)
	unique, columns := "UNIQUE ", "k, id"
	switch i.how {
	case "lookup":
		unique, columns = "", "k"
	case "expression":
		c, of := w.columnArg()
		w.skipIf(c.sqlType != "text" || of.kind != table)
		o, i, columns = of, w.fresh(of, c), fmt.Sprintf("(%s::bigint + id)", c.name)
	}
	i.schema = o.schema
	ch := change{sql: fmt.Sprintf("CREATE %sINDEX %s ON %s (%s)", unique, i.name, w.qualified(o), columns)}
	if o.kind == table {
		w.alter(o, ch, func() bool { return w.exists(i) }, func() { w.add(i) })
		return
	}
	w.apply(ch)
	w.add(i)
}
