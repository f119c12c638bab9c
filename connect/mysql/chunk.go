package mysql

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
)

// A chunk starts at firstChunkRows and grows while it stays within the limits. The server sends the rest of a result that exceeds chunkBytes in vain.
const (
	firstChunkRows = 128
	chunkRows      = 10_000
	chunkBytes     = 8 << 20
)

// chunk is a range of rows, in the order of the key.
type chunk struct {
	rows  []change
	after []string // the last key, as SQL literals
	final bool     // no rows follow
}

// chunker reads a table with short, non-locking queries.
type chunker struct {
	server *server
	table  tableName
	codec  *codec
	key    []*origin // in the order of the index
	limit  int
}

func newChunker(s *server, table tableName, d *definition, key []string, c *codec) *chunker {
	k := &chunker{server: s, table: table, codec: c, limit: firstChunkRows}
	for _, name := range d.index(key) {
		k.key = append(k.key, d.column(name))
	}
	return k
}

// read returns the rows after the given key, or the first rows.
func (k *chunker) read(ctx context.Context, after []string) (*chunk, error) {
	list := k.codec.selectList()
	var order []string
	for _, o := range k.key {
		sorted := k.table.String() + "." + quote(o.Name)
		if o.byDigest() {
			sorted = o.bound()
		}
		list, order = append(list, o.bound()), append(order, sorted)
	}
	rows, full, err := k.fetch(ctx, fmt.Sprintf("SELECT %s FROM %s%s ORDER BY %s LIMIT %d",
		strings.Join(list, ", "), k.table, whereAfter(k.key, after), strings.Join(order, ", "), k.limit), len(list))
	if err != nil {
		return nil, err
	}
	// Rows are encoded after the result is closed, because converting text may need the session.
	c := &chunk{rows: make([]change, len(rows)), final: !full}
	for i, row := range rows {
		if c.rows[i], err = k.codec.selectedRow(ctx, row); err != nil {
			return nil, err
		}
	}
	if full {
		for i, value := range rows[len(rows)-1][len(k.codec.cells):] {
			c.after = append(c.after, k.key[i].literal(value, k.key[i].Charset))
		}
		c.after = append(c.after, digestMark(k.key)...)
	}
	return c, nil
}

// fetch runs the query and adapts the limit. It reports whether more rows may follow.
func (k *chunker) fetch(ctx context.Context, query string, columns int) (out [][][]byte, full bool, err error) {
	rows, err := k.server.QueryContext(ctx, query)
	if err != nil {
		return nil, false, err
	}
	defer rows.Close()
	values, targets := make([]sql.RawBytes, columns), make([]any, columns)
	for i := range targets {
		targets[i] = &values[i]
	}
	for size := 0; rows.Next(); {
		if err = rows.Scan(targets...); err != nil {
			return nil, false, err
		}
		row := make([][]byte, columns)
		for i, value := range values {
			row[i], size = bytes.Clone(value), size+len(value)+24
		}
		if out = append(out, row); size >= chunkBytes || len(out) == k.limit {
			k.limit = max(1, min(chunkRows, 8*len(out), len(out)*chunkBytes/size))
			return out, true, rows.Close()
		}
	}
	return out, false, rows.Err()
}

// byDigest reports whether a key column is ordered by a digest of its values. The server sorts by a prefix of a TEXT or BLOB but compares whole values, so
// paging by the values would skip rows. No index provides the order of such a column anyway.
func (o *origin) byDigest() bool {
	return o.Type == "text" || o.Type == "blob" || o.Type == "json" || o.Type == "geometry"
}

// digestMark returns the extra element of a last key that contains digests. Earlier releases page by the values. All releases restart a snapshot whose last key
// has an unexpected length, so none continues in the order of another.
func digestMark(key []*origin) []string {
	if slices.ContainsFunc(key, (*origin).byDigest) {
		return []string{"sha256"}
	}
	return nil
}

// bound selects a key column in the form in which it is ordered. ENUM and SET are ordered by number, but compared as text.
func (o *origin) bound() string {
	if o.byDigest() {
		return "UNHEX(SHA2(" + quote(o.Name) + ", 256))"
	}
	if o.Labels != nil {
		return "CAST(" + quote(o.Name) + " AS UNSIGNED)"
	}
	return o.expression()
}

// literal returns the SQL literal for a value of bound. Text is given in the named character set.
func (o *origin) literal(value []byte, charset string) string {
	switch o.Type {
	case "tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "float", "double", "year", "bit", "enum", "set":
		return string(value)
	case "binary", "varbinary", "blob", "geometry", "text", "json":
		return fmt.Sprintf("X'%X'", value)
	case "char", "varchar":
		return fmt.Sprintf("_%s X'%X'", charset, value)
	}
	return "'" + string(value) + "'" // dates, times, UUIDs and addresses contain no quotes
}

// whereAfter returns the condition for the rows after a key. The servers use no index for (a, b) > (1, 2).
func whereAfter(key []*origin, after []string) string {
	if len(after) != len(key)+len(digestMark(key)) {
		return ""
	}
	compare := func(i int, operator string) string {
		if key[i].Labels != nil || key[i].byDigest() {
			return key[i].bound() + operator + after[i]
		}
		return quote(key[i].Name) + operator + after[i]
	}
	var alternatives []string
	for i := range key {
		var terms []string
		for j := range i {
			terms = append(terms, compare(j, " = "))
		}
		alternatives = append(alternatives, strings.Join(append(terms, compare(i, " > ")), " AND "))
	}
	return " WHERE " + compare(0, " >= ") + " AND (" + strings.Join(alternatives, " OR ") + ")"
}
