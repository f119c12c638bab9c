package mysql

import (
	"context"
	"reflect"
	"slices"

	"github.com/go-mysql-org/go-mysql/replication"
)

// The binary log omits the rows that a foreign key deletes or updates. A capture therefore watches the tables at which such a cascade can start, and takes a
// new snapshot of the captured table after one may have happened.

// parent is a table whose changes can cascade to the captured table, directly or through other tables.
type parent struct {
	Name    tableName `json:"name"`
	Deletes bool      `json:"deletes,omitempty"` // deleting a row cascades
	Columns []int     `json:"columns,omitempty"` // updating these columns cascades
}

type foreignKey struct {
	columns, referenced []string
	parent              tableName
	onDelete, onUpdate  string // "CASCADE", "SET", or "" if the key only restricts
}

// foreignKeys extracts the foreign keys from the output of SHOW CREATE TABLE.
func foreignKeys(t tokens, database string) (keys []foreignKey) {
	for t.find("FOREIGN", "KEY") {
		k := foreignKey{columns: t.names()}
		t.skip("REFERENCES")
		k.parent, k.referenced = t.table(database), t.names()
		for t.skip("ON") {
			trigger, action := t.next().word(), t.next().word()
			t.skipAny("NULL", "DEFAULT", "ACTION")
			if action != "CASCADE" && action != "SET" {
				continue
			}
			if trigger == "DELETE" {
				k.onDelete = action
			} else {
				k.onUpdate = action
			}
		}
		keys = append(keys, k)
	}
	return keys
}

// cascadeSource is a table in the search for parents, with the changes to it that reach the captured table.
type cascadeSource struct {
	name    tableName
	keys    []foreignKey
	deletes bool
	columns []string
}

// propagate adds the changes of the parent that reach the captured table through one foreign key of the child. It reports whether it added any.
func (p *cascadeSource) propagate(child *cascadeSource, k foreignKey, captured bool) (added bool) {
	updates := captured || slices.ContainsFunc(k.columns, func(c string) bool { return containsFold(child.columns, c) })
	if !p.deletes && (k.onDelete == "CASCADE" && (captured || child.deletes) || k.onDelete == "SET" && updates) {
		p.deletes, added = true, true
	}
	for _, c := range k.referenced {
		if k.onUpdate != "" && updates && !containsFold(p.columns, c) {
			p.columns, added = append(p.columns, c), true
		}
	}
	return added
}

// readParents follows the foreign keys of a table upwards.
func (s *server) readParents(ctx context.Context, name tableName, ddl tokens) (parents []parent, err error) {
	sources := []*cascadeSource{{name: name, keys: foreignKeys(ddl, name.Database)}}
	for queue := slices.Clone(sources); len(queue) > 0; queue = queue[1:] {
		for _, k := range queue[0].keys {
			p := &cascadeSource{name: s.fold(k.parent)}
			known := slices.IndexFunc(sources, func(other *cascadeSource) bool { return other.name == p.name })
			if known >= 0 {
				p = sources[known]
			}
			if !p.propagate(queue[0], k, queue[0] == sources[0]) {
				continue
			}
			if queue = append(queue, p); known >= 0 {
				continue
			}
			ddl, err := s.showCreate(ctx, p.name)
			if err != nil && !isMissingTable(err) { // with foreign_key_checks = 0, a parent can be dropped
				return nil, s.explainUnreadable(ctx, p.name, err)
			}
			p.keys, sources = foreignKeys(ddl, p.name.Database), append(sources, p)
		}
	}
	for _, source := range sources {
		p := parent{Name: source.name, Deletes: source.deletes}
		if len(source.columns) > 0 {
			columns, err := s.query(ctx, "SELECT COLUMN_NAME FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? ORDER BY ORDINAL_POSITION",
				p.Name.Database, p.Name.Table)
			if err != nil {
				return nil, err
			}
			for i, c := range columns {
				if containsFold(source.columns, c[0]) {
					p.Columns = append(p.Columns, i)
				}
			}
		}
		if p.Deletes || len(source.columns) > 0 {
			parents = append(parents, p)
		}
	}
	return parents, nil
}

// cascades reports whether a row event of the parent can have changed the captured table.
func (p *parent) cascades(e *replication.RowsEvent) bool {
	if e.Type() != replication.EnumRowsEventTypeUpdate {
		return e.Type() == replication.EnumRowsEventTypeDelete && p.Deletes
	}
	for i := 0; i+1 < len(e.Rows); i += 2 {
		before, after := e.Rows[i], e.Rows[i+1]
		for _, c := range p.Columns {
			if c >= len(after) || !slices.Contains(e.SkippedColumns[i+1], c) && !reflect.DeepEqual(before[c], after[c]) {
				return true
			}
		}
	}
	return false
}
