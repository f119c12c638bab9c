package health

import "fmt"

// NotMigrated is the name of the problem of a view, alert or table that the upgrade cannot bring under the current rules.
const NotMigrated = "not_migrated"

// UpgradeFinding is an object that the upgrade job has left to the operator.
type UpgradeFinding struct {
	Object, Text, Remedy string
	Job                  uint64
}

func unmigratedObjects(findings []UpgradeFinding) []Problem {
	var out []Problem
	for _, f := range findings {
		out = append(out, Problem{Name: NotMigrated, Object: f.Object, Severity: Warning, Text: f.Text,
			Advice: fmt.Sprintf("%s. To accept all such objects as they are, run CANCEL JOB %d", f.Remedy, f.Job)})
	}
	return out
}
