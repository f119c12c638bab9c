package inherit

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// A term describes how a column is computed, regardless of its name and position. Where two operators have the same rows, their columns with the
// same ID have the same values.
type term struct {
	id  string
	typ record.Type

	// An expression has its node without arguments, and these. Other terms are opaque.
	node *plan.Expr
	args []*term

	// The grouping that has the term as an output column, if any.
	of     *node
	column int
	isNull bool // it is NULL in all rows that exist at the tick of the transfer

	countsRows bool // it is the number of all rows of a group, and therefore at least 1
	delays     bool // it is the condition of an EmitFinal or a Retain, which decides only when a row is visible

	was *term // of a converted column of a stream: the column with its old type

	// Of a STRUCT that has gained fields: the same value without them, and the fields that it had.
	shorter       *term
	shorterFields record.Schema
}

// castOf returns the term for the cast of another one.
func castOf(from *term, to record.Type) *term {
	return termOf(&plan.Expr{Kind: plan.ExprCast, Type: to, Args: []plan.Expr{columnExpr(0, from.typ)}}, []*term{from}, nil)
}

// convertedFrom lets a column be computed from its old values. It keeps its ID, because a cast may give another scale than the stream does.
func (t *term) convertedFrom(was *term) {
	cast := castOf(was, t.typ)
	t.node, t.args, t.was = cast.node, cast.args, was
}

// wasKey reports whether t is the converted form of old, with the same equal values and the same text. A single key is partitioned by that text.
func (t *term) wasKey(old *term) bool {
	return t.was != nil && t.was.id == old.id && old.typ != record.Numeric && t.typ != record.Timestamp
}

// MarshalJSON makes digest identify a term by its ID.
func (t *term) MarshalJSON() ([]byte, error) { return json.Marshal(t.id) }

// digest returns an ID for some values, which must be parts of plans or terms.
func digest(parts ...any) string {
	h := sha256.New()
	if err := json.NewEncoder(h).Encode(parts); err != nil {
		return fmt.Sprintf("%p", &parts) // equal to nothing, so that nothing is kept
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}

func opaque(typ record.Type, parts ...any) *term { return &term{id: digest(typ, parts), typ: typ} }

func constant(v record.Value) *term {
	return termOf(&plan.Expr{Kind: plan.ExprConst, Type: v.Type, Const: &v}, nil, nil)
}

// termOf returns the term of an expression over some columns. locale is that of the enclosing expression.
func termOf(e *plan.Expr, columns []*term, locale *record.Locale) *term {
	switch {
	case e == nil:
		return nil
	case e.Kind == plan.ExprCol:
		return columns[e.Col]
	}
	node := *e
	if node.Args = nil; node.Locale == nil && e.Kind != plan.ExprConst {
		node.Locale = locale
	}
	t := &term{typ: e.Type, node: &node}
	for i := range e.Args {
		t.args = append(t.args, termOf(&e.Args[i], columns, node.Locale))
	}
	t.id = digest(&node, t.args)
	// A field that a STRUCT has always had is the same value as before, unless it is a STRUCT that may have gained fields itself.
	if e.Kind == plan.ExprField && e.Col < len(t.args[0].shorterFields) {
		row := t.args[0]
		before := termOf(&plan.Expr{Kind: e.Kind, Type: e.Type, Col: e.Col, Locale: node.Locale, Args: []plan.Expr{columnExpr(0, row.typ)}}, []*term{row.shorter}, nil)
		if e.Type.Elem() != record.Row {
			return before
		}
		t.shorter, t.shorterFields = before, row.shorterFields[e.Col].Declared.Fields
	}
	return t
}

// pick returns some of the columns. A negative index gives nil.
func pick(columns []*term, indexes ...int) (out []*term) {
	for _, i := range indexes {
		if out = append(out, nil); i >= 0 {
			out[len(out)-1] = columns[i]
		}
	}
	return out
}

func indexOf(columns []*term, t *term) int {
	return slices.IndexFunc(columns, func(c *term) bool { return c.id == t.id })
}

// leaves returns the distinct opaque terms from which t is computed, in order.
func (t *term) leaves() (out []*term) {
	seen := map[string]bool{}
	var visit func(t *term)
	visit = func(t *term) {
		if seen[t.id] {
			return
		}
		if seen[t.id] = true; t.node == nil {
			out = append(out, t)
		}
		for _, arg := range t.args {
			visit(arg)
		}
	}
	visit(t)
	return out
}

// followsFrom reports whether a condition is true whenever another one is. It recognizes stricter comparisons with constants.
func (t *term) followsFrom(other *term) bool {
	if t.id == other.id {
		return true
	}
	value, side, limit := t.bound()
	otherValue, otherSide, otherLimit := other.bound()
	if side == 0 || side != otherSide || value.id != otherValue.id {
		return false
	}
	order := side * record.Compare(otherLimit, limit)
	return order > 0 || order == 0 && (t.node.Func == "ge" || t.node.Func == "le")
}

// bound returns the number that a condition compares with a constant. side is 1 for a lower limit, -1 for an upper one, and otherwise 0.
func (t *term) bound() (value *term, side int, limit record.Value) {
	if len(t.args) != 2 || !slices.Contains([]record.Type{record.BigInt, record.Numeric, record.Double}, t.args[0].typ) {
		return nil, 0, limit
	}
	e, _ := (&rewriter{columns: t.args[:1]}).rewrite(t, nil) // the zero expression is no comparison
	op, limit, _ := compared(&e, 0)
	return t.args[0], map[string]int{"gt": 1, "ge": 1, "lt": -1, "le": -1}[op], limit
}

// alwaysHolds reports whether a condition only requires that a group has a row.
func (t *term) alwaysHolds() bool {
	value, side, limit := t.bound()
	return side > 0 && value.countsRows && (limit.Int < 1 || limit.Int == 1 && t.node.Func == "ge")
}

// rowSet describes which rows an operator has: those of base that satisfy all conditions.
type rowSet struct {
	base       string
	conditions []*term // ordered by ID
}

func (r rowSet) id() string { return digest(r.base, append([]*term{}, r.conditions...)) } // nil is the same as empty

// where returns the rows that also satisfy a condition.
func (r rowSet) where(condition *term) rowSet {
	if condition.node != nil && condition.node.Kind == plan.ExprAnd {
		for _, part := range condition.args {
			r = r.where(part)
		}
		return r
	}
	if at, found := slices.BinarySearchFunc(r.conditions, condition, func(a, b *term) int { return strings.Compare(a.id, b.id) }); !found && !condition.alwaysHolds() {
		r.conditions = slices.Insert(slices.Clone(r.conditions), at, condition)
	}
	return r
}

// splitBy returns the conditions that depend only on some keys, and the rows without these conditions.
func (r rowSet) splitBy(keys []*term) (onKeys []*term, others rowSet) {
	// Equal keys such as 1.5 and 1.50 could give different answers.
	r.conditions, keys = slices.Clone(r.conditions), slices.DeleteFunc(slices.Clone(keys), func(t *term) bool { return t.typ.HasForms() })
	r.conditions = slices.DeleteFunc(r.conditions, func(c *term) bool {
		_, ok := (&rewriter{columns: keys}).rewrite(c, nil)
		if ok = ok && len(keys) > 0; ok {
			onKeys = append(onKeys, c)
		}
		return ok
	})
	return onKeys, r
}

// placement describes in which partition each row is.
type placement struct {
	kind string
	keys []*term
}

func (p placement) id() string {
	if len(p.keys) == 1 && p.keys[0].wasKey(p.keys[0].was) {
		return digest(p.kind, []*term{p.keys[0].was})
	}
	return digest(p.kind, p.keys)
}

// maxMappingNodes bounds the expressions of a Mapping. Terms share their arguments, so a small term can stand for a huge expression.
const maxMappingNodes = 10_000

// rewriter expresses terms by the columns of old rows.
type rewriter struct {
	columns  []*term
	nodes    int
	usedNull bool // some expression depends on a term with isNull
}

// rewrite returns false if the columns do not determine t. locale is that of the enclosing expression.
func (r *rewriter) rewrite(t *term, locale *record.Locale) (plan.Expr, bool) {
	r.nodes++
	if at := indexOf(r.columns, t); at >= 0 {
		return columnExpr(at, t.typ), true
	}
	if t.isNull {
		r.usedNull = true
		return nullExpr(t.typ), true
	}
	// An expression cannot return to the standard locale inside another one.
	if t.node == nil || r.nodes > maxMappingNodes || locale != nil && t.node.Locale == nil && t.node.Kind != plan.ExprConst {
		return plan.Expr{}, false
	}
	e := *t.node
	for _, arg := range t.args {
		rewritten, ok := r.rewrite(arg, e.Locale)
		if !ok {
			return plan.Expr{}, false
		}
		e.Args = append(e.Args, rewritten)
	}
	return e, true
}

func columnExpr(at int, typ record.Type) plan.Expr {
	return plan.Expr{Kind: plan.ExprCol, Type: typ, Col: at}
}

func nullExpr(typ record.Type) plan.Expr {
	return plan.Expr{Kind: plan.ExprConst, Type: typ, Const: &record.Value{Type: typ, Null: true}}
}

// derive returns the mapping that computes the rows of to from those of from, or nil. It computes only the first columns of to, and leaves those
// NULL that need does not mark. need may be nil.
func derive(from, to relation, columns int, need []bool) *Mapping {
	if from.rows.base != to.rows.base || from.place.id() != to.place.id() ||
		slices.ContainsFunc(from.rows.conditions, func(c *term) bool { return !slices.ContainsFunc(to.rows.conditions, c.followsFrom) }) {
		return nil
	}
	r, m := rewriter{columns: from.cols}, &Mapping{}
	var conditions []plan.Expr
	for _, c := range to.rows.conditions {
		if indexOf(from.rows.conditions, c) >= 0 {
			continue
		}
		e, ok := r.rewrite(c, nil)
		if !ok || r.usedNull { // a condition on a new aggregate would remove all closed windows
			return nil
		}
		conditions = append(conditions, e)
	}
	if len(conditions) == 1 {
		m.Filter = &conditions[0]
	} else if len(conditions) > 1 {
		m.Filter = &plan.Expr{Kind: plan.ExprAnd, Type: record.Boolean, Args: conditions}
	}
	for i, t := range to.cols[:columns] {
		e, ok := nullExpr(t.typ), true
		if need == nil || need[i] {
			e, ok = r.rewrite(t, nil)
		}
		if !ok {
			return nil
		}
		m.Exprs = append(m.Exprs, e)
	}
	return m
}
