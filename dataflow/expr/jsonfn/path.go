package jsonfn

import (
	"regexp"
	"strconv"

	"github.com/millrace/millrace/dataflow/are"
	"github.com/millrace/millrace/dataflow/expr/mathfn"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan/jsonpath"
	"github.com/millrace/millrace/record"
)

// pathRun is one run of an SQL/JSON path over a document. It follows PostgreSQL's jsonpath_exec.c step by step, as what comes
// out of the lax mode and of errors that are kept silent depends on the order of things.
type pathRun struct {
	strict  bool
	zones   bool // times without a zone may be compared with those that have one
	vars    []byte
	throw   bool // structural and numeric errors end the run; else they make a pathFailed that predicates take for unknown
	lenient bool // a missing member or element is no error
	root    pathValue
	current pathValue // @
	size    int       // of the array around, for last
	bases   []int     // see keyValue
	work    int       // done so far, of maxPathWork
	err     error     // why the run ended

	zone     *record.Locale                 // with zones: the zone of a date or timestamp that has none; nil for UTC
	patterns map[*regexp.Regexp]*are.Regexp // the Unicode forms of the current path's patterns; nil for one that needs none
}

// maxPathWork bounds what a path does for one row, in about nanoseconds: .** over a document that nests, or predicates over
// all pairs of two lists, take any time otherwise.
const maxPathWork = 1 << 28

// What steps cost. A value that is kept has memory too: a run keeps at most a million.
const (
	pathStepWork   = 64
	pathNumberWork = 512
	pathKeptWork   = 256
)

var errPathWork = fault.SQL(fault.TooLarge, "54001", "JSON path evaluation exceeds the work limit for one document")

// pathValue is an item that a path has reached.
type pathValue struct {
	json []byte    // canonical text, a part of the document's where it stands in there; nil: it is time
	time *pathTime // from datetime()
	base int32     // the document it stands in, as an index of bases
}

// pathValues collects items.
type pathValues struct{ list []pathValue }

// pathStatus is what became of a step: PostgreSQL's JsonPathExecResult.
type pathStatus uint8

const (
	pathNone pathStatus = iota
	pathFound
	pathFailed
)

// over runs p over doc and puts what it finds into found; nil: only whether there is something is asked.
func (r *pathRun) over(p *jsonpath.Path, doc []byte, found *pathValues) (pathStatus, error) {
	r.strict, r.lenient, r.size, r.work, r.err = p.Strict, !p.Strict, -1, 0, nil
	r.bases = append(r.bases[:0], cap(doc), cap(r.vars))
	r.root = pathValue{json: doc}
	r.current = r.root
	return r.exists(p.Root, r.root, found), r.err
}

// exists runs p over v. An error in the strict mode counts behind the first item, too: so all are found then.
func (r *pathRun) exists(p *jsonpath.Item, v pathValue, found *pathValues) pathStatus {
	if found != nil || !r.strict {
		return r.step(p, v, found, !r.strict)
	}
	var all pathValues
	s := r.step(p, v, &all, false)
	if s != pathFailed {
		s = pathNone
		if len(all.list) > 0 {
			s = pathFound
		}
	}
	return s
}

// spend tells whether the run may go on, after work more.
func (r *pathRun) spend(work int) bool {
	if r.err != nil {
		return false
	}
	if r.work += work; r.work > maxPathWork {
		r.err = errPathWork
		return false
	}
	return true
}

// fail is an error that the silent argument suppresses.
func (r *pathRun) fail(state, format string, args ...any) pathStatus {
	if r.throw && r.err == nil {
		r.err = fault.SQL(fault.Invalid, state, format, args...)
	}
	return pathFailed
}

// mismatch is fail where the lax mode gives nothing.
func (r *pathRun) mismatch(state, format string, args ...any) pathStatus {
	if r.lenient {
		return pathNone
	}
	return r.fail(state, format, args...)
}

// ended tells whether a step that gave s is the last one: it failed, or found the one item that is asked for.
func ended(s pathStatus, found *pathValues) bool {
	return s == pathFailed || s == pathFound && found == nil
}

// next passes v on to what follows p; at the end it is a result.
func (r *pathRun) next(p *jsonpath.Item, v pathValue, found *pathValues) pathStatus {
	if p.Next != nil {
		return r.step(p.Next, v, found, !r.strict)
	}
	return r.keep(v, found)
}

func (r *pathRun) keep(v pathValue, found *pathValues) pathStatus {
	if found != nil {
		if !r.spend(pathKeptWork) {
			return pathFailed
		}
		found.list = append(found.list, v)
	}
	return pathFound
}

// step does what p says with v. An array is unwrapped first where p wants something else, if unwrap.
func (r *pathRun) step(p *jsonpath.Item, v pathValue, found *pathValues, unwrap bool) pathStatus {
	if !r.spend(pathStepWork) {
		return pathFailed
	}
	if p.Op.IsPredicate() {
		return r.next(p, truthValue(r.test(p, v)), found)
	}
	kind := v.kind()
	if unwrap && kind == '[' && unwraps(p.Op) {
		return r.each(p, v, found, false)
	}
	switch p.Op {
	case jsonpath.Root:
		return r.next(p, r.root, found)
	case jsonpath.Current:
		return r.next(p, r.current, found)
	case jsonpath.Constant:
		return r.next(p, pathValue{json: p.Value}, found)
	case jsonpath.Variable:
		return r.variable(p, found)
	case jsonpath.Last:
		return r.next(p, pathInt(r.size-1), found)
	case jsonpath.Key:
		return r.key(p, v, found)
	case jsonpath.AnyKey:
		if kind != '{' {
			return r.mismatch("2203C", "jsonpath wildcard member accessor can only be applied to an object")
		}
		return r.each(p.Next, v, found, !r.strict)
	case jsonpath.AnyArray:
		if kind == '[' {
			return r.each(p.Next, v, found, !r.strict)
		}
		if !r.strict {
			return r.next(p, v, found)
		}
		return r.mismatch("22039", "jsonpath wildcard array accessor can only be applied to an array")
	case jsonpath.Index:
		return r.index(p, v, found)
	case jsonpath.Any:
		return r.any(p, v, found)
	case jsonpath.Filter:
		// @ means v within the filter alone: filters nest.
		around := r.current
		r.current = v
		holds := r.test(p.Left, v)
		if r.current = around; holds != pathTrue {
			return pathNone
		}
		return r.next(p, v, found)
	case jsonpath.Add, jsonpath.Sub, jsonpath.Mul, jsonpath.Div, jsonpath.Mod:
		return r.arithmetic(p, v, found)
	case jsonpath.Plus, jsonpath.Minus:
		return r.sign(p, v, found)
	}
	return r.method(p, v, found)
}

// unwraps tells whether the lax mode applies o to an array's elements rather than to the array.
func unwraps(o jsonpath.Op) bool {
	switch o {
	case jsonpath.Key, jsonpath.AnyKey, jsonpath.Filter, jsonpath.Abs, jsonpath.Floor, jsonpath.Ceiling, jsonpath.Double, jsonpath.Datetime, jsonpath.KeyValue:
		return true
	}
	return false
}

// variable looks a variable up. The operators @? and @@ have none: there each is null.
func (r *pathRun) variable(p *jsonpath.Item, found *pathValues) pathStatus {
	if r.vars == nil {
		return r.next(p, pathValue{json: jsonNull}, found)
	}
	if !r.spend(len(r.vars)) {
		return pathFailed
	}
	v := jsonField(r.vars, []byte(p.Text))
	if v == nil {
		r.err = fault.SQL(fault.Invalid, "42704", "could not find jsonpath variable %q", p.Text)
		return pathFailed
	}
	return r.next(p, pathValue{json: v, base: 1}, found)
}

func (r *pathRun) key(p *jsonpath.Item, v pathValue, found *pathValues) pathStatus {
	if v.kind() != '{' {
		return r.mismatch("2203A", "jsonpath member accessor can only be applied to an object")
	}
	if !r.spend(len(v.json)) {
		return pathFailed
	}
	value := jsonField(v.json, []byte(p.Text))
	if value == nil {
		return r.mismatch("2203A", "JSON object does not contain key %q", p.Text)
	}
	return r.next(p, pathValue{json: value, base: v.base}, found)
}

// each does p with every element or member's value of v; nil: they are the results.
func (r *pathRun) each(p *jsonpath.Item, v pathValue, found *pathValues, unwrap bool) pathStatus {
	return r.descend(&descent{p: p, found: found, first: 1, last: 1, unwrap: unwrap}, v, 1)
}

// descent applies the rest of a path to the values that are nested in another one, from the level first to the level last.
type descent struct {
	p           *jsonpath.Item
	found       *pathValues
	first, last uint32
	lenient     bool
	unwrap      bool
}

func (r *pathRun) descend(d *descent, v pathValue, level uint32) pathStatus {
	status := pathNone
	if level > d.last {
		return status
	}
	visit := func(json []byte) bool {
		if !r.spend(pathStepWork + len(json)) {
			status = pathFailed
			return false
		}
		inner := pathValue{json: json, base: v.base}
		holds := json[0] == '{' || json[0] == '['
		if level >= d.first || d.first == jsonpath.Leaves && d.last == jsonpath.Leaves && !holds {
			if s := r.visit(d, inner); s != pathNone {
				status = s
			}
			if ended(status, d.found) {
				return false
			}
		}
		if level < d.last && holds {
			if s := r.descend(d, inner, level+1); s != pathNone {
				status = s
			}
		}
		return !ended(status, d.found)
	}
	if v.json[0] == '[' {
		eachElement(v.json, visit)
	} else {
		eachMember(v.json, func(_, value []byte) bool { return visit(value) })
	}
	return status
}

func (r *pathRun) visit(d *descent, v pathValue) pathStatus {
	if d.p == nil {
		return r.keep(v, d.found)
	}
	around := r.lenient
	r.lenient = around || d.lenient
	s := r.step(d.p, v, d.found, d.unwrap)
	r.lenient = around
	return s
}

// any is .**, which has v itself as level 0.
func (r *pathRun) any(p *jsonpath.Item, v pathValue, found *pathValues) pathStatus {
	status := pathNone
	if p.First == 0 {
		around := r.lenient
		r.lenient = true
		status = r.next(p, v, found)
		r.lenient = around
		if ended(status, found) {
			return status
		}
	}
	if k := v.kind(); k != '{' && k != '[' {
		return status
	}
	d := descent{p: p.Next, found: found, first: p.First, last: p.Last, lenient: true, unwrap: !r.strict}
	if s := r.descend(&d, v, 1); s != pathNone {
		status = s
	}
	return status
}

// index is [subscripts]. The lax mode takes anything but an array for an array of one.
func (r *pathRun) index(p *jsonpath.Item, v pathValue, found *pathValues) pathStatus {
	single := v.kind() != '['
	if single && r.strict {
		return r.mismatch("22039", "jsonpath array accessor can only be applied to an array")
	}
	around := r.size
	defer func() { r.size = around }()
	r.size = 1
	if !single {
		if !r.spend(len(v.json)) {
			return pathFailed
		}
		r.size = jsonLength(v.json)
	}
	status := pathNone
	for _, s := range p.Subscripts {
		from, ok := r.subscript(s.From, v)
		to := from
		if ok && s.To != nil {
			to, ok = r.subscript(s.To, v)
		}
		if !ok {
			return pathFailed
		}
		if !r.lenient && (from < 0 || from > to || to >= r.size) {
			return r.fail("22033", "jsonpath array subscript is out of bounds")
		}
		if s := r.between(p, v, max(from, 0), min(to, r.size-1), single, found); s != pathNone {
			status = s
		}
		if ended(status, found) {
			break
		}
	}
	return status
}

// between passes the elements from to to on.
func (r *pathRun) between(p *jsonpath.Item, v pathValue, from, to int, single bool, found *pathValues) pathStatus {
	if from > to {
		return pathNone
	}
	if single {
		return r.next(p, v, found)
	}
	status, at := pathNone, 0
	eachElement(v.json, func(json []byte) bool {
		if at++; at <= from {
			if !r.spend(len(json)) {
				status = pathFailed
			}
			return status != pathFailed
		}
		if s := r.next(p, pathValue{json: json, base: v.base}, found); s != pathNone {
			status = s
		}
		return at <= to && !ended(status, found)
	})
	return status
}

// subscript evaluates an index; ok false: it failed.
func (r *pathRun) subscript(p *jsonpath.Item, v pathValue) (int, bool) {
	var found pathValues
	if r.step(p, v, &found, !r.strict) == pathFailed {
		return 0, false
	}
	if len(found.list) != 1 || !found.list[0].isNumber() {
		r.fail("22033", "jsonpath array subscript is not a single numeric value")
		return 0, false
	}
	whole, err := mathfn.TruncNumeric(nil, found.list[0].json, 0)
	if err == nil {
		if n, err := strconv.ParseInt(string(whole), 10, 32); err == nil {
			return int(n), true
		}
	}
	r.fail("22033", "jsonpath array subscript is out of integer range")
	return 0, false
}
