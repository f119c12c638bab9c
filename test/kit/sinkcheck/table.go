package sinkcheck

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/millrace/millrace/test/kit/process"
)

// Table is a table of the oracle, with a sink named Name+"_sink". Its columns are id, the key columns k0, k1, ..., version, and a column for each type.
//
// The sink's key is the key columns. The oracle matches rows by id, so that it also notices two keys that the target merges.
type Table struct {
	Name    string
	Columns []Column
	Key     []string // names of the key columns

	keys     [][]string // by id; NULL is process.Null
	ordinary []bool     // by id: every target must accept the key
}

// Column is a column of a Table.
type Column struct{ Name, Type string }

func newTable(name string, keyTypes, types []string, nullKeys bool) *Table {
	t := &Table{Name: name, Columns: []Column{{"id", "bigint"}}, keys: [][]string{nil}, ordinary: []bool{true}}
	for i, typ := range keyTypes {
		t.Key = append(t.Key, fmt.Sprint("k", i))
		t.Columns = append(t.Columns, Column{t.Key[i], typ})
		pool := keys[typ]
		if len(keyTypes) > 1 && typ == "text" {
			pool = []string{"a", "b", "c", "d", "", "a:b", "b:a"} // joined by a separator, some pairs are equal
		}
		if nullKeys {
			pool = append(slices.Clone(pool), process.Null)
		}
		t.extendKeys(pool)
	}
	t.Columns = append(t.Columns, Column{"version", "bigint"})
	for _, typ := range types {
		t.Columns = append(t.Columns, Column{"c_" + strings.NewReplacer(" precision", "", "[]", "_array").Replace(typ), typ})
	}
	return t
}

// extendKeys combines each key with each value of another column.
func (t *Table) extendKeys(pool []string) {
	before, wasOrdinary := t.keys, t.ordinary
	t.keys, t.ordinary = nil, nil
	for id, key := range before {
		for i, value := range pool {
			t.keys, t.ordinary = append(t.keys, append(slices.Clone(key), value)), append(t.ordinary, wasOrdinary[id] && i < ordinaryKeys)
		}
	}
}

func (t *Table) create() string {
	var columns []string
	for _, c := range t.Columns {
		columns = append(columns, c.Name+" "+c.Type)
	}
	return fmt.Sprintf("CREATE TABLE %s (%s, PRIMARY KEY (id))", t.Name, strings.Join(columns, ", "))
}

// valueColumns returns the columns after version.
func (t *Table) valueColumns() []Column { return t.Columns[len(t.Key)+2:] }

// row returns the values of a row. Column number odd, if there is one, gets the given value; the other columns are ordinary or NULL. One extreme value per
// row keeps a value that the target refuses from hiding another that it corrupts.
func (t *Table) row(rng *rand.Rand, id int, version int64, odd int, value string) string {
	parts := []string{fmt.Sprint(id)}
	for _, key := range t.keys[id] {
		spellings := strings.Split(key, "|")
		parts = append(parts, quote(spellings[rng.IntN(len(spellings))]))
	}
	parts = append(parts, fmt.Sprint(version))
	for i, c := range t.valueColumns() {
		switch {
		case i == odd:
			parts = append(parts, quote(value))
		case rng.IntN(4) == 0:
			parts = append(parts, "NULL")
		default:
			parts = append(parts, quote(values[c.Type][0]))
		}
	}
	return "(" + strings.Join(parts, ", ") + ")"
}

// upsert returns a statement that inserts or updates rows with distinct ids.
func (t *Table) upsert(rows []string) string {
	var set []string
	for _, c := range t.Columns[1:] {
		set = append(set, c.Name+" = excluded."+c.Name)
	}
	return fmt.Sprintf("INSERT INTO %s VALUES %s ON CONFLICT (id) DO UPDATE SET %s", t.Name, strings.Join(rows, ", "), strings.Join(set, ", "))
}

// addKey adds an ordinary key to a table whose key is one text column, and returns its id.
func (t *Table) addKey() int {
	t.keys, t.ordinary = append(t.keys, []string{fmt.Sprint("key", len(t.keys))}), append(t.ordinary, true)
	return len(t.keys) - 1
}
