package simulation

import (
	"fmt"
	"slices"
	"strings"
)

// protobufOperations change the message of a protobuf stream that a view reads, after its input has been truncated.
var protobufOperations = []operation{
	{name: "evolve", weight: 2, run: evolve, draw: func(g *generator) string { return "how=" + oneOf(g, "field", "nested", "rename") }},
}

// protobufModel is the part of the model for the stream evolved_input. Its value v is a field of the nested message detail.
type protobufModel struct {
	rows    []row
	key     string // the name of the field k; empty before the stream exists
	fields  int    // that the message has gained
	details int    // that detail has gained
}

// proto returns the option with the current version of the message.
func (m *protobufModel) proto() string {
	return fmt.Sprintf(`proto = 'syntax = "proto3"; message Input { int64 id = 1; int64 %s = 2; Detail detail = 3; %s } message Detail { int64 v = 1; %s }'`,
		m.key, numbered(m.fields, "int64 f%[1]d = 1%[1]d;"), numbered(m.details, "int64 d%[1]d = 1%[1]d;"))
}

// numbered formats each number from 1 to count.
func numbered(count int, format string) string {
	var text strings.Builder
	for i := range count {
		fmt.Fprintf(&text, format, i+1)
	}
	return text.String()
}

func evolve(w *world, s Step) {
	m := &w.protobuf
	w.undisturbed(func() {
		if m.key == "" {
			m.key = "k"
			w.do("CREATE STREAM evolved_input WITH (%s)", m.proto())
			w.do("CREATE MATERIALIZED VIEW evolved_sums AS SELECT k AS id, k, sum((detail).v)::bigint AS v FROM evolved_input GROUP BY k")
		}
		w.do("TRUNCATE evolved_input")
	})
	switch s.text("how") {
	case "field":
		m.fields++
		w.do("ALTER STREAM evolved_input SET (%s)", m.proto())
		w.do("ALTER STREAM evolved_input ADD COLUMN IF NOT EXISTS f%d BIGINT DEFAULT 0", m.fields)
	case "nested":
		m.details++
		w.do("ALTER STREAM evolved_input SET (%s)", m.proto())
		w.do("ALTER STREAM evolved_input ALTER detail TYPE STRUCT<v BIGINT%s>", numbered(m.details, ", d%d BIGINT"))
	case "rename":
		m.key += "k"
		w.do("ALTER STREAM evolved_input SET (%s)", m.proto())
	}
	var added []row
	for range 3 {
		id := int64(len(m.rows)) + 1
		r := row{id, id % 5, id % 3}
		w.apply(change{
			sql:      fmt.Sprintf("INSERT INTO evolved_input VALUES (%d, %d, ROW(%d%s)%s)", r.id, r.k, r.v, numbered(m.details, ", %d"), numbered(m.fields, ", %d")),
			happened: func() bool { return len(w.query(fmt.Sprint("SELECT id FROM evolved_input WHERE id = ", id))) > 0 },
		})
		m.rows, added = slices.Concat(m.rows, []row{r}), append(added, r)
	}
	query := fmt.Sprintf("SELECT id, %s AS k, (detail).v FROM evolved_input WHERE true%s%s", m.key, numbered(m.details, " AND (detail).d%[1]d = %[1]d"), numbered(m.fields, " AND f%[1]d = %[1]d"))
	if text := compare(w.query(query).rows(), added, added); text != "" {
		w.fail("rows", "evolved_input: %s", text)
	}
	w.checkProtobuf()
}

func (w *world) checkProtobuf() {
	if w.protobuf.key == "" {
		return
	}
	want := sumByK([][]row{w.protobuf.rows}, &plan{})
	if text := compare(w.query("SELECT id, k, v FROM evolved_sums").rows(), want, want); text != "" {
		w.fail("rows", "evolved_sums: %s", text)
	}
}
