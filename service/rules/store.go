package rules

import (
	"context"
	"time"

	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/internaltable"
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

func (s *Service) evaluationTable() systable.Table[Evaluation] {
	return systable.Of[Evaluation](s.Tables, internaltable.RuleGroups)
}

func (s *Service) instanceTable() systable.Table[Instance] {
	return systable.Of[Instance](s.Tables, internaltable.RuleAlerts)
}

// inGroup selects the rows of one group in either table.
func inGroup(key string) systable.Condition { return systable.Eq("rule_group", key) }

// load returns the rows that satisfy all conditions.
func load[T any](ctx context.Context, table systable.Table[T], where ...systable.Condition) (rows []T, err error) {
	err = table.Scan(ctx, func(row T) { rows = append(rows, row) }, where...)
	return rows, err
}

// sweep deletes the rows of groups that no longer exist.
func (s *Service) sweep(ctx context.Context) (err error) {
	type groupKey struct {
		Group string `json:"rule_group"`
	}
	stored := map[string]bool{}
	for _, table := range []string{internaltable.RuleGroups, internaltable.RuleAlerts} {
		if err == nil {
			err = systable.Of[groupKey](s.Tables, table).Scan(ctx, func(row groupKey) { stored[row.Group] = true })
		}
	}
	if err == nil {
		err = s.Applied.Sync(ctx) // another node may have written for a group that is new to this one
	}
	defined := map[string]bool{}
	for _, g := range s.Groups() {
		defined[g.key()] = true
	}
	for key := range stored {
		if err == nil && !defined[key] {
			err = s.forget(ctx, key)
		}
	}
	return err
}

// forget deletes the rows of a group.
func (s *Service) forget(ctx context.Context, key string) error {
	_, err := s.instanceTable().Delete(ctx, inGroup(key))
	if err == nil {
		_, err = s.evaluationTable().Delete(ctx, inGroup(key))
	}
	return err
}
