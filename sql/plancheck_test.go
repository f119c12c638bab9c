package sql_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// check holds p against what package plan says of plans, and sends it through the codec.
func check(p *plan.Plan) error {
	b, err := plan.Marshal(p)
	if err != nil {
		return err
	}
	back, err := plan.Unmarshal(b)
	if err != nil {
		return err
	}
	if !reflect.DeepEqual(normal(p), normal(back)) {
		return fmt.Errorf("codec changed the plan:\n%s", b)
	}
	if again, err := plan.Marshal(back); err != nil || !bytes.Equal(b, again) {
		return fmt.Errorf("codec isn't stable: %v\n%s\n%s", err, b, again)
	}
	for i := range p.Stages {
		if err := checkStage(p, i); err != nil {
			return fmt.Errorf("stage %d: %w in %s", i, err, b)
		}
	}
	last := p.Stages[len(p.Stages)-1]
	schema := last.Ops[len(last.Ops)-1].Schema
	if p.RetainsChanges() || p.Stamped() && p.Order == nil { // an ad hoc query has extra columns only for its order
		schema = schema[:len(schema)-1]
	}
	if len(schema) != len(p.Output) && (len(schema) < len(p.Output) || slices.Max(p.Order) != len(schema)-1) {
		return fmt.Errorf("output %v of a stage with %v", p.Output, schema)
	}
	for i := range p.Output {
		if schema[i].Type != p.Output[i].Type {
			return fmt.Errorf("output %v of a stage with %v", p.Output, schema)
		}
	}
	return nil
}

// normal returns the plan's text, in which nil and empty slices that mean the same look the same.
func normal(p *plan.Plan) string {
	b, _ := json.Marshal(p)
	return strings.ReplaceAll(string(b), "null", "[]")
}

func checkStage(p *plan.Plan, i int) error {
	s := p.Stages[i]
	if (s.Exchange == nil) != (i == len(p.Stages)-1) {
		return errors.New("every stage but the last has an exchange")
	}
	for j := range s.Ops {
		op := &s.Ops[j]
		var in record.Schema
		var ins []record.Schema
		for _, k := range op.Inputs {
			if k >= j || k < 0 {
				return fmt.Errorf("operator %d reads %d", j, k)
			}
			ins = append(ins, s.Ops[k].Schema)
		}
		if op.HasTTL() && op.Kind != plan.OpJoin && op.Kind != plan.OpDeduplicate {
			stamp := op.TTL.Stamps[0]
			ins[0] = nil
			for c, field := range s.Ops[op.Inputs[0]].Schema {
				if c != stamp.Tick && c != stamp.Time {
					ins[0] = append(ins[0], field)
				}
			}
		}
		if len(ins) > 0 {
			in = ins[0]
		}
		if err := checkShape(&s, j, ins); err != nil {
			return fmt.Errorf("operator %d (%s): %w", j, op.Kind, err)
		}
		if err := checkOp(p, i, op, in); err != nil {
			return fmt.Errorf("operator %d (%s): %w", j, op.Kind, err)
		}
	}
	if s.Exchange != nil {
		for _, k := range s.Exchange.Key {
			if k < 0 || k >= len(s.Ops[len(s.Ops)-1].Schema) {
				return fmt.Errorf("exchange key %d", k)
			}
		}
	}
	return nil
}

func checkOp(p *plan.Plan, stage int, op *plan.Op, in record.Schema) error {
	col := func(i int, t record.Type) error {
		if i < 0 || i >= len(in) || t != record.Unknown && in[i].Type != t {
			return fmt.Errorf("column %d of %v, as %s", i, in, t)
		}
		return nil
	}
	switch op.Kind {
	case plan.OpScan:
		if len(op.Scan.Columns) != len(op.Schema) {
			return errors.New("columns are not the schema's")
		}
		for i, c := range op.Scan.Columns {
			if op.Schema[i].Name != c {
				return errors.New("columns are not the schema's")
			}
		}
	case plan.OpInput:
		from := p.Stages[op.Input.Stage]
		if op.Input.Stage >= stage || !reflect.DeepEqual(op.Schema, from.Ops[len(from.Ops)-1].Schema) {
			return errors.New("schema is not the input stage's")
		}
	case plan.OpFilter:
		if op.Filter.Pred.Type != record.Boolean || !reflect.DeepEqual(op.Schema, in) {
			return errors.New("predicate or schema")
		}
		return checkExpr(&op.Filter.Pred, in)
	case plan.OpProject:
		return checkRow(op.Project.Exprs, in, op.Schema)
	case plan.OpValues:
		for _, row := range op.Values.Rows {
			if err := checkRow(row, nil, op.Schema); err != nil {
				return err
			}
		}
	case plan.OpTumble:
		if w := op.Tumble.Watermark; w >= 0 {
			if err := col(w, record.TimestampTZ); err != nil || in[w].Name != plan.ColWatermark {
				return fmt.Errorf("watermark: %v", err)
			}
		}
		if op.Tumble.Size <= 0 || op.Tumble.Offset < 0 || op.Tumble.Offset >= op.Tumble.Size || len(op.Schema) != len(in)+2 {
			return errors.New("size, offset or schema")
		}
		return col(op.Tumble.Time, record.TimestampTZ)
	case plan.OpAggregate:
		return checkAggregate(op, in, col)
	case plan.OpEmitFinal:
		return col(op.EmitFinal.WindowEnd, record.TimestampTZ)
	case plan.OpSort:
		for _, k := range op.Sort.Keys {
			if err := col(k.Col, record.Unknown); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkAggregate(op *plan.Op, in record.Schema, col func(int, record.Type) error) error {
	a := op.Aggregate
	want, position := []record.Type{}, len(a.Keys)
	for i, k := range a.Keys {
		if err := col(k, op.Schema[i].Type); err != nil {
			return err
		}
		if a.Phase == plan.AggFinal && k != i {
			return errors.New("keys of phase final are not the first columns")
		}
		want = append(want, in[k].Type)
	}
	for _, g := range a.Aggs {
		partial := g.PartialTypes()
		switch {
		case a.Phase == plan.AggFinal:
			for _, t := range partial {
				if err := col(position, t); err != nil {
					return err
				}
				position++
			}
		case g.Func != plan.AggCountStar:
			if err := col(g.Arg, g.ArgType); err != nil {
				return err
			}
		}
		if t, ok := g.Func.Result(g.ArgType); !ok || t != g.Type {
			return fmt.Errorf("type of %s", g.Func)
		}
		if a.Phase == plan.AggPartial {
			want = append(want, partial...)
		} else {
			want = append(want, g.Type)
		}
	}
	if a.Phase == plan.AggPartial {
		want = append(want, record.BigInt)
	}
	if a.Phase == plan.AggFinal {
		if err := col(position, record.BigInt); err != nil {
			return err
		}
	}
	if len(want) != len(op.Schema) {
		return fmt.Errorf("schema %v, want %v", op.Schema, want)
	}
	for i := range want {
		if op.Schema[i].Type != want[i] {
			return fmt.Errorf("schema %v, want %v", op.Schema, want)
		}
	}
	return nil
}

func checkRow(exprs []plan.Expr, in, out record.Schema) error {
	if len(exprs) != len(out) {
		return errors.New("number of expressions")
	}
	for i := range exprs {
		if exprs[i].Type != out[i].Type {
			return fmt.Errorf("expression %d is of type %s, not %s", i, exprs[i].Type, out[i].Type)
		}
		if err := checkExpr(&exprs[i], in); err != nil {
			return err
		}
	}
	return nil
}

var signatures = func() map[string][]plan.Function {
	out := map[string][]plan.Function{}
	for _, f := range plan.Functions() {
		out[f.Name] = append(out[f.Name], f)
	}
	return out
}()

// columnsForArguments returns the body of a plan.ExprBind with columns from first on in the place of its arguments, which it counts.
func columnsForArguments(e plan.Expr, first int, count *int) plan.Expr {
	if e.Kind == plan.ExprArg {
		*count++
		e.Kind, e.Col = plan.ExprCol, first+e.Col
		return e
	}
	e.Args = slices.Clone(e.Args)
	for i := range e.Args {
		if e.Kind != plan.ExprBind || i < len(e.Args)-1 {
			e.Args[i] = columnsForArguments(e.Args[i], first, count)
		}
	}
	return e
}

// checkExpr holds types against what each kind of expression takes.
func checkExpr(e *plan.Expr, in record.Schema) error {
	if last := len(e.Args) - 1; e.Kind == plan.ExprBind && last > 0 { // whose body reads the others' values as it does columns
		all, names := slices.Clone(in), 0
		for i := range e.Args[:last] {
			if err := checkExpr(&e.Args[i], in); err != nil {
				return err
			}
			all = append(all, record.Field{Type: e.Args[i].Type})
		}
		body := columnsForArguments(e.Args[last], len(in), &names)
		if names == 0 || body.Type != e.Type {
			return fmt.Errorf("an expression binds values that it doesn't read, or is of type %s and not %s", body.Type, e.Type)
		}
		return checkExpr(&body, all)
	}
	for i := range e.Args {
		if err := checkExpr(&e.Args[i], in); err != nil {
			return err
		}
	}
	ok := e.Type != record.Unknown
	switch e.Kind {
	case plan.ExprCol:
		ok = ok && e.Col >= 0 && e.Col < len(in) && in[e.Col].Type == e.Type
	case plan.ExprConst:
		ok = ok && e.Const != nil && e.Const.Type == e.Type
	case plan.ExprSystem:
		ok = ok && e.Func != ""
	case plan.ExprCall:
		if t, volatile := plan.Volatile(e.Func); volatile {
			ok = ok && t == e.Type && len(e.Args) == 0
			break
		}
		ok = ok && slices.ContainsFunc(signatures[e.Func], func(f plan.Function) bool {
			if f.Result != e.Type || len(e.Args) != len(f.Args) && (!f.Variadic || len(e.Args) < len(f.Args)) {
				return false
			}
			for i := range e.Args {
				if e.Args[i].Type != f.Args[min(i, len(f.Args)-1)] {
					return false
				}
			}
			return true
		})
	case plan.ExprAnd, plan.ExprOr, plan.ExprNot:
		ok = ok && e.Type == record.Boolean && len(e.Args) > 0
		for _, a := range e.Args {
			ok = ok && a.Type == record.Boolean
		}
	case plan.ExprCase:
		ok = ok && len(e.Args)%2 == 1 && len(e.Args) > 2
		for i := range e.Args {
			want := e.Type
			if i%2 == 0 && i < len(e.Args)-1 {
				want = record.Boolean
			}
			ok = ok && e.Args[i].Type == want
		}
	case plan.ExprCoal:
		for _, a := range e.Args {
			ok = ok && a.Type == e.Type
		}
	case plan.ExprRow:
		ok = ok && e.Type == record.Row
	case plan.ExprField:
		ok = ok && len(e.Args) == 1 && e.Args[0].Type == record.Row && e.Type != record.Unknown
	case plan.ExprIsNil:
		ok = ok && e.Type == record.Boolean && len(e.Args) == 1
	case plan.ExprCast:
		ok = ok && len(e.Args) == 1 && plan.Castable(e.Args[0].Type, e.Type)
	case plan.ExprTick:
		ok = e.Type == record.BigInt
	case plan.ExprNow:
		ok = e.Type == record.TimestampTZ
	default:
		ok = false
	}
	if !ok {
		b, _ := json.Marshal(e)
		return fmt.Errorf("malformed expression over %v: %s", in, b)
	}
	return nil
}
