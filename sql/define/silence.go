package define

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// CheckSilence binds the condition of SILENCE over an alert's columns. It returns nil if there is no condition.
func CheckSilence(s *syntax.Silence, columns record.Schema) (*plan.Expr, error) {
	if s.Condition == "" {
		return nil, nil
	}
	cond, err := rowCondition(s.Src, s.Where, s.Alert, columns, "SILENCE")
	return &cond, err
}

// SilenceCondition is CheckSilence for a stored condition.
func SilenceCondition(text string, columns record.Schema) (*plan.Expr, error) {
	if text == "" {
		return nil, nil
	}
	cond, err := rowCondition(&syntax.Source{Text: text}, syntax.Span{To: len(text)}, "", columns, "SILENCE")
	return &cond, err
}
