package health

import (
	"fmt"
	"maps"
	"slices"
)

// RulesFailing is the name of the problem with a file of Prometheus rules.
const RulesFailing = "rules_failing"

// ruleProblems takes the names of the failing rules by their files. It omits the errors, which can quote labels.
func ruleProblems(failing map[string][]string) (out []Problem) {
	for _, file := range slices.Sorted(maps.Keys(failing)) {
		out = append(out, Problem{
			Name: RulesFailing, Object: file, Severity: Warning, Advice: "SHOW RULES has the errors",
			Text: fmt.Sprintf("rule %s of %s is failing, so its alert or metric is out of date", failing[file][0], file),
		})
	}
	return out
}
