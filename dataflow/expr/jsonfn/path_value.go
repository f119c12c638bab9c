package jsonfn

import (
	"math"
	"strconv"

	"github.com/millrace/millrace/dataflow/expr/mathfn"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/plan/jsonpath"
	"github.com/millrace/millrace/record"
)

// kind returns what v is: '{', '[', '"', '0' of a number, 't' of a boolean, 'n' of null, '@' of a time.
func (v pathValue) kind() byte {
	if v.json == nil {
		return '@'
	}
	switch c := v.json[0]; c {
	case '{', '[', '"', 'n', 't':
		return c
	case 'f':
		return 't'
	}
	return '0'
}

func (v pathValue) isNumber() bool { return v.kind() == '0' }

// appendTo appends v as JSON.
func (v pathValue) appendTo(dst []byte) []byte {
	if v.json == nil {
		return v.time.appendJSON(dst)
	}
	return append(dst, v.json...)
}

func pathInt(n int) pathValue { return pathValue{json: strconv.AppendInt(nil, int64(n), 10)} }

func pathText(s string) pathValue {
	return pathValue{json: record.AppendJSONValue(nil, record.Value{Type: record.Text, Bytes: []byte(s)})}
}

// arithmetic is an operator of two numbers.
func (r *pathRun) arithmetic(p *jsonpath.Item, v pathValue, found *pathValues) pathStatus {
	left, ok := r.items(p.Left, v, true)
	if !ok {
		return pathFailed
	}
	right, ok := r.items(p.Right, v, true)
	switch {
	case !ok:
		return pathFailed
	case len(left) != 1 || !left[0].isNumber():
		return r.fail("22038", "left operand of jsonpath operator %s is not a single numeric value", p.Op)
	case len(right) != 1 || !right[0].isNumber():
		return r.fail("22038", "right operand of jsonpath operator %s is not a single numeric value", p.Op)
	}
	a, b := left[0].json, right[0].json
	if !r.spend(pathNumberWork + len(a)*len(b)) {
		return pathFailed
	}
	var out []byte
	var err error
	switch p.Op {
	case jsonpath.Add, jsonpath.Sub:
		out, err = number.AddNumeric(nil, a, b, p.Op == jsonpath.Sub)
	case jsonpath.Mul:
		out, err = number.MulNumeric(nil, a, b)
	case jsonpath.Div:
		out, err = number.DivNumeric(nil, a, b)
	default:
		out, err = mathfn.ModNumeric(nil, a, b)
	}
	if err != nil {
		return r.numberError(err)
	}
	return r.next(p, pathValue{json: out}, found)
}

// numberError is an error of numeric arithmetic, which can be kept silent like any other.
func (r *pathRun) numberError(err error) pathStatus {
	if r.throw && r.err == nil {
		r.err = err
	}
	return pathFailed
}

// sign is +x and -x, of each number.
func (r *pathRun) sign(p *jsonpath.Item, v pathValue, found *pathValues) pathStatus {
	list, ok := r.items(p.Left, v, true)
	if !ok {
		return pathFailed
	}
	status, asked := pathNone, found != nil || p.Next != nil
	for _, item := range list {
		if !item.isNumber() {
			if !asked {
				continue
			}
			return r.fail("2203B", "operand of unary jsonpath operator %s is not a numeric value", p.Op)
		}
		if p.Op == jsonpath.Minus {
			out, err := mathfn.NegNumeric(nil, item.json)
			if err != nil {
				return r.numberError(err)
			}
			item = pathValue{json: out}
		}
		if s := r.next(p, item, found); s != pathNone {
			status = s
		}
		if ended(status, found) {
			break
		}
	}
	return status
}

// method is .name().
func (r *pathRun) method(p *jsonpath.Item, v pathValue, found *pathValues) pathStatus {
	switch p.Op {
	case jsonpath.Type:
		if v.json == nil {
			return r.next(p, pathText(v.time.kind.String()), found)
		}
		return r.next(p, pathText(TypeOf(v.json)), found)
	case jsonpath.Size:
		switch {
		case v.kind() == '[':
			if !r.spend(len(v.json)) {
				return pathFailed
			}
			return r.next(p, pathInt(jsonLength(v.json)), found)
		case r.strict:
			return r.mismatch("22039", "jsonpath item method .size() can only be applied to an array")
		}
		return r.next(p, pathInt(1), found)
	case jsonpath.Double:
		return r.double(p, v, found)
	case jsonpath.KeyValue:
		return r.keyValue(p, v, found)
	case jsonpath.Datetime:
		return r.datetime(p, v, found)
	}
	if !v.isNumber() {
		return r.fail("22036", "jsonpath item method .%s() can only be applied to a numeric value", p.Op)
	}
	var out []byte
	var err error
	switch p.Op {
	case jsonpath.Abs:
		if out = v.json; out[0] == '-' {
			out = out[1:]
		}
	default:
		out, err = mathfn.WholeNumeric(nil, v.json, p.Op == jsonpath.Floor)
	}
	if err != nil {
		return r.numberError(err)
	}
	return r.next(p, pathValue{json: out}, found)
}

// double leaves a number that a double can hold as it is, and reads one from a string.
func (r *pathRun) double(p *jsonpath.Item, v pathValue, found *pathValues) pathStatus {
	switch v.kind() {
	case '0':
		if _, err := mathfn.NumericToDouble(v.json); err != nil {
			return r.fail("22036", "numeric argument of jsonpath item method .double() is out of range for type double precision")
		}
		return r.next(p, v, found)
	case '"':
		d, err := record.ParseText(record.Double, string(unquote(v.json)))
		if err != nil || math.IsNaN(d.Float) || math.IsInf(d.Float, 0) {
			return r.fail("22036", "string argument of jsonpath item method .double() is not a valid representation of a double precision number")
		}
		out, err := mathfn.DoubleToNumeric(nil, d.Float)
		if err != nil {
			return r.numberError(err)
		}
		return r.next(p, pathValue{json: out}, found)
	}
	return r.fail("22036", "jsonpath item method .double() can only be applied to a string or numeric value")
}

// keyValue gives an object {"id", "key", "value"} for each member. The id tells objects apart: the number of the document that the
// object stands in times 10^10, plus its place there. Slices of one text have their capacity up to its end, which tells the place.
func (r *pathRun) keyValue(p *jsonpath.Item, v pathValue, found *pathValues) pathStatus {
	if v.kind() != '{' {
		return r.fail("2203C", "jsonpath item method .keyvalue() can only be applied to an object")
	}
	id := int64(v.base)*1e10 + int64(r.bases[v.base]-cap(v.json))
	status := pathNone
	eachMember(v.json, func(key, value []byte) bool {
		if !r.spend(pathKeptWork + 4*len(value)) {
			status = pathFailed
			return false
		}
		out := make([]byte, 0, len(key)+len(value)+48)
		out = strconv.AppendInt(append(out, `{"id": `...), id, 10)
		out = append(append(out, `, "key": `...), key...)
		out = append(append(append(out, `, "value": `...), value...), '}')
		r.bases = append(r.bases, cap(out))
		if s := r.next(p, pathValue{json: out, base: int32(len(r.bases) - 1)}, found); s != pathNone {
			status = s
		}
		return !ended(status, found)
	})
	return status
}
