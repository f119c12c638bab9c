package pgcatalog

import (
	"math"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// A table's first column that INSERT numbers takes the table's own numbers, and has no object beside it here. PostgreSQL has a sequence for it, which
// migrations and drivers look for; so the catalog shows one, among those that are there.

// sequence is one as the catalog has it, and what a column's numbers come from.
type sequence struct {
	Sequence
	oid    int64
	of     *Relation // of whose column; nil: none
	column int
	kind   string // of a numbered column, as Numbered.Kind
}

// owned is the sequence that stands for a table's own numbers; nil: none takes them.
func (r *Relation) owned() *sequence {
	for i, n := range r.Numbered {
		if n.Kind == "" || n.Sequence != "" || r.Columns[i].Name == syntax.RowColumn {
			continue
		}
		q := &sequence{oid: sequenceOIDs + int64(r.ID%oidRange), of: r, column: i, kind: n.Kind, Sequence: Sequence{
			ID: r.ID, Name: objectName(r.Name, r.Columns[i].Name, "seq"), Type: "bigint", Start: n.Start, Increment: 1, Min: 1, Max: math.MaxInt64, Last: n.Last, Taken: n.Last >= n.Start,
		}}
		switch r.Columns[i].Declared.Kind {
		case record.DeclaredInteger:
			q.Type, q.Max = "integer", math.MaxInt32
		case record.DeclaredSmallint:
			q.Type, q.Max = "smallint", math.MaxInt16
		}
		return q
	}
	return nil
}

// OwnSequence is the name of the sequence that stands for a table's own numbers; empty: it has none.
func (r *Relation) OwnSequence() string {
	if q := r.owned(); q != nil {
		return q.Name
	}
	return ""
}

// sequences returns all of them.
func (x *execution) sequences() []*sequence {
	if x.numbered != nil {
		return x.numbered
	}
	x.numbered = []*sequence{}
	all := x.relations()
	byID := map[uint64]*Relation{}
	for i := range all {
		byID[all[i].ID] = &all[i]
		if q := all[i].owned(); q != nil {
			x.numbered = append(x.numbered, q)
		}
	}
	if s, ok := x.src.(Sequences); ok {
		for _, made := range s.Sequences() {
			q := &sequence{Sequence: made, oid: OID(made.ID)}
			if r := byID[made.Table]; r != nil {
				if q.column = r.Columns.Index(made.Column); q.column >= 0 {
					if q.of = r; r.Numbered != nil {
						q.kind = r.Numbered[q.column].Kind
					}
				}
			}
			x.numbered = append(x.numbered, q)
		}
	}
	return x.numbered
}

// isIdentity tells a column that was declared AS IDENTITY from one that is a SERIAL, which PostgreSQL gives a default instead.
func (r *Relation) isIdentity(i int) bool {
	return r.Numbered != nil && r.Numbered[i].Kind != "" && r.Numbered[i].Kind != Serial
}

// isGenerated tells whether a column is computed from the others.
func (r *Relation) isGenerated(i int) bool { return r.Generated != nil && r.Generated[i] != "" }

// defaultOf is a column's DEFAULT as the catalog has it; empty: none.
func (r *Relation) defaultOf(i int) string {
	if r.Numbered != nil && r.Numbered[i].Kind == Serial {
		name := r.Numbered[i].Sequence
		if name == "" {
			name = r.owned().Name
		}
		name = quoteIdent(name)
		if r.Schema != nil {
			name = quoteIdent(r.Schema.Name) + "." + name
		}
		return "nextval('" + strings.ReplaceAll(name, "'", "''") + "'::regclass)"
	}
	if r.isGenerated(i) { // as pg_attrdef has it
		return r.Generated[i]
	}
	if r.Defaults == nil {
		return ""
	}
	if e, text := r.Columns[i].Declared.Enum, r.Defaults[i]; e != nil && strings.HasPrefix(text, "'") && strings.Count(text, "'") == 2 && !r.Columns[i].Type.IsArray() {
		return text + "::" + r.Columns[i].Declared.TypeText()
	}
	return r.Defaults[i]
}

// objectName is the name that PostgreSQL gives to what belongs to a table's column.
func objectName(table, column, kind string) string { return syntax.OwnedName(table, column, kind) }

// relation is the sequence as something that is in a schema and has an owner: a table's own numbers are the table's.
func (q *sequence) relation() *Relation {
	if q.of != nil && q.ID == q.of.ID {
		return q.of
	}
	return &Relation{ID: q.ID, Name: q.Name, Schema: q.Schema}
}

// typ is the type of the numbers.
func (q *sequence) typ() uint32 {
	switch q.Type {
	case "integer":
		return pgtype.Int4OID
	case "smallint":
		return pgtype.Int2OID
	}
	return pgtype.Int8OID
}

func fillSequences(x *execution, add func(row)) {
	for _, q := range x.sequences() {
		add(row{
			"seqrelid": q.oid, "seqtypid": int64(q.typ()), "seqstart": q.Start, "seqincrement": q.Increment, "seqmax": q.Max, "seqmin": q.Min, "seqcache": int64(1),
			"seqcycle": q.Cycle,
		})
	}
}

// showsLastValue reports whether a sequence has been used, and the role has SELECT or USAGE on it. USAGE is stored as INSERT.
func (x *execution) showsLastValue(q *sequence) bool {
	r := x.rights
	has, _ := r.policy.Privileges(r.who.Role, q.relation().object())
	return q.Taken && (r.policy.IsSuperuser(r.who) || has&(access.Select|access.Insert) != 0)
}

func fillSequenceList(x *execution, add func(row)) {
	for _, q := range x.sequences() {
		r := row{
			"schemaname": q.relation().schema(), "sequencename": q.Name, "sequenceowner": x.rights.ownerName(q.relation()), "data_type": int64(q.typ()), "start_value": q.Start, "min_value": q.Min,
			"max_value": q.Max, "increment_by": q.Increment, "cycle": q.Cycle, "cache_size": int64(1),
		}
		if x.showsLastValue(q) {
			r["last_value"] = q.Last
		}
		add(r)
	}
}

func fillInformationSequences(x *execution, add func(row)) {
	for _, q := range x.sequences() {
		if q.kind != "" && q.kind != Serial {
			continue // as in PostgreSQL: it is part of its column
		}
		r := row{
			"sequence_catalog": x.database, "sequence_schema": q.relation().schema(), "sequence_name": q.Name, "data_type": formatType(int64(q.typ()), -1),
			"start_value": text(q.Start), "minimum_value": text(q.Min), "maximum_value": text(q.Max), "increment": text(q.Increment), "cycle_option": yesNo(q.Cycle),
		}
		sizesOf(r, q.typ(), -1)
		add(r)
	}
}

// class is the row of pg_class.
func (q *sequence) class(x *execution) row {
	return row{
		"oid": q.oid, "relname": q.Name, "relnamespace": q.relation().namespace(), "relowner": x.rights.ownerOf(q.relation()), "reltuples": float64(1),
		"relpages": int64(1), "relpersistence": "p", "relkind": "S", "relnatts": int64(3), "relispopulated": true, "relreplident": "n",
	}
}

// fillDependencies says which column a sequence belongs to, and which has a default.
func fillDependencies(x *execution, add func(row)) {
	class, defaults := definitions()["pg_catalog.pg_class"].oid, definitions()["pg_catalog.pg_attrdef"].oid
	depends := func(kind string, of, oid int64, r *Relation, column int) {
		add(row{"classid": of, "objid": oid, "refclassid": class, "refobjid": r.OID(), "refobjsubid": int64(column + 1), "deptype": kind})
	}
	for _, q := range x.sequences() {
		switch {
		case q.of == nil:
		case q.kind == "" || q.kind == Serial:
			depends("a", class, q.oid, q.of, q.column)
		default:
			depends("i", class, q.oid, q.of, q.column)
		}
	}
	for _, r := range x.relations() {
		if r.View {
			x.viewDependencies(&r, add)
		}
		for i := range r.Columns {
			if r.defaultOf(i) != "" {
				depends("a", defaults, r.defaultOID(i), &r, i)
			}
		}
		for _, ix := range r.indexes() {
			if !ix.primary {
				for _, c := range ix.columns {
					depends("a", class, ix.oid, &r, c)
				}
			}
		}
	}
}

// serialSequence is pg_get_serial_sequence(table, column).
func serialSequence(x *execution, a []Value) (Value, error) {
	oid, err := x.toReg(a[0], oidRegclass)
	if err != nil {
		return nil, err
	}
	r := x.relation(oid)
	if r == nil {
		return nil, nil
	}
	column := r.Columns.Index(text(a[1]))
	if column < 0 {
		return nil, noColumn(text(a[1]), r.Name)
	}
	for _, q := range x.sequences() {
		if q.of == r && q.column == column {
			return quoteIdent(q.relation().schema()) + "." + quoteIdent(q.Name), nil
		}
	}
	return nil, nil
}

// addNumbered adds the function that finds a column's sequence.
func addNumbered(f map[string]function) {
	f["pg_sequence_last_value"] = function{result: pgtype.Int8OID, args: []uint32{oidRegclass}, least: 1, most: 1, call: func(x *execution, a []Value) (Value, error) {
		for _, q := range x.sequences() {
			if q.oid == a[0] && x.showsLastValue(q) {
				return q.Last, nil
			}
		}
		return nil, nil
	}}
	f["pg_get_serial_sequence"] = function{result: textOID, least: 2, most: 2, call: serialSequence}
}
