package plan

import (
	"bytes"
	"strings"
)

// HasCorrection reports whether Expr.Corrected changes a function. With it, the character classes and word boundaries of regular expressions
// follow Unicode, and lookaround and back references are allowed. plainto_tsquery treats a term such as 10.0.3.7 as a phrase, and to_tsquery accepts
// all operators.
//
// Unlike a revision (see Revise), it does not depend on the mode of evaluation, so it also protects constraints and the states of user-defined aggregates.
func HasCorrection(function string) bool {
	return strings.HasPrefix(function, "regexp_") || function == TextSearch || strings.HasPrefix(function, "jsonb_path_") || strings.HasPrefix(function, "json_path_")
}

// Downgrade returns an encoded plan without the options that 0.4.0 lacks, so that a plan of that release can be compared with a new one.
// It returns an invalid plan unchanged.
func Downgrade(encoded []byte) []byte {
	has := func(option string) bool { return bytes.Contains(encoded, []byte(`"`+option+`":`)) }
	if !has("corrected") && !has("runs") && !has("calendar") {
		return encoded
	}
	p, err := Unmarshal(encoded)
	if err != nil {
		return encoded
	}
	p.eachOp((*Op).downgrade)
	out, err := Marshal(p)
	if err != nil {
		return encoded
	}
	return out
}

func (op *Op) downgrade() {
	exprs := op.exprs()
	if op.Unnest != nil {
		op.Unnest.Corrected = false
	}
	if op.Window != nil {
		for i := range op.Window.Funcs {
			op.Window.Funcs[i].Frame.Calendar = false
		}
	}
	if op.Aggregate != nil {
		for i, a := range op.Aggregate.Aggs {
			op.Aggregate.Aggs[i].Runs, exprs = false, append(exprs, a.Fold.exprs()...)
		}
	}
	for _, e := range exprs {
		e.downgrade()
	}
}

func (e *Expr) downgrade() {
	e.Corrected = false
	for i := range e.Args {
		e.Args[i].downgrade()
	}
}

// SetLenient sets Op.Lenient in all operators of an ad hoc plan, so that it holds however the plan is divided among nodes.
func (p *Plan) SetLenient() { p.eachOp(func(op *Op) { op.Lenient = true }) }

// eachOp visits all operators, including nested ones.
func (p *Plan) eachOp(visit func(*Op)) {
	var all func(ops []Op)
	all = func(ops []Op) {
		for i := range ops {
			visit(&ops[i])
			all(ops[i].nested())
		}
	}
	for _, s := range p.Stages {
		all(s.Ops)
	}
}
