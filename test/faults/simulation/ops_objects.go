package simulation

import (
	"fmt"
	"slices"
	"strconv"
)

// objectOperations create the objects that have no rows, and rename, grant and drop objects of every kind.
var objectOperations = []operation{
	{
		name: "create", weight: 5, run: create,
		draw: func(g *generator) string {
			k := oneOf(g, sequence, sequence, function, function, enum, domain, schema, role, dashboard, receiver, secret, connection)
			return "new=" + g.fresh(k)
		},
	},
	{
		name: "alter", weight: 2, run: alterObject,
		draw: func(g *generator) string { return "of=" + g.pick(sequence, function, enum, role, dashboard) },
	},
	{name: "nextval", weight: 3, run: nextval, draw: func(g *generator) string { return "of=" + g.pick(sequence) }},
	{
		name: "rename", weight: 4, run: rename,
		draw: func(g *generator) string {
			return "of=" + g.pick(append([]kind{alert, sink, queue, index, constraint, sequence, function, enum, schema, role, dashboard}, relationKinds...)...)
		},
	},
	{
		name: "comment", weight: 1, run: comment,
		draw: func(g *generator) string { return "of=" + g.pick(table, stream, view, sequence, schema, function) },
	},
	{
		name: "grant", weight: 2, run: grant,
		draw: func(g *generator) string { return fmt.Sprintf("of=%s to=%s", g.pick(relationKinds...), g.pick(role)) },
	},
	{name: "silence", weight: 1, run: silence, draw: func(g *generator) string { return "of=" + g.pick(alert) }},
	{
		name: "drop", weight: 3, concurrent: true, essential: true, run: drop,
		draw: func(g *generator) string {
			return "of=" + g.pick(append([]kind{alert, sink, queue, index, sequence, function, enum, domain, schema, role, dashboard, receiver, secret, connection}, relationKinds...)...)
		},
	},
}

// definitions follow the name in the CREATE statement of each kind.
var definitions = map[kind]string{
	sequence:   "",
	function:   "(x BIGINT) RETURNS BIGINT RETURN x + 0",
	enum:       " AS ENUM ('" + constant + "')",
	domain:     " AS BIGINT",
	schema:     "",
	role:       "",
	dashboard:  " (PANEL one AS (SELECT 1))",
	receiver:   " WITH (type = 'webhook', url = 'http://" + clientIP + ":1/')", // a closed port of the simulated network
	secret:     " FROM ENV 'MILLRACE_SIMULATED_SECRET'",
	connection: " WITH (type = '" + connectorType + "')",
}

func create(w *world, _ Step) {
	o := w.fresh()
	w.do("CREATE %s %s%s", keyword(o), o.name, definitions[o.kind])
	w.add(o)
}

func alterObject(w *world, _ Step) {
	o, n := w.arg("of"), w.position.Load()
	switch o.kind {
	case function: // plain views follow, and materialized views keep the previous definition
		w.do("CREATE OR REPLACE FUNCTION %s(x BIGINT) RETURNS BIGINT RETURN x + %d", o.name, n)
		o.parameter = n
	case sequence:
		w.do("ALTER SEQUENCE %s INCREMENT BY %d", o.name, 1+n%3)
	case enum:
		w.do("ALTER TYPE %s ADD VALUE IF NOT EXISTS 'value%d'", o.name, n)
	case role:
		w.do("ALTER ROLE %s CONNECTION LIMIT %d", o.name, n)
		w.do("GRANT pg_monitor TO %s", o.name)
	case dashboard:
		w.do("ALTER DASHBOARD %s SET (title = 'title %d')", o.name, n)
	}
}

// nextval checks that a sequence returns no value twice.
func nextval(w *world, _ Step) {
	o := w.arg("of")
	c := w.open()
	defer c.close()
	defer w.disturb(c)()
	out, err := c.exec(fmt.Sprintf("SELECT nextval('%s') AS n", o.name))
	if w.tolerate(err); err != nil {
		return
	}
	if slices.Contains(o.drawn, out[0]["n"]) {
		w.fail("sequence", "%s returned %s twice", o.handle, out[0]["n"])
	}
	o.drawn = slices.Concat(o.drawn, out.column("n"))
}

// renameMark separates the handle from the step's number in the name of a renamed object.
const renameMark = "at"

// newName returns a name that no object has had.
func (w *world) newName(o *object) string {
	return o.handle + renameMark + strconv.FormatInt(w.position.Load(), 10)
}

func rename(w *world, _ Step) {
	o := w.arg("of")
	w.skipIf(o.how == notNull)
	to := w.newName(o)
	if o.kind == constraint {
		w.do("%s", w.alterStatement(w.find(o.uses[0]), "RENAME CONSTRAINT %s TO %s", o.name, to))
	} else {
		w.do("ALTER %s %s RENAME TO %s", keyword(o), w.qualified(o), to)
	}
	o.name = to
}

func comment(w *world, _ Step) {
	o := w.arg("of")
	w.do("COMMENT ON %s %s IS 'step %d'", keyword(o), w.qualified(o), w.position.Load())
}

func grant(w *world, _ Step) {
	o, to := w.arg("of"), w.arg("to")
	w.do("GRANT SELECT ON %s TO %s", w.qualified(o), to.name)
	if o.kind == table && !o.watched { // a view reads with its owner's privileges, which the model does not track
		w.do("ALTER TABLE %s OWNER TO %s", w.qualified(o), to.name)
	}
	if !slices.Contains(w.query("SHOW GRANTS ON "+w.qualified(o)).column("role"), to.name) {
		w.fail("catalog", "%s has no privilege on %s", to.handle, o.handle)
	}
}

func silence(w *world, _ Step) { w.do("SILENCE %s FOR INTERVAL '1 minute'", w.qualified(w.arg("of"))) }

func drop(w *world, _ Step) {
	o := w.arg("of")
	sql := fmt.Sprintf("DROP %s %s", keyword(o), w.qualified(o))
	dependents := w.dependents(o)
	needed := slices.ContainsFunc(w.objects, func(c *object) bool { return c.needs == o.handle })
	if needed || slices.ContainsFunc(dependents, func(d *object) bool { return len(d.inputs) > 0 && d.kind != changelog }) {
		if !w.rejects(sql, "2BP01") {
			w.fail("catalog", "%s succeeded although other objects depend on it", sql)
		}
	}
	if needed {
		return
	}
	switch o.kind {
	case role:
		w.do("REASSIGN OWNED BY %s TO CURRENT_USER; DROP OWNED BY %[1]s", o.name)
	default:
		sql += " CASCADE"
	}
	w.do("%s", sql)
	for _, d := range dependents {
		if d.kind == changelog { // it reads a stream, which outlives the relation
			w.do("DROP MATERIALIZED VIEW IF EXISTS %s", d.name)
		}
	}
	w.remove(o)
	w.checkCatalog()
}
