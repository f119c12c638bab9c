package console

import (
	"time"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/explain"
)

// operatorLine is an operator in the table of its stage.
type operatorLine struct {
	explain.OpText
	Rows  uint64  // that it has produced
	CPU   string  // since its node started running it
	Share float64 // of the CPU time of all operators of the view
}

// operatorLines returns the operators of a stage. total is the CPU time of the view, in nanoseconds.
func operatorLines(texts []explain.OpText, st *internalv1.StageStats, total uint64) []operatorLine {
	lines := make([]operatorLine, len(texts))
	for op, text := range texts {
		lines[op] = operatorLine{OpText: text, Rows: opRows(st, op), CPU: noValue}
		if op < len(st.OpNs) && st.OpNs[op] > 0 {
			lines[op].CPU, lines[op].Share = span(time.Duration(st.OpNs[op])), float64(st.OpNs[op])/float64(total)
		}
	}
	return lines
}

// cpuTime returns the CPU time of all operators of some stages, in nanoseconds.
func cpuTime(stages []*internalv1.StageStats) (total uint64) {
	for _, st := range stages {
		for _, ns := range st.OpNs {
			total += ns
		}
	}
	return total
}
