package mysql

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/bits"
	"strconv"
)

// errUnknownLabel means that the exact text of an ENUM or SET label could not be determined. A snapshot reads the text itself.
var errUnknownLabel = errors.New("the binary log refers to an ENUM or SET label whose exact text is unknown")

// labels translates the numbers by which the binary log represents ENUM and SET values.
type labels struct {
	server  *server
	table   tableName
	column  *origin
	logged  []string       // from the table map, in the column's character set; only with binlog_row_metadata = FULL
	learned map[int][]byte // uncertain labels as read from rows of the table
	absent  map[int]bool   // uncertain labels that no row had; reset by each snapshot
}

func (l *labels) text(ctx context.Context, value uint64) ([]byte, error) {
	if l.column.Type == "enum" {
		if value == 0 { // stored for an invalid value outside strict mode
			return []byte{}, nil
		}
		return l.label(ctx, int(value-1))
	}
	var members [][]byte
	for ; value != 0; value &= value - 1 {
		member, err := l.label(ctx, bits.TrailingZeros64(value))
		if err != nil {
			return nil, err
		}
		if len(member) > 0 || len(members) > 0 { // the server prints no comma after a leading empty label
			members = append(members, member)
		}
	}
	return bytes.Join(members, []byte(",")), nil
}

func (l *labels) label(ctx context.Context, i int) ([]byte, error) {
	switch {
	case i >= len(l.column.Labels):
		return nil, errUnknownLabel
	case !l.column.hasUncertainLabel(i):
		return []byte(l.column.Labels[i]), nil
	case i < len(l.logged):
		return l.server.charset(l.column.Charset).decode(ctx, []byte(l.logged[i]), false)
	}
	if _, known := l.learned[i]; !known {
		if err := l.learn(ctx, i); err != nil {
			return nil, err
		}
	}
	return l.server.charset(l.column.Charset).decode(ctx, l.learned[i], false)
}

// learn reads a label from a row that has it. If a later ALTER TABLE has renumbered the labels, the result is wrong; the reader takes a new snapshot when it
// reaches that statement.
func (l *labels) learn(ctx context.Context, i int) error {
	if l.absent[i] {
		return errUnknownLabel
	}
	name := quote(l.column.Name)
	text, condition := name, name+" = "+strconv.Itoa(i+1)
	if l.column.Type == "set" {
		text = fmt.Sprintf("SUBSTRING_INDEX(SUBSTRING_INDEX(%s, ',', BIT_COUNT(%[1]s & %d)), ',', -1)", name, uint64(2)<<i-1)
		condition = fmt.Sprintf("%s & %d", name, uint64(1)<<i)
	}
	rows, err := l.server.query(ctx, fmt.Sprintf("SELECT %s FROM %s WHERE %s LIMIT 1", text, l.table, condition))
	if err != nil && codeOf(err) == 0 {
		return err
	}
	if len(rows) == 0 { // the row has changed again, or the table is locked or was altered
		l.absent[i] = true
		return errUnknownLabel
	}
	l.learned[i] = []byte(rows[0][0])
	return nil
}
