package mysql

import (
	"context"
	"database/sql"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connect"
)

// Compare implements connect.Comparer.
func (s *sink) Compare(ctx context.Context, rows []connect.Change) ([]connect.Comparison, error) {
	results := make([]connect.Comparison, len(rows))
	if found, err := s.bind(ctx); err != nil || !found {
		return results, err
	}
	var conditions []string
	wanted, byKey := make([][]targetValue, len(rows)), map[string]int{}
	for i := range rows {
		condition, ok := s.where(&rows[i])
		if !ok {
			continue
		}
		storable := true
		values := make([]targetValue, len(s.bindings))
		for n, b := range s.bindings {
			v, err := b.convert(rows[i].Row[n])
			values[n], storable = targetValue{v.null, b.canonical(v.text)}, storable && err == nil
		}
		if conditions, byKey[s.keyText(values)] = append(conditions, condition), i; storable {
			wanted[i] = values
		}
	}
	err := s.withKeys(conditions, func(condition string) error {
		return s.selectRows(ctx, false, " WHERE "+condition, func(values []targetValue) error {
			key := s.keyText(values)
			if i, ok := byKey[key]; ok {
				results[i] = connect.Comparison{Found: true, Equal: slices.Equal(values, wanted[i]), Key: key}
			}
			return nil
		})
	})
	return results, explain(err, "cannot read table %s", s.to.sql())
}

// Keys implements connect.Comparer.
func (s *sink) Keys(ctx context.Context, fn func(key string) error) error {
	if found, err := s.bind(ctx); err != nil || !found {
		return err
	}
	err := s.selectRows(ctx, true, "", func(values []targetValue) error { return fn(s.keyText(values)) })
	return explain(err, "cannot read table %s", s.to.sql())
}

// selectRows passes the canonical values of the sink's columns to fn. With keyOnly, the other columns are NULL.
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
		for i, b := range s.bindings {
			values[i] = targetValue{!texts[i].Valid, b.canonical(texts[i].String)}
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
		switch v := values[k]; {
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
