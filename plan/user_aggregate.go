package plan

import "github.com/millrace/millrace/record"

// AggUser is an aggregate that CREATE AGGREGATE defined. Agg.Fold has its definition, and Agg.Const its signature.
const AggUser AggFunc = "user"

// Fold defines an aggregate by a state transition, with PostgreSQL's semantics. The rows are folded in Agg.Order and then in
// the order of the arguments; in a Window, in the window's order. If a step fails, so does the aggregate's result.
type Fold struct {
	Init  record.Value `json:"init"`  // the state before the first row
	Step  Expr         `json:"step"`  // the next state; column 0 is the state, and the arguments follow
	Final Expr         `json:"final"` // the result; column 0 is the state
	// Strict skips rows with a NULL argument. If Init is NULL, the first argument of the first remaining row becomes the state.
	Strict bool `json:"strict,omitempty"`
}

func (f *Fold) exprs() []*Expr {
	if f == nil {
		return nil
	}
	return []*Expr{&f.Step, &f.Final}
}

// IsRunningFold reports whether f is a user-defined aggregate over all rows up to the current one. A Window that has only such
// functions resumes from stored states instead of reading the whole partition.
func (f *WindowFunc) IsRunningFold() bool {
	return f.Agg != nil && f.Agg.Func == AggUser && f.Frame.IsRunning()
}

// IsRunning reports whether the frame is UNBOUNDED PRECEDING AND CURRENT ROW.
func (f Frame) IsRunning() bool { return f.Start.Unbounded && f.End == FrameBound{} && f.Exclude == "" }
