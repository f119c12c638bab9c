package simulation

import (
	"fmt"
	"slices"
	"strings"
)

// rowOperations write and read rows.
var rowOperations = []operation{
	{
		name: "insert", weight: 20, essential: true, run: insert,
		draw: func(g *generator) string {
			return fmt.Sprintf("into=%s rows=%d how=%s", g.pick(table, stream), 1+g.IntN(g.rows), oneOf(g, "values", "values", "values", "merge", "with", "do", "copy"))
		},
	},
	{
		name: "update", weight: 5, run: func(w *world, s Step) { w.write(update(w, w.arg("of"), s.number("k"))) },
		draw: func(g *generator) string { return fmt.Sprintf("of=%s k=%d", g.pick(table), g.IntN(3)) },
	},
	{
		name: "delete", weight: 3, run: deleteRows,
		draw: func(g *generator) string { return fmt.Sprintf("of=%s k=%d", g.pick(table), g.IntN(3)) },
	},
	{
		name: "transaction", weight: 5, run: transaction,
		draw: func(g *generator) string {
			return fmt.Sprintf("of=%s into=%s rows=%d k=%d how=%s", g.pick(table), g.pick(table, stream), 1+g.IntN(g.rows), g.IntN(3),
				oneOf(g, "commit", "commit", "serializable", "locked", "savepoint", "rollback", "concurrent"))
		},
	},
	{
		name: "truncate", weight: 2, run: truncate,
		draw: func(g *generator) string { return "of=" + g.pick(table, stream) },
	},
	{
		name: "select", weight: 6, essential: true, calm: true, run: selectRows,
		draw: func(g *generator) string {
			return fmt.Sprintf("of=%s k=%d how=%s", g.pick(relationKinds...), g.IntN(3), oneOf(g, "all", "all", "lookup", "cursor", "prepared", "explain"))
		},
	},
}

func insertStatement(name string, rows []row) string {
	return fmt.Sprintf("INSERT INTO %s (id, k, v) VALUES %s", name, valuesList(rows))
}

func mergeStatement(name string, rows []row) string {
	return fmt.Sprintf("MERGE INTO %s t USING (VALUES %s) s (id, k, v) ON t.id = s.id WHEN NOT MATCHED THEN INSERT (id, k, v) VALUES (s.id, s.k, s.v)", name, valuesList(rows))
}

// effect is a statement with the rows that it leaves in tables and streams.
type effect struct {
	sql  string
	rows map[*object][]row
}

// write applies an atomic statement.
func (w *world) write(e effect) {
	w.apply(change{sql: e.sql, happened: func() bool { return w.resolveAtomic(e.rows) }})
	for o, rows := range e.rows {
		o.rows = rows
	}
}

// resolveAtomic reports whether all relations have their new rows. It fails the run unless they all have the new rows or all have the old.
func (w *world) resolveAtomic(changed map[*object][]row) bool {
	var notOld, notNew string
	for o, rows := range changed {
		got := w.read(o)
		if o.truncated > 0 {
			rows = after(rows, o.truncated)
		}
		if text := compare(got, w.current(o), w.current(o)); text != "" {
			notOld += o.handle + ": " + text
		}
		if text := compare(got, rows, rows); text != "" {
			notNew += o.handle + ": " + text
		}
	}
	if notOld != "" && notNew != "" {
		w.fail("atomicity", "compared with the old rows, %s; compared with the new rows, %s", notOld, notNew)
	}
	return notNew == ""
}

// resolveRows adds those of some rows to the model that an interrupted write has stored.
func (w *world) resolveRows(o *object, unknown []row) {
	w.settle()
	got := w.read(o)
	o.rows = slices.Concat(o.rows, minus(unknown, minus(unknown, got)))
	w.checkRows(o, got)
}

func insert(w *world, s Step) { insertInto(w, w.arg("into"), s) }

func insertInto(w *world, o *object, s Step) {
	name, rows := w.qualified(o), w.newRows(o, s.number("rows"))
	sql := insertStatement(name, rows)
	if o.kind == stream || s.text("how") == "copy" {
		appendRows(w, o, rows, s.text("how") == "copy")
		return
	}
	switch s.text("how") {
	case "merge":
		sql = mergeStatement(name, rows)
	case "with":
		sql = fmt.Sprintf("WITH added AS (%s RETURNING id) SELECT count(*) FROM added", sql)
	case "do":
		sql = fmt.Sprintf("DO $$ BEGIN %s; END $$", sql)
	}
	w.write(effect{sql, map[*object][]row{o: slices.Concat(o.rows, rows)}})
}

// appendRows writes rows with COPY, or with an INSERT into a stream.
func appendRows(w *world, o *object, rows []row, withCopy bool) {
	c := w.open()
	finish := w.disturb(c)
	var err error
	if withCopy {
		var lines []byte
		for _, r := range rows {
			lines = fmt.Appendf(lines, "%d\t%d\t%d\n", r.id, r.k, r.v)
		}
		err = c.copyFrom(fmt.Sprintf("COPY %s (id, k, v) FROM STDIN", w.qualified(o)), lines)
	} else {
		_, err = c.exec(insertStatement(w.qualified(o), rows))
	}
	seen := err == nil && c.noteTick() == nil
	finish()
	c.close()
	w.tolerate(err)
	all := slices.Concat(o.rows, rows)
	if !seen {
		w.settle()
	}
	if err == nil || w.resolveAtomic(map[*object][]row{o: all}) {
		o.rows = all
	}
}

// update changes the rows with one k. Values rise and fall, so that alerts fire and resolve.
func update(w *world, o *object, k int) effect {
	rows := slices.Clone(o.rows)
	for i, r := range rows {
		if r.k == int64(k) {
			rows[i].v = (r.v + 37) % 100
		}
	}
	return effect{fmt.Sprintf("UPDATE %s SET v = (v + 37) %% 100 WHERE k = %d", w.qualified(o), k), map[*object][]row{o: rows}}
}

func deleteRows(w *world, s Step) {
	o, k := w.arg("of"), int64(s.number("k"))
	kept := where(o.rows, func(r row) bool { return r.k != k })
	w.write(effect{fmt.Sprintf("DELETE FROM %s WHERE k = %d", w.qualified(o), k), map[*object][]row{o: kept}})
}

// transaction updates a table and inserts into a relation, which may be the same. With how=concurrent, many sessions update the table instead.
func transaction(w *world, s Step) {
	o, into := w.arg("of"), w.arg("into")
	if s.text("how") == "concurrent" {
		incrementConcurrently(w, o, s)
		return
	}
	e, rows := update(w, o, s.number("k")), w.newRows(into, s.number("rows"))
	if into != o {
		e.rows[into] = into.rows
	}
	e.rows[into] = slices.Concat(e.rows[into], rows)
	begin, end := "BEGIN", "COMMIT"
	switch s.text("how") {
	case "serializable":
		begin = "BEGIN ISOLATION LEVEL SERIALIZABLE"
	case "locked":
		begin = "BEGIN; SET LOCAL lock_timeout = 0; SET CONSTRAINTS ALL DEFERRED; LOCK TABLE " + w.qualified(o)
	case "savepoint":
		end = fmt.Sprintf("SAVEPOINT s; DELETE FROM %s; ROLLBACK TO s; NOTIFY changed; COMMIT", w.qualified(o))
	case "rollback":
		end, e.rows = "ROLLBACK", map[*object][]row{o: o.rows, into: into.rows}
	}
	e.sql = strings.Join([]string{begin, e.sql, insertStatement(w.qualified(into), rows), end}, "; ")
	w.write(e)
}

func truncate(w *world, _ Step) {
	o := w.arg("of")
	if o.kind == table {
		w.write(effect{"TRUNCATE " + w.qualified(o), map[*object][]row{o: nil}})
		return
	}
	// TRUNCATE does not wait for sinks. One that has written everything must continue, and one that has not must fail.
	for _, k := range w.users(o, sink) {
		if !k.paused {
			w.checkSink(k)
		} else if w.sinkComplaint(k) != "" {
			k.doomed = true
		}
	}
	for _, q := range w.users(o, queue) { // TRUNCATE would discard its jobs
		w.checkQueue(q)
	}
	w.do("TRUNCATE %s", w.qualified(o))
	o.truncated = w.lastID.Load()
}

func selectRows(w *world, s Step) {
	o := w.arg("of")
	sql := w.selectStatement(o)
	switch s.text("how") {
	case "lookup": // may use an index
		k := s.number("k")
		w.checkRows(o, append(w.query(fmt.Sprintf("%s WHERE k = %d", sql, k)).rows(), w.query(fmt.Sprintf("%s WHERE k <> %d", sql, k)).rows()...))
		return
	case "cursor":
		sql = fmt.Sprintf("BEGIN; DECLARE c CURSOR FOR %s; FETCH ALL FROM c; CLOSE c; COMMIT", sql)
	case "prepared":
		sql = fmt.Sprintf("PREPARE p AS %s; EXECUTE p; DEALLOCATE p", sql)
	case "explain":
		w.query(fmt.Sprintf("EXPLAIN %s; DESCRIBE %s; SHOW CREATE %[2]s", sql, w.qualified(o)))
	}
	rows := w.query(sql).rows()
	if w.checkRows(o, rows); s.text("how") == "all" && o.kind != alert {
		w.checkRows(o, w.readAgainByID(o, rows))
	}
}

// readAgainByID replaces some rows by the results of lookups. Those that follow the first can use its cached plan and its tick.
func (w *world) readAgainByID(o *object, rows []row) []row {
	for _, r := range slices.Clone(rows[:min(len(rows), 4)]) {
		rows = slices.DeleteFunc(rows, func(other row) bool { return other.id == r.id })
		rows = append(rows, w.query(fmt.Sprintf("%s WHERE id = %d", w.selectStatement(o), r.id)).rows()...)
	}
	return rows
}
