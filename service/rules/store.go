package rules

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/internaltable"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// Evaluation is a row of internaltable.RuleGroups.
type Evaluation struct {
	Group   string             `json:"rule_group"`
	At      time.Time          `json:"evaluated_at"`
	Seconds float64            `json:"seconds"`
	Rules   map[string]Outcome `json:"rules"` // by ID
}

// Outcome is how the evaluation of a rule went.
type Outcome struct {
	Error   string    `json:"error,omitempty"`
	Seconds float64   `json:"seconds"`
	Paused  time.Time `json:"paused,omitzero"` // when the rule last ran, if an outage has kept it from running since
}

// runSQL is OwnSQL or CurrentSQL of Statements.
type runSQL func(ctx context.Context, text string, row func(d *record.Delta, i int), values ...record.Value) (tag string, err error)

// load returns the rows of an internal table for one group, or for all if the key is empty.
func load[T any](ctx context.Context, run runSQL, table, key string) (rows []T, err error) {
	query, values := "SELECT to_jsonb(t) FROM "+table+" t", []record.Value(nil)
	if key != "" {
		query, values = query+" WHERE rule_group = $1", append(values, systable.Text(key))
	}
	_, failure := run(ctx, query, func(d *record.Delta, i int) {
		var row T
		err = cmp.Or(err, json.Unmarshal(d.Cols[0].At(i), &row))
		rows = append(rows, row)
	}, values...)
	return rows, cmp.Or(failure, err)
}

// save inserts, replaces or deletes rows.
func save[T any](ctx context.Context, to Statements, table string, rows ...T) (err error) {
	records := make([]*millracev1.Record, len(rows))
	for i, row := range rows {
		records[i] = &millracev1.Record{}
		if records[i].Value, err = json.Marshal(row); err != nil {
			return err
		}
	}
	return to.OwnAppend(ctx, table, records)
}

// sweep deletes the rows of groups that no longer exist.
func (s *Service) sweep(ctx context.Context) error {
	var stored []string
	_, err := s.SQL.OwnSQL(ctx, "SELECT rule_group FROM _rule_groups UNION SELECT rule_group FROM _rule_alerts", func(d *record.Delta, i int) {
		stored = append(stored, string(d.Cols[0].At(i)))
	})
	if err == nil {
		err = s.Applied.Sync(ctx) // another node may have written for a group that is new to this one
	}
	defined := map[string]bool{}
	for _, g := range s.Groups() {
		defined[g.key()] = true
	}
	for _, key := range stored {
		if err == nil && !defined[key] {
			err = s.forget(ctx, key)
		}
	}
	return err
}

// forget deletes the rows of a group.
func (s *Service) forget(ctx context.Context, key string) error {
	for _, table := range []string{internaltable.RuleAlerts, internaltable.RuleGroups} {
		if _, err := s.SQL.OwnSQL(ctx, "DELETE FROM "+table+" WHERE rule_group = $1", nil, systable.Text(key)); err != nil {
			return err
		}
	}
	return nil
}
