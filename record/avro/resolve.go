package avro

import (
	"encoding/json/jsontext"
	"slices"
	"strings"
)

// Target describes the column, or the part of one, that a value is decoded for. A nil Target accepts any value in its natural form.
type Target struct {
	Form   Form
	Fields []TargetField // of a row; a record's other fields are skipped
	Elem   *Target       // of an array
}

// TargetField is a column, or a field of a row.
type TargetField struct {
	Name string
	*Target
}

// Form selects among the JSON forms of a value that has several.
type Form uint8

// The forms.
const (
	FormNatural Form = iota
	FormNumber       // a date or time is its number
	FormText         // bytes are text
	FormBytes        // a string, or a logical type of bytes, is bytes
	FormRow          // a record has the members in Fields
)

func (t *Target) form() Form {
	if t == nil {
		return FormNatural
	}
	return t.Form
}

// recordPlan says which member of a JSON object each field of a writer's record becomes.
type recordPlan struct {
	fields   []fieldPlan // in the writer's order
	defaults [][]byte    // complete members, for the reader's fields that the writer lacks
}

type fieldPlan struct {
	member []byte // the quoted name and a colon; nil: the field is skipped
	reader *Type
	target *Target
}

type planKey struct {
	writer, reader *Type
	target         *Target
}

// counterpart returns the part of the reader's type that a value of the writer's type resolves to, or nil.
func counterpart(w, r *Type) *Type {
	if r == nil {
		return nil
	}
	branches := r.Branches
	if r.Kind != Union {
		branches = []*Type{r}
	}
	for _, b := range branches {
		if b.Kind == w.Kind && (b.Name == w.Name || slices.Contains(b.Aliases, w.Name) || slices.Contains(w.Aliases, b.Name)) {
			return b
		}
	}
	for _, b := range branches {
		if w.Kind == Int && b.Kind == Long || w.Kind == String && b.Kind == Bytes || w.Kind == Bytes && b.Kind == String {
			return b
		}
	}
	return nil
}

// match pairs n items with distinct members of wanted, and returns each item's member or -1. names returns an item's names by preference.
// A preferred name wins over a later one of any item, and an exact name wins over one in another case.
func match(n int, names func(i int) []string, wanted []string, anyCase bool) []int {
	exact, folded := make(map[string]int, len(wanted)), map[string]int{}
	for k, name := range slices.Backward(wanted) {
		exact[name] = k
		if anyCase {
			folded[strings.ToLower(name)] = k
		}
	}
	out, taken := slices.Repeat([]int{-1}, n), make([]bool, len(wanted))
	for pass := range 4 {
		for i := range n {
			all := names(i)
			if pass < 2 {
				all = all[:1]
			}
			for _, name := range all {
				k, ok := exact[name]
				if pass%2 == 1 {
					k, ok = folded[strings.ToLower(name)]
				}
				if ok && out[i] < 0 && !taken[k] {
					out[i], taken[k] = k, true
				}
			}
		}
	}
	return out
}

func (f *Field) names() []string { return append([]string{f.Name}, f.Aliases...) }

// MatchFields returns, for each field of the record t, the index of the column with its name or one of its aliases, or -1.
func MatchFields(t *Type, columns []string) []int {
	return match(len(t.Fields), func(i int) []string { return t.Fields[i].names() }, columns, true)
}

// readerFields returns the reader's field for each of the writer's, or nil, and the reader's fields that are left.
// The writer's aliases count too, because the writer's schema may be the newer one.
func readerFields(w, r *Type) (paired, left []*Field) {
	paired = make([]*Field, len(w.Fields))
	if r == nil {
		return paired, nil
	}
	written := make([]string, len(w.Fields))
	renamed := map[string]int{}
	for i, f := range w.Fields {
		written[i] = f.Name
		for _, alias := range f.Aliases {
			renamed[alias] = i
		}
	}
	at := match(len(r.Fields), func(i int) []string { return r.Fields[i].names() }, written, false)
	for k, i := range at {
		if i >= 0 {
			paired[i] = &r.Fields[k]
		}
	}
	for k, i := range at {
		if i >= 0 {
			continue
		}
		if i, ok := renamed[r.Fields[k].Name]; ok && paired[i] == nil {
			paired[i] = &r.Fields[k]
		} else {
			left = append(left, &r.Fields[k])
		}
	}
	return paired, left
}

func (d *Decoder) plan(w, r *Type, t *Target) *recordPlan {
	key := planKey{w, r, t}
	if p := d.plans[key]; p != nil {
		return p
	}
	paired, left := readerFields(w, r)
	left = slices.DeleteFunc(left, func(f *Field) bool { return !f.HasDefault })
	names := make([][]string, 0, len(paired)+len(left))
	for i, f := range paired {
		if names = append(names, w.Fields[i].names()); f != nil {
			names[i] = append(f.names(), names[i]...)
		}
	}
	for _, f := range left {
		names = append(names, f.names())
	}
	members := membersOf(names, t)
	p := &recordPlan{fields: members[:len(paired)]}
	for i, f := range paired {
		if f != nil {
			p.fields[i].reader = f.Type
		}
	}
	for i, f := range left {
		if m := members[len(paired)+i]; m.member != nil {
			if member, ok := appendDefault(m.member, f, m.target); ok {
				p.defaults = append(p.defaults, member)
			}
		}
	}
	if len(d.plans) >= maxPlans {
		clear(d.plans)
	}
	d.plans[key] = p
	return p
}

// maxPlans bounds the plans that a Decoder caches.
const maxPlans = 10_000

// membersOf names the member of each field, given its names by preference.
func membersOf(names [][]string, t *Target) []fieldPlan {
	member := func(name string) []byte {
		quoted, _ := jsontext.AppendQuote(nil, name) // names come from JSON or SQL, and are UTF-8
		return append(quoted, ':')
	}
	out := make([]fieldPlan, len(names))
	if t.form() != FormRow {
		for i := range names {
			out[i].member = member(names[i][0])
		}
		return out
	}
	columns := make([]string, len(t.Fields))
	for k, f := range t.Fields {
		columns[k] = f.Name
	}
	for i, k := range match(len(names), func(i int) []string { return names[i] }, columns, true) {
		if k >= 0 {
			out[i] = fieldPlan{member: member(columns[k]), target: t.Fields[k].Target}
		}
	}
	return out
}

// appendDefault appends a field's default as JSON. It reports false for a default that does not fit the field.
func appendDefault(dst []byte, f *Field, t *Target) ([]byte, bool) {
	e := newEncoder(nil)
	if e.fieldDefault(f, 0) != nil {
		return nil, false
	}
	out, err := NewDecoder(f.Type, nil, t).AppendJSON(dst, e.out)
	return out, err == nil
}
