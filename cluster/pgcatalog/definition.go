package pgcatalog

import (
	_ "embed" // for relations.txt
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// relations.txt has the columns of all relations of the two schemas.
//
//go:embed relations.txt
var relations string

// definition is a relation of the two schemas.
type definition struct {
	name     string         // with the schema
	at       map[string]int // columns by name
	schema   string
	relname  string
	oid      int64
	view     bool
	cols     []Column
	standard []Value // of columns that a row doesn't give
	object   *sql.Object
	content
	ownRows, systemRows atomic.Pointer[madeRows]
	table               atomic.Pointer[table] // of all rows, as functions look things up in them
}

// content is where a relation's rows come from; without any it is empty, as Millrace has nothing of the kind.
type content struct {
	own     func(x *execution, add func(row)) // what tells of streams, tables and views
	system  func(x *execution, add func(row)) // what tells of the two schemas, and is always the same
	session func(x *execution, add func(row)) // what may be another with each statement
}

// madeRows are rows that were made from the relations that there were, and are kept for the next statement: there are thousands.
type madeRows struct {
	database, user string
	relations      *Relation // the first of a Source's, which never change
	rights         rights
	rows           [][]Value

	mu   sync.Mutex
	cols map[int]*record.Column // as statements scan them, once one has
}

// column returns a column of the rows, which nobody may change.
func (m *madeRows) column(d *definition, at int) record.Column {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := m.cols[at]; c != nil {
		return *c
	}
	c := record.NewColumn(recordField(d.cols[at]).Type, len(m.rows))
	for _, row := range m.rows {
		appendValue(&c, row[at])
	}
	if m.cols == nil {
		m.cols = map[int]*record.Column{}
	}
	m.cols[at] = &c
	return c
}

// row is the columns of a row that aren't the standard ones.
type row map[string]Value

func (d *definition) column(name string) int {
	if i, ok := d.at[name]; ok {
		return i
	}
	panic("pgcatalog: " + d.name + " has no column " + name)
}

// make returns the relation's rows, which nobody may change, in up to three parts.
func (d *definition) make(x *execution) []*madeRows {
	var out []*madeRows
	kept := func(in *atomic.Pointer[madeRows], fill func(x *execution, add func(row)), relations *Relation) {
		if fill == nil {
			return
		}
		made := in.Load()
		if made == nil || made.database != x.database || made.user != x.user || made.relations != relations || made.rights != x.rights {
			made = &madeRows{database: x.database, user: x.user, relations: relations, rights: x.rights, rows: d.filled(x, fill)}
			in.Store(made)
		}
		out = append(out, made)
	}
	// The address of the relations identifies the version of the whole catalog. An empty list has none, so its rows are not cached.
	if all := x.relations(); len(all) > 0 {
		kept(&d.ownRows, d.own, &all[0])
	} else if d.own != nil {
		out = append(out, &madeRows{rows: d.filled(x, d.own)})
	}
	kept(&d.systemRows, d.system, nil)
	if d.session != nil {
		out = append(out, &madeRows{rows: d.filled(x, d.session)})
	}
	return out
}

// filled is the rows that fill gives, with the standard values of the columns that it leaves out.
func (d *definition) filled(x *execution, fill func(x *execution, add func(row))) [][]Value {
	var out [][]Value
	fill(x, func(r row) {
		values := slices.Clone(d.standard)
		for name, v := range r {
			values[d.column(name)] = v
		}
		out = append(out, values)
	})
	return out
}

// schemaOIDs are the numbers of the schemas.
var schemaOIDs = map[string]int64{"pg_catalog": 11, "public": 2200, "information_schema": 13000}

// systemOID is the number of the first relation that PostgreSQL gives no fixed one.
const systemOID = 13100

// all is every relation, made when it is first asked for.
var all struct {
	once   sync.Once
	list   []*definition
	byName map[string]*definition
}

func load() {
	all.byName = map[string]*definition{}
	contents := systemContents()
	maps.Copy(contents, informationContents())
	next := int64(systemOID)
	add := func(d *definition) {
		if d.view = d.oid == 0; d.view {
			d.oid = next
			next++
		}
		d.content = contents[d.name]
		delete(contents, d.name)
		d.object = d.describe()
		all.list = append(all.list, d)
		all.byName[d.name] = d
	}
	var name, columns string
	for line := range strings.Lines(relations + "end\n") {
		switch {
		case strings.HasPrefix(line, " "):
			columns += line
		case line[0] != '#' && line[0] != '\n':
			if name != "" {
				add(define(name, columns))
			}
			name, columns = line, ""
		}
	}
	for name, columns := range functionTables {
		d := define(name, columns)
		d.content = contents[name]
		delete(contents, name)
		d.object = d.describe()
		all.byName[name] = d
	}
	for name := range contents {
		panic("pgcatalog: there is no relation " + name)
	}
}

// definitions returns all relations by name, with the schema, and functions that give rows as "name()".
func definitions() map[string]*definition {
	all.once.Do(load)
	return all.byName
}

// inOrder returns all relations, always in the same order.
func inOrder() []*definition {
	all.once.Do(load)
	return all.list
}

// define makes a relation of a line of relations.txt, "schema.name [number]", and the columns below it.
func define(head, columns string) *definition {
	name, number, _ := strings.Cut(strings.TrimSpace(head), " ")
	d := &definition{name: name, at: map[string]int{}}
	d.oid, _ = strconv.ParseInt(number, 10, 64)
	d.schema, d.relname, _ = strings.Cut(name, ".")
	for f := range strings.FieldsSeq(columns) {
		col, typ, _ := strings.Cut(f, ":")
		typ, some := strings.CutSuffix(typ, "!")
		typ, array := strings.CutSuffix(typ, "[]")
		t, ok := typeNames[typ]
		if !ok {
			panic("pgcatalog: no type " + typ)
		}
		if array {
			t = arrayTypes[t]
		}
		d.at[col] = len(d.cols)
		d.cols = append(d.cols, Column{col, t})
		counts := strings.HasPrefix(d.relname, "pg_stat") && (t == pgtype.Int8OID || t == pgtype.Float8OID) // nothing counts, so it is 0
		// Tools advise dropping an index that has 0 scans.
		counts = counts && !(col == "idx_scan" && strings.HasSuffix(d.relname, "_indexes"))
		d.standard = append(d.standard, standardValue(t, !some && !counts))
	}
	return d
}

func standardValue(t uint32, null bool) Value {
	switch {
	case null:
		return nil
	case isInteger(t):
		return int64(0)
	case isFloat(t):
		return float64(0)
	case t == pgtype.BoolOID:
		return false
	case t == oidInt2vector, t == oidOidvector:
		return vector(nil)
	}
	return ""
}
