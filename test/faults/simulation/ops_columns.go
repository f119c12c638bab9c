package simulation

import (
	"fmt"
	"slices"
	"strings"
)

// columnOperations change the columns of tables and streams. Inserts omit the added columns, so each column's values follow from its
// definition, and the model needs no value for each row.
var columnOperations = []operation{
	{
		name: "add-column", weight: 5, concurrent: true, run: addColumn,
		draw: func(g *generator) string {
			how, of, needs := oneOf(g, "text", "text", "random", "identity", "generated", "typed", "sequence"), g.pick(table), ""
			switch how {
			case "text":
				of = g.pick(table, table, stream)
			case "typed":
				needs = " needs=" + g.pick(enum, domain)
			case "sequence":
				needs = " needs=" + g.pick(sequence)
			}
			return fmt.Sprintf("new=%s of=%s how=%s%s", g.fresh(column), of, how, needs)
		},
	},
	{name: "drop-column", weight: 1, concurrent: true, run: dropColumn, draw: func(g *generator) string { return "of=" + g.pick(column) }},
	{name: "rename-column", weight: 1, concurrent: true, run: renameColumn, draw: func(g *generator) string { return "of=" + g.pick(column) }},
	{name: "retype-column", weight: 4, concurrent: true, run: retypeColumn, draw: func(g *generator) string { return "of=" + g.pick(column) }},
	{name: "widen-type", weight: 2, concurrent: true, run: widenType, draw: func(g *generator) string { return "of=" + g.pick(table) }},
}

// constant is the value of the columns with a constant default, whatever their type is.
const constant = "7"

// inUse returns the refusals of a change of a relation's column.
func inUse(o *object) []string {
	if o.watched {
		return []string{"2BP01", "0A000"}
	}
	return nil
}

// columnTypes returns the types of a relation's columns, by name.
func (w *world) columnTypes(o *object) map[string]string {
	types := map[string]string{}
	for _, fields := range w.query("DESCRIBE " + w.qualified(o)) {
		types[fields["column"]] = strings.ToLower(fields["type"])
	}
	return types
}

// alter changes a table or stream. If that is interrupted, done decides between the two acceptable outcomes: the change is complete, or
// nothing is left of it.
func (w *world) alter(o *object, ch change, done func() bool, updateModel func()) {
	ch.happened = func() bool {
		if done() {
			return true
		}
		w.checkShape(o)
		return false
	}
	if w.apply(ch) {
		updateModel()
	}
	w.checkShape(o)
}

func (w *world) alterStatement(o *object, format string, args ...any) string {
	return fmt.Sprintf("ALTER %s %s ", keyword(o), w.qualified(o)) + fmt.Sprintf(format, args...)
}

func addColumn(w *world, _ Step) {
	o := w.arg("of")
	c := w.fresh(o)
	var definition string
	switch c.sqlType = "bigint"; c.how {
	case "text":
		c.sqlType, definition = "text", "TEXT DEFAULT '"+constant+"'"
	case "random":
		c.sqlType, definition = "uuid", "UUID NOT NULL DEFAULT gen_random_uuid()"
	case "identity":
		w.skipIf(o.how == "keyless" || slices.ContainsFunc(w.users(o, column), func(c *object) bool { return c.how == "identity" }))
		definition = "BIGINT GENERATED ALWAYS AS IDENTITY"
	case "generated":
		definition = "BIGINT GENERATED ALWAYS AS (id + 1) STORED"
	case "typed":
		t := w.arg("needs")
		c.sqlType, c.needs, definition = "", t.handle, t.name+" DEFAULT '"+constant+"'"
	case "sequence":
		c.needs, definition = w.arg("needs").handle, "BIGINT"
	}
	w.alter(o, change{sql: w.alterStatement(o, "ADD COLUMN %s %s", c.name, definition)}, func() bool { return w.columnTypes(o)[c.name] != "" }, func() { w.add(c) })
	if c.how == "sequence" { // ADD COLUMN does not accept nextval
		w.do("%s", w.alterStatement(o, "ALTER COLUMN %s SET DEFAULT nextval('%s')", c.name, w.arg("needs").name))
	}
}

// columnArg returns the step's column and its relation.
func (w *world) columnArg() (c, of *object) {
	c = w.arg("of")
	return c, w.find(c.uses[0])
}

func dropColumn(w *world, _ Step) {
	c, o := w.columnArg()
	w.alter(o, change{sql: w.alterStatement(o, "DROP COLUMN %s", c.name), refusals: inUse(o)}, func() bool { return w.columnTypes(o)[c.name] == "" }, func() { w.remove(c) })
}

func renameColumn(w *world, _ Step) {
	c, o := w.columnArg()
	w.skipIf(len(w.users(c, index)) > 0)
	to := w.newName(c)
	w.alter(o, change{sql: w.alterStatement(o, "RENAME COLUMN %s TO %s", c.name, to), refusals: inUse(o)}, func() bool { return w.columnTypes(o)[to] != "" }, func() { c.name = to })
}

// retypeColumn converts a column between TEXT and BIGINT, which rewrites its values.
func retypeColumn(w *world, _ Step) {
	c, o := w.columnArg()
	w.skipIf(c.how != "text" || o.kind != table || len(w.users(c, index)) > 0)
	to := map[string]string{"text": "bigint", "bigint": "text"}[c.sqlType]
	w.alter(o, change{sql: w.alterStatement(o, "ALTER COLUMN %s TYPE %s USING %[1]s::%[2]s", c.name, to), refusals: inUse(o)},
		func() bool { return w.columnTypes(o)[c.name] == to }, func() { c.sqlType = to })
}

// widenType changes v from INTEGER to BIGINT. If the product accepts that, every reader must accept the large values that follow.
func widenType(w *world, _ Step) {
	o := w.arg("of")
	w.skipIf(!o.narrow)
	w.alter(o, change{sql: w.alterStatement(o, "ALTER COLUMN v TYPE BIGINT"), refusals: inUse(o)},
		func() bool { return w.columnTypes(o)["v"] == "bigint" }, func() { o.narrow, o.widened = false, true })
}

// checkShape checks a relation's columns and their values, and which rows a table accepts.
func (w *world) checkShape(o *object) {
	columns, types := w.users(o, column), w.columnTypes(o)
	if len(types) != 3+len(columns) {
		w.fail("shape", "%s has the columns %v, want %d added ones", o.handle, types, len(columns))
	}
	var rows result
	if len(columns) > 0 {
		rows = w.query("SELECT * FROM " + w.qualified(o))
	}
	for _, c := range columns {
		if got := types[c.name]; got == "" || c.sqlType != "" && got != c.sqlType {
			w.fail("shape", "%s has the columns %v, want %s %s", o.handle, types, c.name, c.sqlType)
		}
		seen := map[string]bool{}
		for _, fields := range rows {
			value, valid := fields[c.name], false
			switch c.how {
			case "text", "typed":
				valid = value == constant
			case "generated":
				valid = integer(value) == integer(fields["id"])+1
			case "random", "identity":
				valid = value != "" && !seen[value]
			case "sequence": // NULL in the rows that preceded the default
				valid = value == "" || !seen[value]
			}
			if seen[value] = true; !valid {
				w.fail("shape", "%s.%s (%s) is wrong or repeated in the row %v", o.handle, c.name, c.how, fields)
			}
		}
	}
	if o.kind == table {
		w.checkEnforcement(o)
	}
}
