package mysql

import (
	"context"
	"database/sql"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/readback"
	"github.com/millrace/millrace/record"
)

// Compare implements connect.Comparer.
func (s *sink) Compare(ctx context.Context, rows []connect.Change) ([]connect.Comparison, error) {
	results := make([]connect.Comparison, len(rows))
	if found, err := s.bind(ctx); err != nil || !found {
		return results, err
	}
	var conditions []string
	byKey := map[string]int{}
	for i := range rows {
		condition, ok := s.where(&rows[i])
		if !ok {
			continue
		}
		key := make([]targetValue, len(s.bindings))
		for _, k := range s.spec.Key {
			key[k], _ = s.bindings[k].convert(rows[i].Row[k]) // where has checked it
		}
		conditions, byKey[s.keyText(key)] = append(conditions, condition), i
	}
	err := s.withKeys(conditions, func(condition string) error {
		return s.selectRows(ctx, false, " WHERE "+condition, func(values []targetValue) error {
			key := s.keyText(values)
			if i, ok := byKey[key]; ok {
				results[i] = connect.Comparison{Found: true, Equal: s.holds(values, rows[i].Row), Key: key}
			}
			return nil
		})
	})
	return results, explain(err, "cannot read table %s", s.to.sql())
}

// holds reports whether stored values mean a row.
func (s *sink) holds(stored []targetValue, row []record.Value) bool {
	for i, b := range s.bindings {
		if stored[i].null != row[i].Null || !row[i].Null && !b.holds(stored[i].text, row[i]) {
			return false
		}
	}
	return true
}

func (b *binding) holds(stored string, want record.Value) bool {
	switch t := b.from.Type; {
	case t.IsArray():
		return readback.JSON(b.from, want, []byte(stored))
	case t == record.Text: // the server has interpreted it as the column's type
		return b.canonical(stored) == b.canonical(string(want.Bytes))
	case t == record.Bytea, t == record.UUID && b.isBinary():
		return readback.Matches(b.from, want, []byte(stored))
	case b.Type == "float" && t == record.BigInt, b.Type == "double" && t == record.BigInt:
		return b.canonical(stored) == strconv.FormatFloat(float64(want.Int), 'g', -1, 64)
	case b.isNumber():
		stored = b.canonical(stored)
	case t == record.Date && b.isInstant() && strings.Contains(b.canonical(stored), ":"): // parsing would drop the time
		return false
	}
	return readback.Matches(b.from, want, stored)
}

// Keys implements connect.Comparer.
func (s *sink) Keys(ctx context.Context, fn func(key string) error) error {
	if found, err := s.bind(ctx); err != nil || !found {
		return err
	}
	err := s.selectRows(ctx, true, "", func(values []targetValue) error { return fn(s.keyText(values)) })
	return explain(err, "cannot read table %s", s.to.sql())
}

// selectRows passes the stored values of the sink's columns to fn. With keyOnly, the other columns are NULL.
func (s *sink) selectRows(ctx context.Context, keyOnly bool, where string, fn func([]targetValue) error) error {
	list, texts, targets := make([]string, len(s.bindings)), make([]sql.NullString, len(s.bindings)), make([]any, len(s.bindings))
	for i, b := range s.bindings {
		if list[i], targets[i] = "NULL", &texts[i]; b.key || !keyOnly {
			list[i] = b.expression()
		}
	}
	rows, err := s.conn.QueryContext(ctx, "SELECT "+strings.Join(list, ", ")+" FROM "+s.to.sql()+where)
	if err != nil {
		return err
	}
	defer rows.Close()
	values := make([]targetValue, len(s.bindings))
	for rows.Next() {
		if err = rows.Scan(targets...); err != nil {
			return err
		}
		for i, text := range texts {
			values[i] = targetValue{!text.Valid, text.String}
		}
		if err = fn(values); err != nil {
			return err
		}
	}
	return rows.Err()
}

// keyText returns a readable text that differs for different keys.
func (s *sink) keyText(values []targetValue) string {
	parts := make([]string, len(s.spec.Key))
	for i, k := range s.spec.Key {
		switch v := (targetValue{values[k].null, s.bindings[k].canonical(values[k].text)}); {
		case v.null:
			parts[i] = "NULL"
		case v.text == "" || v.text == "NULL" || strings.ContainsAny(v.text, `,"`) || strings.TrimSpace(v.text) != v.text:
			parts[i] = strconv.Quote(v.text)
		default:
			parts[i] = v.text
		}
	}
	return strings.Join(parts, ", ")
}
