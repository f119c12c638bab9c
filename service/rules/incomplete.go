package rules

import (
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/common/model"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/service/notify"
)

// markIncomplete amends the result of a rule that has read a view with excluded keys. Firing instances stay, because the missing rows could be the
// reason for their absence, and one more instance reports the condition.
func (r *Rule) markIncomplete(found map[string]Instance, before []Instance, warning string, at time.Time) error {
	for _, old := range before {
		if _, present := found[old.ID]; !present && old.State == plan.AlertFiring {
			found[old.ID] = old
		}
	}
	if len(found) > maxInstances {
		return fmt.Errorf("more than %d instances fire, because none resolves while %s", maxInstances, warning)
	}
	mark := Instance{
		ID: r.id + "/" + notify.IncompleteLabel, Rule: r.id, Alert: AlertName(r.Alert), State: plan.AlertFiring, Since: at, Fired: at,
		Labels:      map[string]string{},
		Annotations: map[string]string{"summary": notify.IncompleteSummary(warning)},
	}
	for name, text := range r.Labels { // receivers route by them
		if text != "" && !strings.Contains(text, "{{") {
			mark.Labels[storable(name)] = storable(text)
		}
	}
	mark.Labels[model.AlertNameLabel], mark.Labels[notify.IncompleteLabel] = storable(r.Alert), "true"
	found[mark.ID] = mark
	return nil
}
