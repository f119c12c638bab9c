package plancache

import (
	"bytes"
	"math"
	"reflect"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/syntax"
)

// A statement with parameters is planned with their values, as only then it is known which row it looks for. But of most statements of programs the plans differ in these
// values alone. So a plan is made twice with values that nobody writes, of the same kind as those that came; where the two differ in nothing but the values, they
// are a template, which has places for others.

// Template is a plan with placeholders for values. It is immutable.
type Template struct {
	change *dml.Change // of INSERT, UPDATE and DELETE: the plan's; else nil
	plan   *plan.Plan
	consts []placeOf // constants of expressions
	keys   []keyPlace
}

// placeOf is a constant of the template, and which value takes its place.
type placeOf struct {
	at    *record.Value
	value int
}

// keyPlace is a column of the key that a scan looks for.
type keyPlace struct{ stage, op, column, value int }

// valueKind is what a plan may depend on besides the value itself: its type, and how large it is, as a column may be too small for it.
type valueKind struct {
	t    record.Type
	size int // of an integer bits, below 0 with a sign; of a text up to how many bytes it has
}

// kindsOf returns the kinds of values; not ok: one is of a type whose values a plan has in other forms too.
func kindsOf(values []record.Value) (out []valueKind, ok bool) {
	for _, v := range values {
		k := valueKind{t: v.Type}
		switch {
		case v.Null, bytes.HasSuffix(v.Bytes, []byte(" ")): // a comparison with a CHAR removes trailing spaces
			return nil, false
		case v.Type == record.BigInt:
			k.size = 64
			for _, bits := range []int{16, 32} {
				if limit := int64(1) << (bits - 1); v.Int >= -limit && v.Int < limit {
					k.size = bits
					break
				}
			}
			if v.Int < 0 {
				k.size = -k.size
			}
		case v.Type == record.Text || v.Type == record.Unknown:
			for k.size = 16; k.size < len(v.Bytes); k.size *= 4 {
			}
		default:
			return nil, false
		}
		out = append(out, k)
	}
	return out, len(out) > 0
}

// sample returns the i-th value of some kinds that nobody writes; seed makes others of them.
func sample(kinds []valueKind, i, seed int) record.Value {
	k, n := kinds[i], int64(1000*seed+i)
	switch k.size {
	case 16, 32, 64:
		if k.t == record.BigInt {
			return record.Value{Type: k.t, Int: math.MaxInt64>>(64-k.size) - n}
		}
	case -16, -32, -64:
		return record.Value{Type: k.t, Int: math.MinInt64>>(64+k.size) + n}
	}
	text := bytes.Repeat([]byte{'~'}, k.size)
	for at := 0; n > 0; at, n = at+1, n/10 {
		text[at] = byte('a' + n%10)
	}
	return record.Value{Type: k.t, Bytes: text}
}

func samples(kinds []valueKind, seed int) []record.Value {
	out := make([]record.Value, len(kinds))
	for i := range kinds {
		out[i] = sample(kinds, i, seed)
	}
	return out
}

// isSample reports whether v is the sample, which keeps its value when an untyped literal becomes text.
func isSample(v *record.Value, sample record.Value) bool {
	return !v.Null && sample.Int == v.Int && bytes.Equal(sample.Bytes, v.Bytes) && (sample.Type == v.Type || sample.Type == record.Unknown && v.Type == record.Text)
}

// sampling is the catalog for planning with samples. It rules out a template if the planner computes anything from a sample, because two samples
// can agree where real values differ: lower($1) is $1 for both, and $1 > 5 is true for both.
type sampling struct {
	asking
	values []record.Value
}

func (s sampling) note(v *record.Value) {
	if slices.ContainsFunc(s.values, func(sample record.Value) bool { return isSample(v, sample) }) {
		s.said.others = true
	}
}

// Fold implements tree.Folder. The arguments of e are constants.
func (s sampling) Fold(e *plan.Expr) (record.Value, error) {
	for i := range e.Args {
		if v := e.Args[i].Const; v != nil && !checksSize(e) {
			s.note(v)
		}
	}
	return s.asking.Fold(e)
}

// checksSize reports whether e only checks that a value fits a column. A sample is the largest value of its kind, so all others fit if it does.
func checksSize(e *plan.Expr) bool {
	if e.Func != "assign" {
		return false
	}
	declared := string(e.Args[1].Const.Bytes)
	return declared == "smallint" || declared == "integer" || strings.HasPrefix(declared, "character varying")
}

// SystemFunction implements SystemCatalog.
func (s sampling) SystemFunction(name string) *sql.SystemFunction {
	f := s.asking.SystemFunction(name)
	if f == nil {
		return nil
	}
	noting := *f
	noting.Call = func(args []record.Value) (record.Value, error) {
		for i := range args {
			s.note(&args[i])
		}
		return f.Call(args)
	}
	return &noting
}

// planned is what a statement with parameters is planned to.
type planned struct {
	change *dml.Change
	plan   *plan.Plan
}

// newTemplate returns the template of a statement, or nil, if its plan depends on its values in other ways.
func newTemplate(kinds []valueKind, makes func([]record.Value) (planned, error)) *Template {
	first := samples(kinds, 1)
	p, err := makes(first)
	if err != nil {
		return nil
	}
	t := &Template{change: p.change, plan: p.plan}
	found := make([]bool, len(kinds))
	t.look(first, found)
	if slices.Contains(found, false) {
		return nil // it went into something else
	}
	second := samples(kinds, 2)
	if p, err = makes(second); err != nil || !reflect.DeepEqual(p, t.with(second)) {
		return nil
	}
	return t
}

// look finds the places of values.
func (t *Template) look(values []record.Value, found []bool) {
	is := func(v *record.Value) int {
		i := slices.IndexFunc(values, func(sample record.Value) bool { return isSample(v, sample) })
		if i >= 0 {
			found[i] = true
		}
		return i
	}
	var in func(e *plan.Expr)
	in = func(e *plan.Expr) {
		if e.Const != nil {
			if i := is(e.Const); i >= 0 {
				t.consts = append(t.consts, placeOf{e.Const, i})
			}
		}
		for i := range e.Args {
			in(&e.Args[i])
		}
	}
	for i := range t.plan.Stages {
		for j := range t.plan.Stages[i].Ops {
			switch op := &t.plan.Stages[i].Ops[j]; op.Kind {
			case plan.OpScan:
				for k := range op.Scan.KeyPrefix {
					if at := is(&op.Scan.KeyPrefix[k]); at >= 0 {
						t.keys = append(t.keys, keyPlace{i, j, k, at})
					}
				}
			case plan.OpFilter:
				in(&op.Filter.Pred)
			case plan.OpProject:
				for k := range op.Project.Exprs {
					in(&op.Project.Exprs[k])
				}
			case plan.OpValues:
				for _, row := range op.Values.Rows {
					for k := range row {
						in(&row[k])
					}
				}
			}
		}
	}
}

// with returns the plan with values in their places. It shares with the template what has none.
func (t *Template) with(values []record.Value) planned {
	p := *t.plan
	p.Stages = slices.Clone(p.Stages)
	for i := range p.Stages {
		p.Stages[i].Ops = slices.Clone(p.Stages[i].Ops)
		for j := range p.Stages[i].Ops {
			switch op := &p.Stages[i].Ops[j]; op.Kind {
			case plan.OpFilter:
				if pred, other := t.expr(&op.Filter.Pred, values); other {
					op.Filter = &plan.Filter{Pred: pred}
				}
			case plan.OpProject:
				if exprs, other := t.exprs(op.Project.Exprs, values); other {
					op.Project = &plan.Project{Exprs: exprs}
				}
			case plan.OpValues:
				rows := make([][]plan.Expr, len(op.Values.Rows))
				for k, row := range op.Values.Rows {
					rows[k], _ = t.exprs(row, values)
				}
				op.Values = &plan.Values{Rows: rows}
			}
		}
	}
	for _, k := range t.keys {
		op := &p.Stages[k.stage].Ops[k.op]
		if op.Scan == t.plan.Stages[k.stage].Ops[k.op].Scan {
			scan := *op.Scan
			scan.KeyPrefix = slices.Clone(scan.KeyPrefix)
			op.Scan = &scan
		}
		op.Scan.KeyPrefix[k.column] = valueFor(op.Scan.KeyPrefix[k.column], values[k.value])
	}
	if t.change == nil {
		return planned{plan: &p}
	}
	ch := *t.change
	ch.Plan = &p
	return planned{change: &ch, plan: &p}
}

// valueFor is a value of the type that its place has.
func valueFor(place, v record.Value) record.Value {
	v.Type = place.Type
	return v
}

func (t *Template) exprs(all []plan.Expr, values []record.Value) (out []plan.Expr, other bool) {
	out = all
	for i := range all {
		e, changed := t.expr(&all[i], values)
		if !changed {
			continue
		}
		if !other {
			out, other = slices.Clone(all), true
		}
		out[i] = e
	}
	return out, other
}

// expr returns an expression with values in their places; not other: it has none.
func (t *Template) expr(e *plan.Expr, values []record.Value) (out plan.Expr, other bool) {
	out = *e
	if e.Const != nil {
		for _, p := range t.consts {
			if p.at == e.Const {
				v := valueFor(*e.Const, values[p.value])
				out.Const = &v
				return out, true
			}
		}
	}
	if len(e.Args) > 0 {
		out.Args, other = t.exprs(e.Args, values)
	}
	return out, other
}

// PlanChange is a cached dml.PlanChange.
func (k *Cache) PlanChange(s syntax.Statement, c sql.Catalog) (*dml.Change, error) {
	p, err := k.planBound(s, c, func(s syntax.Statement, c sql.Catalog) (planned, error) {
		ch, err := dml.PlanChange(s, c)
		if err != nil {
			return planned{}, err
		}
		return planned{ch, ch.Plan}, nil
	})
	return p.change, err
}

// planBound plans a statement by its template, if it has one.
func (k *Cache) planBound(s syntax.Statement, c sql.Catalog, makes func(syntax.Statement, sql.Catalog) (planned, error)) (planned, error) {
	if p, ok := k.fromTemplate(s, c, makes); ok {
		return p, nil
	}
	p, err := makes(s, c)
	if bound := syntax.BoundOf(s); err != nil && bound != nil && bound.Written != nil {
		written, perr := bound.Written()
		if perr != nil {
			return p, perr
		}
		return makes(written, c) // so that the error tells the place in the client's text
	}
	return p, err
}

// madeTemplate is what was made for whoever gets the same answers, and has values of the same kinds.
type madeTemplate struct {
	of    *answers
	kinds []valueKind
	it    *Template // nil: there is none
}

// bindWritten is compile.WithValues for a statement whose client has written the values into its text.
func bindWritten(s syntax.Statement, values []record.Value, text string, written func() (syntax.Statement, error)) syntax.Statement {
	s = compile.WithValues(s, values)
	bound := syntax.BoundOf(s)
	bound.Text, bound.Written = text, written
	return s
}

// maxTemplates bounds those of one statement: for other kinds of values, and for who gets other answers.
const maxTemplates = 8

// fromTemplate plans a statement that compile.WithValues has given values. Not ok: it has to be planned as any other.
func (k *Cache) fromTemplate(s syntax.Statement, c sql.Catalog, makes func(syntax.Statement, sql.Catalog) (planned, error)) (planned, bool) {
	bound := syntax.BoundOf(s)
	asked, whole := c.(sessionCatalog)
	if bound == nil || !whole {
		return planned{}, false
	}
	of, values := bound.Of, syntax.ValuesOf(s)
	kinds, ok := kindsOf(values)
	if !ok {
		return planned{}, false
	}
	tree, m := k.findTemplate(of, kinds, asked)
	if tree == nil || m != nil && m.it == nil {
		return planned{}, false
	}
	if m != nil {
		out := m.it.with(values)
		if invariants.Enabled {
			if now, err := makes(s, m.of.withSizes(asked)); err == nil && !reflect.DeepEqual(now, out) && m.of.hold(asked) {
				invariants.Failed("the plan from a statement's template differs from its actual plan: %+v, %+v", now, out)
			}
		}
		return out, true
	}
	var said *answers
	t := newTemplate(kinds, func(values []record.Value) (planned, error) {
		said = &answers{locale: asked.Locale()}
		return makes(compile.WithValues(of, values), sampling{asking{asked, said}, values})
	})
	if said.others {
		t = nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(tree.templates) == maxTemplates {
		tree.templates = tree.templates[1:]
	}
	tree.templates = append(slices.Clip(tree.templates), madeTemplate{said, kinds, t}) // others read the slice
	return planned{}, false
}

// findTemplate returns a statement's cache entry, and what it has for these kinds of values and this catalog. Either may be nil.
func (k *Cache) findTemplate(of syntax.Statement, kinds []valueKind, c sessionCatalog) (*cachedTree, *madeTemplate) {
	k.mu.Lock()
	tree := k.trees[of]
	var there []madeTemplate
	if tree != nil {
		there = tree.templates
	}
	k.mu.Unlock()
	for i := range there {
		if m := &there[i]; slices.Equal(m.kinds, kinds) && m.of.hold(c) {
			return tree, m
		}
	}
	return tree, nil
}

// TemplateOf returns the template from which PlanSelect or PlanChange would copy a statement's plan, or nil. It checks privileges as planning does.
func (k *Cache) TemplateOf(s syntax.Statement, c sql.Catalog) *Template {
	asked, whole := c.(sessionCatalog)
	bound := syntax.BoundOf(s)
	if kinds, ok := kindsOf(syntax.ValuesOf(s)); ok && whole && bound != nil {
		if _, m := k.findTemplate(bound.Of, kinds, asked); m != nil {
			return m.it
		}
	}
	return nil
}

// Plan returns the template's plan, which has a distinct sample in place of each value. It must not be modified.
func (t *Template) Plan() *plan.Plan { return t.plan }

// Change returns the change whose plan is Plan, or nil for a query. It must not be modified.
func (t *Template) Change() *dml.Change { return t.change }

// Parameter returns the position of the value that replaces a constant of Plan, or -1 if the constant stays.
func (t *Template) Parameter(constant *record.Value) int {
	if i := slices.IndexFunc(t.consts, func(p placeOf) bool { return p.at == constant }); i >= 0 {
		return t.consts[i].value
	}
	return -1
}

// FirstKey returns the key prefix of the scan with which the plan begins, with the values in their places.
func (t *Template) FirstKey(values []record.Value) []record.Value {
	key := slices.Clone(t.plan.Stages[0].Ops[0].Scan.KeyPrefix)
	for _, k := range t.keys {
		if k.stage == 0 && k.op == 0 {
			key[k.column] = valueFor(key[k.column], values[k.value])
		}
	}
	return key
}
