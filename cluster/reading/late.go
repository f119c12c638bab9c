package reading

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/plan"
)

// DropsLate reports whether a query can omit rows that arrived behind the watermark of their stream.
func DropsLate(p *plan.Plan) bool {
	for i := range p.Stages {
		if leaf := LeafOf(&p.Stages[i]); leaf >= 0 && slices.Contains(p.Stages[i].Ops[leaf].Scan.Columns, plan.ColWatermark) {
			return true
		}
	}
	return false
}

// Warnings returns what the reader of a finished query must know about its result: dropped late rows, and the warnings of promql().
func (snap *Snapshot) Warnings() (all []string) {
	if snap.Late != nil && snap.Late.Load() > 0 {
		rows := fmt.Sprintf("%d late rows", snap.Late.Load())
		if snap.Late.Load() == 1 {
			rows = "1 late row"
		}
		all = append(all, "the query dropped "+rows+" that arrived behind the stream's watermark, as a materialized view would; "+
			"to include late rows, group by date_bin, or read the stream through a subquery that adds INTERVAL '0' to its event time")
	}
	if snap.System != nil {
		all = append(all, snap.System.Warnings()...)
	}
	return all
}

// resetLate begins an attempt at a query. The other queries of a statement, such as the checks of its constraints, keep the count.
func (snap *Snapshot) resetLate(p *plan.Plan) {
	if snap.Late != nil && DropsLate(p) {
		snap.Late.Store(0)
	}
}

func (snap *Snapshot) countLate(rows int64) {
	if snap.Late != nil && rows > 0 {
		snap.Late.Add(rows)
	}
}
