package mysql

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	logged "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/millrace/millrace/internal/fault"
)

// mapping is an upstream table that the current statement may change, and that matters to at least one table.
type mapping struct {
	name        tableName
	feeds       []*feed // that capture it
	children    []*feed // to which its changes can cascade
	undecodable error
}

func isRows(t replication.EventType) bool {
	return t >= replication.WRITE_ROWS_EVENTv0 && t <= replication.DELETE_ROWS_EVENTv1 || t >= replication.WRITE_ROWS_EVENTv2 && t <= replication.DELETE_ROWS_EVENTv2 ||
		t >= replication.MARIADB_WRITE_ROWS_COMPRESSED_EVENT_V1 && t <= replication.MARIADB_DELETE_ROWS_COMPRESSED_EVENT_V1 || t == replication.PARTIAL_UPDATE_ROWS_EVENT
}

// applyTableMap handles the event that assigns an ID to a table before the table's row events.
func (r *reader) applyTableMap(e event) error {
	name, ok := mappedTable(e.body())
	if !ok {
		return fault.New(fault.Corrupted, "cannot decode the table map before %s", r.log.at)
	}
	t, m := r.current(), &mapping{name: r.server.fold(name)}
	for _, f := range r.feeds {
		if f.phase == following && f.upstream == m.name {
			m.feeds = append(m.feeds, f)
		}
		if f.phase == following && f.parent(m.name) != nil {
			m.children = append(m.children, f)
		}
	}
	if m.feeds == nil && m.children == nil {
		delete(t.tables, tableID(e.body()))
		return nil
	}
	if t.tables == nil {
		t.tables = map[uint64]*mapping{}
	}
	t.tables[tableID(e.body())] = m
	decoded, err := r.log.parse(e)
	if m.undecodable = err; err != nil {
		return nil
	}
	tableMap := decoded.(*replication.TableMapEvent)
	for _, f := range m.feeds {
		if f.codec != nil && !bytes.Equal(f.tableMap, e.body()[8:]) {
			f.tableMap = bytes.Clone(e.body()[8:])
			r.checkTableMap(f, tableMap)
		}
	}
	// The parser decodes the following row events with this value. It is to leave signs and JSON documents to the cells.
	tableMap.SignednessBitmap, tableMap.ColumnType = nil, bytes.ReplaceAll(tableMap.ColumnType, []byte{logged.MYSQL_TYPE_JSON}, []byte{logged.MYSQL_TYPE_BLOB})
	return nil
}

// checkTableMap stops a table whose row events do not have the stored definition.
func (r *reader) checkTableMap(f *feed, m *replication.TableMapEvent) {
	if difference := tableMapDifference(f.state.Definition, m, r.server.mariadb); difference != "" {
		f.stop("table %s was altered without a statement in the binary log (sql_log_bin = 0): %s", f.upstream, difference)
		return
	}
	enums, sets := m.EnumStrValueMap(), m.SetStrValueMap()
	for _, c := range f.codec.cells {
		if c.labels != nil {
			c.labels.logged = slices.Concat(enums[c.ordinal], sets[c.ordinal])
		}
	}
}

func tableMapDifference(d *definition, m *replication.TableMapEvent, mariadb bool) string {
	count := int(m.ColumnCount)
	// MariaDB appends a hidden hash column for each unique index on long values.
	for mariadb && count > len(d.Columns) && m.ColumnType[count-1] == logged.MYSQL_TYPE_LONGLONG {
		count--
	}
	if count != len(d.Columns) {
		return fmt.Sprintf("it has %d columns instead of %d", m.ColumnCount, len(d.Columns))
	}
	for i := range d.Columns {
		o := &d.Columns[i]
		if i < len(m.ColumnName) && !strings.EqualFold(string(m.ColumnName[i]), o.Name) {
			return fmt.Sprintf("column %d is %s instead of %s", i+1, quote(string(m.ColumnName[i])), quote(o.Name))
		}
		if !o.isLoggedAs(m.ColumnType[i], m.ColumnMeta[i]) {
			return fmt.Sprintf("column %s is no longer %s", quote(o.Name), o.typeText())
		}
	}
	return ""
}

// loggedTypes lists the column types that each type code of a table map can stand for.
var loggedTypes = map[byte][]string{
	logged.MYSQL_TYPE_TINY: {"tinyint"}, logged.MYSQL_TYPE_SHORT: {"smallint"}, logged.MYSQL_TYPE_INT24: {"mediumint"}, logged.MYSQL_TYPE_LONG: {"int"},
	logged.MYSQL_TYPE_LONGLONG: {"bigint"}, logged.MYSQL_TYPE_NEWDECIMAL: {"decimal"}, logged.MYSQL_TYPE_FLOAT: {"float"}, logged.MYSQL_TYPE_DOUBLE: {"double"},
	logged.MYSQL_TYPE_BIT: {"bit"}, logged.MYSQL_TYPE_YEAR: {"year"}, logged.MYSQL_TYPE_DATE: {"date"}, logged.MYSQL_TYPE_TIME2: {"time"},
	logged.MYSQL_TYPE_TIMESTAMP: {"timestamp"}, logged.MYSQL_TYPE_TIMESTAMP2: {"timestamp"}, logged.MYSQL_TYPE_DATETIME: {"datetime"}, logged.MYSQL_TYPE_DATETIME2: {"datetime"},
	logged.MYSQL_TYPE_STRING: {"char", "binary", "uuid", "inet4", "inet6"}, logged.MYSQL_TYPE_ENUM: {"enum"}, logged.MYSQL_TYPE_SET: {"set"},
	logged.MYSQL_TYPE_VARCHAR: {"varchar", "varbinary", "vector"}, logged.MYSQL_TYPE_BLOB: {"text", "blob", "json"}, logged.MYSQL_TYPE_JSON: {"json"},
	logged.MYSQL_TYPE_GEOMETRY: {"geometry"}, logged.MYSQL_TYPE_VECTOR: {"vector"},
}

func (o *origin) isLoggedAs(code byte, meta uint16) bool {
	high, low := byte(meta>>8), byte(meta)
	switch code {
	case logged.MYSQL_TYPE_STRING:
		if high == logged.MYSQL_TYPE_ENUM || high == logged.MYSQL_TYPE_SET {
			code = high
		}
	case logged.MYSQL_TYPE_NEWDECIMAL:
		return o.Type == "decimal" && o.Size == int(high) && o.Scale == int(low)
	case logged.MYSQL_TYPE_TIME2, logged.MYSQL_TYPE_DATETIME2, logged.MYSQL_TYPE_TIMESTAMP2:
		if o.Size != int(meta) {
			return false
		}
	}
	return slices.Contains(loggedTypes[code], o.Type)
}

func (r *reader) applyRows(ctx context.Context, e event) error {
	m := r.current().tables[tableID(e.body())]
	if m == nil {
		return nil
	}
	var rows *replication.RowsEvent
	undecodable := m.undecodable
	if e.EventType == replication.PARTIAL_UPDATE_ROWS_EVENT {
		undecodable = errors.New("a session logged a partial JSON update; " + r.server.howToSet("binlog_row_value_options", ""))
	} else if undecodable == nil {
		var decoded replication.Event
		decoded, undecodable = r.log.parse(e)
		rows, _ = decoded.(*replication.RowsEvent)
	}
	for _, f := range m.children {
		if p := f.parent(m.name); rows == nil || f.state.Altered != nil || p.cascades(rows) {
			r.invalidate(f, "a change of "+m.name.String()+" may have cascaded to it")
		}
	}
	for _, f := range m.feeds {
		switch {
		case f.phase != following:
		case f.state.Altered != nil:
			r.invalidate(f, "rows changed before a later ALTER TABLE, so their columns are unknown")
		case undecodable != nil:
			f.stop("cannot read a change of table %s: %v", f.upstream, undecodable)
		default:
			if err := r.emitRows(ctx, f, rows); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *reader) emitRows(ctx context.Context, f *feed, rows *replication.RowsEvent) error {
	changes, err := f.codec.changes(ctx, rows)
	switch {
	case errors.Is(err, errPartialImage):
		f.stop("a session logged only some columns of a change of table %s; %s", f.upstream, r.server.howToSet("binlog_row_image", "FULL"))
	case errors.Is(err, errUnknownLabel):
		r.invalidate(f, err.Error())
	case err != nil:
		return err
	}
	if f.phase != following {
		return nil
	}
	return r.emit(ctx, f, changes)
}

var errPartialImage = errors.New("a row image lacks a captured column")

// changes converts a row event. With errUnknownLabel it also returns the changes of the other rows.
func (c *codec) changes(ctx context.Context, e *replication.RowsEvent) (changes []change, unknown error) {
	hasBefore, hasAfter := e.Type() != replication.EnumRowsEventTypeInsert, e.Type() != replication.EnumRowsEventTypeDelete
	lacks := func(image int, keyOnly bool) bool {
		return len(e.SkippedColumns[image]) > 0 && slices.ContainsFunc(c.cells, func(cell *cell) bool {
			return (cell.key || !keyOnly) && slices.Contains(e.SkippedColumns[image], cell.ordinal)
		})
	}
	for i := 0; i < len(e.Rows); {
		var oldKey []byte
		var row change
		var keyErr, rowErr error
		if hasBefore {
			if lacks(i, true) {
				return nil, errPartialImage
			}
			oldKey, keyErr = c.loggedKey(ctx, e.Rows[i])
			i++
		}
		if hasAfter {
			if lacks(i, false) {
				return nil, errPartialImage
			}
			row, rowErr = c.loggedRow(ctx, e.Rows[i])
			i++
		}
		for _, err := range []error{keyErr, rowErr} {
			if errors.Is(err, errUnknownLabel) {
				unknown = errUnknownLabel
			} else if err != nil {
				return nil, err
			}
		}
		if rowErr != nil {
			continue
		}
		if oldKey != nil && (row.Key == nil || !bytes.Equal(oldKey, row.Key)) {
			changes = append(changes, change{Key: oldKey})
		}
		if hasAfter {
			changes = append(changes, row)
		}
	}
	return changes, unknown
}
