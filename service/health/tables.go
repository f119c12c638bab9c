package health

import "fmt"

// TableInconsistent is the name of the problem of a table that a repeated erasure, or an interrupted ALTER TABLE of an earlier release, has left half changed.
const TableInconsistent = "table_inconsistent"

// Inconsistency is what the inspection of a table has found.
type Inconsistency struct {
	Table    string
	Findings string
	Job      uint64 // the inspection, which repeats until the table is consistent
}

func inconsistentTables(tables []Inconsistency) []Problem {
	var out []Problem
	for _, t := range tables {
		out = append(out, Problem{Name: TableInconsistent, Object: t.Table, Severity: Warning,
			Text:   fmt.Sprintf("an erasure after a restore or an interrupted ALTER TABLE may have left table %s half changed: %s", t.Table, t.Findings),
			Advice: fmt.Sprintf("correct the rows, or drop the column or constraint; the table is checked again within 10 minutes. To accept it as it is, run CANCEL JOB %d", t.Job)})
	}
	return out
}
