package simulation

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
)

// relationOperations create tables and streams, and change what all relations have in common.
var relationOperations = []operation{
	{
		name: "create-table", weight: 3, essential: true, run: createTable,
		draw: func(g *generator) string {
			return fmt.Sprintf("new=%s how=%s narrow=%v", g.fresh(table), oneOf(g, "key", "key", "keyless"), g.chance(30))
		},
	},
	{
		name: "create-table-as", weight: 1, run: createTableAs,
		draw: func(g *generator) string { return fmt.Sprintf("new=%s from=%s", g.fresh(table), g.pick(inputKinds...)) },
	},
	{
		name: "create-stream", weight: 3, essential: true, run: createStream,
		draw: func(g *generator) string {
			return fmt.Sprintf("new=%s how=%s", g.fresh(stream), oneOf(g, "key", "keyless"))
		},
	},
	{
		name: "widen", weight: 4, concurrent: true, run: widen,
		draw: func(g *generator) string { return "of=" + g.pick(table, stream, view, total, opaque) },
	},
	{
		name: "move", weight: 1, run: move,
		draw: func(g *generator) string { return fmt.Sprintf("of=%s to=%s", g.pick(relationKinds...), g.pick(schema)) },
	},
	{
		name: "vacuum", weight: 1, concurrent: true,
		draw: func(g *generator) string { return "of=" + g.pick(table) },
		run:  func(w *world, _ Step) { w.do("VACUUM FULL %s", w.qualified(w.arg("of"))) },
	},
}

// widthOption returns the option that gives most new relations of a cluster with narrow=true one or two partitions.
func (w *world) widthOption(o *object) []string {
	width := []int{1, 1, 2, w.partitions}[crc32.ChecksumIEEE([]byte(o.name))%4]
	if !w.settings.flag("narrow") || width == w.partitions || w.partitions%width != 0 {
		return nil
	}
	return []string{fmt.Sprint("partitions = ", width)}
}

// with returns the clause for some options, if there are any.
func with(options ...string) string {
	if len(options) == 0 {
		return ""
	}
	return " WITH (" + strings.Join(options, ", ") + ")"
}

func createTable(w *world, s Step) {
	o := w.fresh()
	key, v := " PRIMARY KEY", "BIGINT"
	if o.how == "keyless" {
		key = ""
	}
	if o.narrow = s.flag("narrow"); o.narrow {
		v = "INTEGER"
	}
	w.do("CREATE TABLE %s (id BIGINT%s, k BIGINT, v %s)%s", o.name, key, v, with(w.widthOption(o)...))
	w.add(o)
}

func createTableAs(w *world, _ Step) {
	from, o := w.arg("from"), w.fresh()
	// The new ids are far above those of later inserts, whichever ids the query has computed.
	for _, r := range w.current(from) {
		o.rows = append(o.rows, row{r.id + 1_000_000, r.k, r.v})
	}
	w.apply(change{
		sql:      fmt.Sprintf("CREATE TABLE %s WITH (key = 'id') AS SELECT id + 1000000 AS id, k, v::bigint AS v FROM %s", o.name, w.qualified(from)),
		happened: func() bool { return w.exists(o) },
	})
	w.add(o)
	w.check(o)
}

func createStream(w *world, _ Step) {
	o := w.fresh()
	options := w.widthOption(o)
	if o.how == "key" {
		options = append(options, "key = 'k'")
	}
	w.do("CREATE STREAM %s (id BIGINT, k BIGINT, v BIGINT)%s", o.name, with(options...))
	if crc32.ChecksumIEEE([]byte(o.name))%3 == uint32(w.settings.number("seed")%3) { // the others are sealed where the checks have read them
		w.do("ALTER STREAM %s SET (seal_after = 0)", o.name)
	}
	w.add(o)
}

func widen(w *world, _ Step) {
	o := w.arg("of")
	w.apply(change{sql: fmt.Sprintf("ALTER %s %s SET (partitions = %d)", keyword(o), w.qualified(o), w.partitions), refusals: []string{"CANNOT_WIDEN"}})
}

func move(w *world, _ Step) {
	o, to := w.arg("of"), w.arg("to")
	// The stream of a changelog stays in its schema, and the model does not track that stream.
	w.skipIf(o.schema == to.handle || len(w.users(o, changelog)) > 0)
	w.do("ALTER %s %s SET SCHEMA %s", keyword(o), w.qualified(o), to.name)
	o.schema = to.handle
	for _, i := range w.users(o, index) {
		i.schema = to.handle
	}
	// The model lists an object after those with which it is dropped.
	w.objects = slices.Insert(slices.DeleteFunc(w.objects, func(d *object) bool { return d == to }), 0, to)
}

// keyword returns the name of an object's kind in SQL.
func keyword(o *object) string {
	switch o.kind {
	case view, total, recent, opaque, changelog:
		return "MATERIALIZED VIEW"
	case plain:
		return "VIEW"
	case source:
		return "STREAM"
	case enum:
		return "TYPE"
	}
	return strings.ToUpper(string(o.kind))
}
