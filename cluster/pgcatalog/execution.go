package pgcatalog

import (
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql/syntax"
)

// execution is one run of a statement: the tables that it has read.
type execution struct {
	src            Source
	database, user string
	backend        uint32
	rights         rights
	fillsRoles     bool // pg_roles is being filled, not pg_authid
	tables         map[string]*table
	known          []Relation
	byOID          map[Value]*Relation
	indexes        map[Value]*indexOfRelation
	made           []UserType
	functions      []Function
	numbered       []*sequence
	numberedBy     map[Value]*sequence
	acquired       map[int64]int64 // the number of advisory locks, by call; see limited
}

func newExecution(src Source) *execution {
	x := &execution{src: src, tables: map[string]*table{}}
	x.database, x.user, x.backend = src.Identity()
	x.rights = rightsOf(src, x.user)
	return x
}

// relations returns all streams, tables and views, the same for the whole statement.
func (x *execution) relations() []Relation {
	if x.byOID == nil {
		x.known = x.src.Relations()
		x.byOID = make(map[Value]*Relation, len(x.known))
		for i := range x.known {
			x.byOID[x.known[i].OID()] = &x.known[i]
		}
	}
	return x.known
}

// relation returns that with a number, or nil.
func (x *execution) relation(oid Value) *Relation {
	x.relations()
	return x.byOID[oid]
}

// indexOfRelation is an index and what it is of.
type indexOfRelation struct {
	index
	of *Relation
}

// indexed returns the index with a number, or nil.
func (x *execution) indexed(oid Value) *indexOfRelation {
	if x.indexes == nil {
		x.indexes = map[Value]*indexOfRelation{}
		all := x.relations()
		for i := range all {
			for _, ix := range all[i].indexes() {
				x.indexes[ix.oid] = &indexOfRelation{ix, &all[i]}
			}
		}
	}
	return x.indexes[oid]
}

// table is rows in memory, with an index for each column that a function has looked for. Several statements may use it.
type table struct {
	parts []*madeRows
	rows  [][]Value // of all parts

	mu      sync.Mutex
	columns map[int]map[Value][]int
}

// find returns the rows whose column equals v.
func (t *table) find(col int, v Value) []int {
	t.mu.Lock()
	defer t.mu.Unlock()
	index, ok := t.columns[col]
	if !ok {
		index = make(map[Value][]int, len(t.rows))
		for i, row := range t.rows {
			switch v := row[col].(type) {
			case bool, int64, string:
				index[v] = append(index[v], i)
			}
		}
		if t.columns == nil {
			t.columns = map[int]map[Value][]int{}
		}
		t.columns[col] = index
	}
	return index[v]
}

// named returns a table of the two schemas, as it is now.
func (x *execution) named(name string) *table {
	t := x.tables[name]
	if t == nil {
		t = definitions()[name].whole(x)
		x.tables[name] = t
	}
	return t
}

// whole returns the relation's rows in one table, the one of the statement before if they are the same.
func (d *definition) whole(x *execution) *table {
	parts := d.make(x)
	if t := d.table.Load(); t != nil && slices.Equal(t.parts, parts) {
		return t
	}
	t := &table{parts: parts}
	for _, part := range parts {
		t.rows = append(t.rows, part.rows...)
	}
	d.table.Store(t)
	return t
}

// toReg is a cast to regclass and so on: of a number, or of a name, which must be there.
func (x *execution) toReg(v Value, to uint32) (Value, error) {
	s, ok := v.(string)
	if !ok {
		return v, nil
	}
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		return n, nil
	}
	if oid, ok := x.lookup(to, s); ok {
		return oid, nil
	}
	switch to {
	case oidRegclass:
		if parts := identifiers(s); len(parts) > 1 {
			if _, ok := x.schemaNumber(parts[len(parts)-2]); !ok {
				return nil, fault.SQL(fault.NotFound, "3F000", "schema %q does not exist", parts[len(parts)-2])
			}
		}
		return nil, fault.SQL(fault.Invalid, "42P01", "relation %q does not exist", s) // of NotFound readers think that a view isn't there yet
	case oidRegtype:
		return nil, fault.SQL(fault.NotFound, "42704", "type %q does not exist", s)
	case oidRegproc:
		return nil, fault.SQL(fault.NotFound, "42883", "function %q does not exist", s)
	}
	if to == oidRegnamespace {
		return nil, fault.SQL(fault.NotFound, "3F000", "schema %q does not exist", s)
	}
	return nil, fault.SQL(fault.NotFound, "42704", "role %q does not exist", s)
}

// lookup finds a name's number.
func (x *execution) lookup(reg uint32, name string) (int64, bool) {
	parts := identifiers(name)
	if len(parts) == 0 {
		return 0, false
	}
	last := parts[len(parts)-1]
	find := func(table string, nameCol, oidCol string) (int64, bool) {
		def := definitions()[table]
		t := x.named(table)
		for _, i := range t.find(def.column(nameCol), last) {
			if n, ok := t.rows[i][def.column(oidCol)].(int64); ok {
				return n, true
			}
		}
		return 0, false
	}
	switch reg {
	case oidRegclass:
		return x.relationNamed(parts)
	case oidRegproc:
		if function, args, ok := strings.Cut(name, "("); ok { // of regprocedure
			return x.withArguments(function, strings.TrimSuffix(args, ")"))
		}
		return find("pg_catalog.pg_proc", "proname", "oid")
	case oidRegtype:
		if oid, ok := typeNames[strings.ToLower(name)]; ok {
			return int64(oid), true
		}
		if elem, ok := strings.CutSuffix(strings.ToLower(name), "[]"); ok {
			if oid, ok := typeNames[elem]; ok {
				return int64(arrayOf(oid)), true
			}
		}
		return find("pg_catalog.pg_type", "typname", "oid")
	case oidRegnamespace:
		return find("pg_catalog.pg_namespace", "nspname", "oid")
	case oidRegrole:
		return find("pg_catalog.pg_roles", "rolname", "oid")
	}
	return 0, false
}

// withArguments finds the function of a name that takes arguments of these types.
func (x *execution) withArguments(name, types string) (int64, bool) {
	parts := identifiers(name)
	var args []uint32
	for arg := range strings.SplitSeq(types, ",") {
		if strings.TrimSpace(types) == "" {
			break
		}
		oid, ok := x.lookup(oidRegtype, strings.TrimSpace(arg))
		if !ok {
			return 0, false
		}
		args = append(args, uint32(oid))
	}
	for _, p := range procedures() {
		if p.name == parts[len(parts)-1] && slices.Equal(p.args, args) {
			return p.oid, true
		}
	}
	for _, f := range x.madeFunctions() {
		if f.Name == parts[len(parts)-1] && slices.EqualFunc(f.Is.Args, args, func(a syntax.FunctionArg, oid uint32) bool { return typeOfArgument(&a.ColumnDef) == int64(oid) }) {
			return OID(f.ID), true
		}
	}
	return 0, false
}

// regText is the name of a number.
func (x *execution) regText(reg uint32, oid int64) string {
	find := func(table, nameCol string) string {
		def := definitions()[table]
		t := x.named(table)
		for _, i := range t.find(def.column("oid"), oid) {
			if s, ok := t.rows[i][def.column(nameCol)].(string); ok {
				return quoteIdent(s)
			}
		}
		if oid == 0 {
			return "-"
		}
		return strconv.FormatInt(oid, 10)
	}
	switch reg {
	case oidRegclass:
		if name, ok := x.relationText(oid); ok {
			return name
		}
		return find("pg_catalog.pg_class", "relname")
	case oidRegproc:
		return find("pg_catalog.pg_proc", "proname")
	case oidRegtype:
		if r := x.rowTypeOf(oid); r != nil {
			return quoteIdent(r.Name)
		}
		return x.typeText(oid, -1)
	case oidRegnamespace:
		return find("pg_catalog.pg_namespace", "nspname")
	case oidRegrole:
		return find("pg_catalog.pg_roles", "rolname")
	}
	return strconv.FormatInt(oid, 10)
}

// identifiers splits a name into its parts, without quotes, folded where there were none.
func identifiers(name string) []string {
	var out []string
	for i := 0; i <= len(name); i++ {
		var b strings.Builder
		for i < len(name) && name[i] == ' ' {
			i++
		}
		if i < len(name) && name[i] == '"' {
			for i++; i < len(name); i++ {
				if name[i] == '"' {
					if i+1 < len(name) && name[i+1] == '"' {
						i++
					} else {
						break
					}
				}
				b.WriteByte(name[i])
			}
			for i < len(name) && name[i] != '.' {
				i++
			}
		} else {
			start := i
			for i < len(name) && name[i] != '.' {
				i++
			}
			b.WriteString(strings.ToLower(strings.TrimSpace(name[start:i])))
		}
		out = append(out, b.String())
	}
	return out
}

// quoteIdent quotes a name where it must be.
func quoteIdent(s string) string {
	plain := s != "" && (s[0] == '_' || s[0] >= 'a' && s[0] <= 'z')
	for i := range len(s) {
		c := s[i]
		plain = plain && (c == '_' || c >= 'a' && c <= 'z' || c >= '0' && c <= '9')
	}
	if plain {
		return s
	}
	return `"` + strings.ReplaceAll(s, `"`, `""`) + `"`
}
