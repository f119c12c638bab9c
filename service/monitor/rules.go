package monitor

import (
	"context"
	"time"

	"github.com/millrace/millrace/service/rules"
)

// rulesTimeout bounds reading the state of rules. If a table is unreadable, other problems say why.
const rulesTimeout = time.Second

// failingRules returns the names of the failing Prometheus rules by their files.
func (mon *Monitor) failingRules(ctx context.Context) map[string][]string {
	ctx, cancel := context.WithTimeout(ctx, rulesTimeout)
	defer cancel()
	groups, _ := mon.Rules.Status(ctx, false)
	failing := map[string][]string{}
	for _, g := range groups {
		for _, r := range g.Statuses {
			if r.Health == rules.HealthFailed {
				failing[g.File] = append(failing[g.File], r.Name())
			}
		}
	}
	return failing
}
