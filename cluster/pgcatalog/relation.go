package pgcatalog

import (
	"cmp"
	"strings"
	"unicode"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// Objects are numbered from ranges, so that a table, its primary key, that key's constraint and so on, which are one object here, have numbers
// of their own.
const (
	oidRange      = 1 << 29 // from 0 on: relations and indexes
	rowArrayOIDs  = 1 * oidRange
	keyOIDs       = 2 * oidRange
	constraintOID = 3 * oidRange
	checkOIDs     = 4 * oidRange
	rowTypeOIDs   = 5 * oidRange
	sequenceOIDs  = 6 * oidRange
	defaultOIDs   = 7 * oidRange
)

// btreeOID is the access method of all indexes: an index here finds rows by equality and ranges of leading columns.
const btreeOID = 403

// index is an index of a relation as pg_index has it.
type index struct {
	oid     int64
	name    string
	columns []int
	order   []uint32 // as Index has it
	primary bool
	unique  bool
	nulls   bool // are equal to each other
	where   string
}

func (r *Relation) keyName() string { return cmp.Or(r.KeyName, syntax.KeyName(r.Name)) }

// hasKey tells whether r was made with a primary key: a view's rows are unique in its key, but nobody declared it.
func (r *Relation) hasKey() bool { return !r.View && len(r.Key) > 0 && !r.hides(r.Key[0]) }

// hides tells whether column i is the one that numbers the rows of a table without a primary key. Its place stays empty, as that of a
// column that was dropped does in PostgreSQL.
func (r *Relation) hides(i int) bool { return !r.View && syntax.IsHidden(r.Columns[i].Name) }

// indexes returns the primary key's and the others.
func (r *Relation) indexes() []index {
	var out []index
	if r.hasKey() {
		out = append(out, index{oid: keyOIDs + int64(r.ID%oidRange), name: r.keyName(), columns: r.Key, primary: true})
	}
	for _, ix := range r.Indexes {
		out = append(out, index{oid: OID(ix.ID), name: ix.Name, columns: ix.Columns, order: ix.Order, unique: ix.Unique, nulls: ix.NullsEqual, primary: ix.Primary, where: ix.Where})
	}
	return out
}

// names are the columns of an index, quoted where they must be.
func (r *Relation) names(columns []int) []string {
	out := make([]string, len(columns))
	for i, c := range columns {
		if out[i] = quoteIdent(r.Columns[c].Name); r.computes(c) {
			if out[i] = r.Generated[c]; !isCall(out[i]) {
				out[i] = "(" + out[i] + ")"
			}
		}
	}
	return out
}

// isCall tells whether an expression is a function's call, which stands without parentheses in an index's definition.
func isCall(text string) bool {
	open := strings.IndexByte(text, '(')
	if open <= 0 || strings.ContainsFunc(text[:open], func(r rune) bool { return r != '_' && !unicode.IsLetter(r) && !unicode.IsDigit(r) }) {
		return false
	}
	depth := 0
	for i, b := range []byte(text) {
		switch b {
		case '(':
			depth++
		case ')':
			if depth--; depth == 0 {
				return i == len(text)-1
			}
		}
	}
	return false
}

// computes tells whether a column was made for an index over an expression.
func (r *Relation) computes(i int) bool {
	return record.IsComputed(r.Columns[i].Name) && r.isGenerated(i)
}

func (r *Relation) indexDefinition(ix index) string {
	kind := "CREATE INDEX "
	if ix.primary || ix.unique {
		kind = "CREATE UNIQUE INDEX "
	}
	columns := r.names(ix.columns)
	for i := range columns {
		columns[i] += syntax.IndexOrderText(ix.order, i)
	}
	text := kind + quoteIdent(ix.name) + " ON " + r.qualified() + " USING btree (" + strings.Join(columns, ", ") + ")"
	if ix.nulls {
		text += " NULLS NOT DISTINCT"
	}
	if ix.where != "" {
		text += " WHERE (" + ix.where + ")"
	}
	return text
}

func (r *Relation) keyDefinition() string {
	return "PRIMARY KEY (" + strings.Join(r.names(r.Key), ", ") + ")"
}

// numbers is columns counted from 1.
func numbers(columns []int) []Value {
	out := make([]Value, len(columns))
	for i, c := range columns {
		out[i] = int64(c + 1)
	}
	return out
}

// operatorClasses are the B-tree operator classes of types, as PostgreSQL numbers them.
var operatorClasses = map[uint32]int64{
	pgtype.BoolOID: 10003, pgtype.ByteaOID: 10006, pgtype.DateOID: 3122, pgtype.Float8OID: 3123, pgtype.Int8OID: 3124, pgtype.IntervalOID: 10022,
	pgtype.JSONBOID: 10088, pgtype.NumericOID: 3125, pgtype.TextOID: 3126, pgtype.TimeOID: 10038, pgtype.TimestampOID: 3128, pgtype.TimestamptzOID: 3127,
	pgtype.UUIDOID: 10065, pgtype.InetOID: 10015, pgtype.CIDROID: 10009, pgtype.MacaddrOID: 10024,
}

// arrayClass is that of all arrays.
const arrayClass = 10000

// eachClass calls visit for every operator class; each is a family of its own.
func eachClass(visit func(oid int64, name string, of uint32)) {
	for _, t := range types {
		if oid, ok := operatorClasses[t.oid]; ok {
			visit(oid, t.name+"_ops", t.oid)
		}
	}
	visit(arrayClass, "array_ops", oidAnyArray)
}

func fillOperatorClasses(_ *execution, add func(row)) {
	eachClass(func(oid int64, name string, of uint32) {
		add(row{
			"oid": oid, "opcmethod": int64(btreeOID), "opcname": name, "opcnamespace": schemaOIDs["pg_catalog"], "opcowner": int64(ownerOID),
			"opcfamily": oid, "opcintype": int64(of), "opcdefault": true,
		})
	})
}

func fillOperatorFamilies(_ *execution, add func(row)) {
	eachClass(func(oid int64, name string, _ uint32) {
		add(row{"oid": oid, "opfmethod": int64(btreeOID), "opfname": name, "opfnamespace": schemaOIDs["pg_catalog"], "opfowner": int64(ownerOID)})
	})
}

// option is pg_index.indoption of a column.
func (ix *index) option(column int) int64 {
	if column < len(ix.order) {
		return int64(ix.order[column])
	}
	return 0
}

func fillIndexes(x *execution, add func(row)) {
	for _, r := range x.relations() {
		for _, ix := range r.indexes() {
			var classes, collations, options vector
			for i, c := range ix.columns {
				oid := oidOf(r.Columns[c].Type)
				class, ok := operatorClasses[oid]
				if !ok {
					class = arrayClass
				}
				collation := int64(0)
				if categoryOf(oid) == "S" {
					collation = defaultCollation
				}
				classes, collations, options = append(classes, class), append(collations, collation), append(options, ix.option(i))
			}
			var where, exprs any
			if ix.where != "" {
				where = ix.where
			}
			keys := numbers(ix.columns)
			var computed []string
			for i, c := range ix.columns {
				if r.computes(c) {
					keys[i], computed = int64(0), append(computed, r.names(ix.columns)[i])
				}
			}
			if computed != nil {
				exprs = strings.Join(computed, ", ")
			}
			add(row{
				"indpred":    where,
				"indexprs":   exprs,
				"indexrelid": ix.oid, "indrelid": r.OID(), "indnatts": int64(len(ix.columns)), "indnkeyatts": int64(len(ix.columns)),
				"indisunique": ix.primary || ix.unique, "indnullsnotdistinct": ix.nulls, "indisprimary": ix.primary, "indimmediate": true, "indisvalid": true, "indisready": true, "indislive": true,
				"indkey": vector(keys), "indcollation": collations, "indclass": classes, "indoption": options,
			})
		}
	}
}

func fillIndexList(x *execution, add func(row)) {
	for _, r := range x.relations() {
		for _, ix := range r.indexes() {
			add(row{"schemaname": r.schema(), "tablename": r.Name, "indexname": ix.name, "indexdef": r.indexDefinition(ix)})
		}
	}
}

func fillConstraints(x *execution, add func(row)) {
	fillDomainChecks(x, add)
	for _, r := range x.relations() {
		for i, check := range r.Checks {
			add(row{
				"oid": checkOID(&r, i), "conname": check.Name, "connamespace": r.namespace(), "contype": "c",
				"convalidated": !check.Unchecked, "conrelid": r.OID(), "conislocal": true, "conkey": numbers(check.Columns),
				"confupdtype": " ", "confdeltype": " ", "confmatchtype": " ", "conbin": check.Condition,
			})
		}
		fillKeyConstraints(x, &r, add)
		if !r.hasKey() {
			continue
		}
		add(row{
			"oid": constraintOID + int64(r.ID%oidRange), "conname": r.keyName(), "connamespace": r.namespace(), "contype": "p",
			"convalidated": true, "conrelid": r.OID(), "conindid": r.indexes()[0].oid, "conislocal": true, "connoinherit": true,
			"conkey": numbers(r.Key), "confupdtype": " ", "confdeltype": " ", "confmatchtype": " ",
		})
	}
}

// checkOID numbers a table's CHECK constraints, in a range of their own, as long as there are few of them.
func checkOID(r *Relation, i int) int64 {
	return checkOIDs + int64(r.ID%(oidRange/64))*64 + int64(i%64)
}

// defaultOID is the number of a column's DEFAULT.
func (r *Relation) defaultOID(column int) int64 {
	return defaultOIDs + int64(r.ID%(oidRange/2048))*2048 + int64(column%2048)
}

func fillDefaults(x *execution, add func(row)) {
	for _, r := range x.relations() {
		for i := range r.Columns {
			if text := r.defaultOf(i); text != "" {
				add(row{"oid": r.defaultOID(i), "adrelid": r.OID(), "adnum": int64(i + 1), "adbin": text})
			}
		}
	}
}

// indexProperties are those that pg_index_column_has_property asks for, but for the column's order.
var indexProperties = map[string]bool{
	"orderable": true, "distance_orderable": false, "returnable": true, "search_array": true,
	"search_nulls": true,
}

// addDefinitions adds the functions that write definitions out.
func addDefinitions(f map[string]function) {
	f["pg_get_indexdef"] = function{result: textOID, args: []uint32{oidRegclass, int4OID, boolOID}, least: 1, most: 3, call: func(x *execution, a []Value) (Value, error) {
		ix := x.indexed(a[0])
		switch {
		case ix == nil:
			return nil, nil
		case len(a) == 1 || a[1] == int64(0):
			return ix.of.indexDefinition(ix.index), nil
		}
		n, _ := a[1].(int64)
		if n < 1 || n > int64(len(ix.columns)) {
			return "", nil
		}
		return ix.of.names(ix.columns)[n-1], nil
	}}
	f["pg_index_column_has_property"] = function{result: boolOID, args: []uint32{oidRegclass, int4OID, textOID}, least: 3, most: 3, call: func(x *execution, a []Value) (Value, error) {
		ix := x.indexed(a[0])
		if n, _ := a[1].(int64); ix == nil || n < 1 || n > int64(len(ix.columns)) {
			return nil, nil
		}
		n, _ := a[1].(int64)
		option := ix.option(int(n) - 1)
		switch what := strings.ToLower(text(a[2])); what {
		case "asc":
			return option&syntax.IndexDescending == 0, nil
		case "desc":
			return option&syntax.IndexDescending != 0, nil
		case "nulls_first":
			return option&syntax.IndexNullsFirst != 0, nil
		case "nulls_last":
			return option&syntax.IndexNullsFirst == 0, nil
		default:
			has, known := indexProperties[what]
			if !known {
				return nil, nil
			}
			return has, nil
		}
	}}
	f["pg_get_constraintdef"] = function{result: textOID, args: []uint32{pgtype.OIDOID, boolOID}, least: 1, most: 2, call: func(x *execution, a []Value) (Value, error) {
		def, t := definitions()["pg_catalog.pg_constraint"], x.named("pg_catalog.pg_constraint")
		found := t.find(def.column("oid"), a[0])
		switch {
		case len(found) == 0:
			return nil, nil
		case t.rows[found[0]][def.column("contype")] == "p" && x.relation(t.rows[found[0]][def.column("conrelid")]).hasKey():
			return x.relation(t.rows[found[0]][def.column("conrelid")]).keyDefinition(), nil
		case t.rows[found[0]][def.column("contype")] != "c":
			return x.keyConstraintDefinition(x.relation(t.rows[found[0]][def.column("conrelid")]), a[0]), nil
		}
		return "CHECK ((" + text(t.rows[found[0]][def.column("conbin")]) + "))", nil
	}}
	// No table is a partition of another.
	f["pg_partition_ancestors"] = function{result: oidRegclass, args: []uint32{oidRegclass}, least: 1, most: 1, call: func(_ *execution, a []Value) (Value, error) {
		return a[0], nil
	}}
	// An expression's stored form is its text here.
	f["pg_get_expr"] = function{result: textOID, args: []uint32{textOID, pgtype.OIDOID, boolOID}, least: 2, most: 3, call: func(_ *execution, a []Value) (Value, error) {
		return a[0], nil
	}}
}

// The standard's tables of constraints.

// notNullName is the name that PostgreSQL gives to a column's NOT NULL where the standard asks for one.
func (r *Relation) notNullName(column int) string {
	return text(r.namespace()) + "_" + text(r.OID()) + "_" + text(int64(column+1)) + "_not_null"
}

// eachCheck calls visit for the conditions that the standard counts as CHECK constraints: those that were declared, and NOT NULL.
func eachCheck(x *execution, visit func(r *Relation, name, condition string, columns []int)) {
	for _, r := range x.relations() {
		for _, check := range r.Checks {
			visit(&r, check.Name, "(("+check.Condition+"))", check.Columns)
		}
		for i := range r.NotNull {
			if r.NotNull[i] && !r.hides(i) {
				visit(&r, r.notNullName(i), r.Columns[i].Name+" IS NOT NULL", nil)
			}
		}
	}
}

func fillChecks(x *execution, add func(row)) {
	eachCheck(x, func(r *Relation, name, condition string, _ []int) {
		add(row{"constraint_catalog": x.database, "constraint_schema": r.schema(), "constraint_name": name, "check_clause": condition})
	})
}
