package reading

import (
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
