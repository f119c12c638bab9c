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
func (l *Layout) Warnings() (all []string) {
	if l.Late != nil && l.Late.Load() > 0 {
		rows := fmt.Sprintf("%d late rows", l.Late.Load())
		if l.Late.Load() == 1 {
			rows = "1 late row"
		}
		all = append(all, "the query dropped "+rows+" that arrived behind the stream's watermark, as a materialized view would; "+
			"to include late rows, group by date_bin, or read the stream through a subquery that adds INTERVAL '0' to its event time")
	}
	if l.System != nil {
		all = append(all, l.System.Warnings()...)
	}
	return all
}

// resetLate begins an attempt at a query. The other queries of a statement, such as the checks of its constraints, keep the count.
func (l *Layout) resetLate(p *plan.Plan) {
	if l.Late != nil && DropsLate(p) {
		l.Late.Store(0)
	}
}

func (l *Layout) countLate(rows int64) {
	if l.Late != nil && rows > 0 {
		l.Late.Add(rows)
	}
}
