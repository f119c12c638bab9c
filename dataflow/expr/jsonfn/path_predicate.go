package jsonfn

import (
	"bytes"

	"github.com/millrace/millrace/plan/jsonpath"
	"github.com/millrace/millrace/record"
)

// pathTruth is what a predicate of a path gives.
type pathTruth uint8

const (
	pathFalse pathTruth = iota
	pathTrue
	pathUnknown
)

func truthOf(b bool) pathTruth {
	if b {
		return pathTrue
	}
	return pathFalse
}

var (
	jsonNull  = []byte("null")
	jsonTrue  = []byte("true")
	jsonFalse = []byte("false")
)

// truthValue returns t as an item.
func truthValue(t pathTruth) pathValue {
	return pathValue{json: [...][]byte{jsonFalse, jsonTrue, jsonNull}[t]}
}

// test evaluates predicate p with v.
func (r *pathRun) test(p *jsonpath.Item, v pathValue) pathTruth {
	if !r.spend(pathStepWork) {
		return pathUnknown
	}
	switch p.Op {
	case jsonpath.And:
		left := r.test(p.Left, v)
		if left == pathFalse {
			return left
		}
		if right := r.test(p.Right, v); right != pathTrue {
			return right
		}
		return left
	case jsonpath.Or:
		left := r.test(p.Left, v)
		if left == pathTrue {
			return left
		}
		if right := r.test(p.Right, v); right != pathFalse {
			return right
		}
		return left
	case jsonpath.Not:
		switch r.test(p.Left, v) {
		case pathTrue:
			return pathFalse
		case pathFalse:
			return pathTrue
		}
		return pathUnknown
	case jsonpath.IsUnknown:
		return truthOf(r.test(p.Left, v) == pathUnknown)
	case jsonpath.Exists:
		around := r.throw
		r.throw = false
		s := r.exists(p.Left, v, nil)
		r.throw = around
		if s == pathFailed {
			return pathUnknown
		}
		return truthOf(s == pathFound)
	}
	return r.pairs(p, v)
}

// pairs compares each item of the left side with each of the right one. The lax mode is content with the first pair that
// compares, the strict one takes a pair that doesn't for unknown.
func (r *pathRun) pairs(p *jsonpath.Item, v pathValue) pathTruth {
	right := []pathValue{{}} // of like_regex
	left, ok := r.operand(p.Left, v, true)
	if ok && p.Right != nil {
		right, ok = r.operand(p.Right, v, p.Op != jsonpath.StartsWith)
	}
	if !ok {
		return pathUnknown
	}
	found, unknown := false, false
	for _, a := range left {
		for _, b := range right {
			if !r.spend(pathStepWork + min(len(a.json), len(b.json))) {
				return pathUnknown
			}
			switch r.compare(p, a, b) {
			case pathUnknown:
				if r.strict {
					return pathUnknown
				}
				unknown = true
			case pathTrue:
				if !r.strict {
					return pathTrue
				}
				found = true
			}
		}
	}
	switch {
	case found:
		return pathTrue
	case unknown:
		return pathUnknown
	}
	return pathFalse
}

// operand returns the items of one side of a comparison, those of arrays in the lax mode; ok false: it failed, which is no error.
func (r *pathRun) operand(p *jsonpath.Item, v pathValue, unwrap bool) (list []pathValue, ok bool) {
	around := r.throw
	r.throw = false
	list, ok = r.items(p, v, unwrap)
	r.throw = around
	return list, ok
}

// items returns what p gives for v, in the lax mode with arrays unwrapped.
func (r *pathRun) items(p *jsonpath.Item, v pathValue, unwrap bool) (list []pathValue, ok bool) {
	if p.Op == jsonpath.Constant && p.Next == nil { // mostly
		return []pathValue{{json: p.Value}}, true
	}
	var found pathValues
	if r.step(p, v, &found, !r.strict) == pathFailed {
		return nil, false
	}
	if !unwrap || r.strict {
		return found.list, true
	}
	var out pathValues
	for i, item := range found.list {
		if item.kind() != '[' {
			if out.list != nil {
				out.list = append(out.list, item)
			}
			continue
		}
		if out.list == nil {
			out.list = append(make([]pathValue, 0, len(found.list)), found.list[:i]...)
		}
		if r.each(nil, item, &out, false) == pathFailed {
			return nil, false
		}
	}
	if out.list == nil { // there was no array
		return found.list, true
	}
	return out.list, true
}

func (r *pathRun) compare(p *jsonpath.Item, a, b pathValue) pathTruth {
	switch p.Op {
	case jsonpath.StartsWith:
		if a.kind() != '"' || b.kind() != '"' {
			return pathUnknown
		}
		return truthOf(bytes.HasPrefix(unquote(a.json), unquote(b.json)))
	case jsonpath.LikeRegex:
		if a.kind() != '"' {
			return pathUnknown
		}
		if !r.spend(pathStepWork * len(a.json)) {
			return pathUnknown
		}
		return truthOf(r.matches(p.Regexp, unquote(a.json)))
	}
	order := 0
	switch ka, kb := a.kind(), b.kind(); {
	case ka != kb && (ka == 'n' || kb == 'n'):
		return truthOf(p.Op == jsonpath.NotEqual)
	case ka != kb || ka == '{' || ka == '[':
		return pathUnknown
	case ka == '0':
		order = record.CompareNumeric(a.json, b.json)
	case ka == '"':
		if !bytes.Equal(a.json, b.json) {
			order = bytes.Compare(unquote(a.json), unquote(b.json))
		}
	case ka == 't':
		order = bytes.Compare(a.json, b.json) // false goes before true
	case ka == '@':
		var ok bool
		if order, ok = r.compareTimes(a.time, b.time); !ok {
			return pathUnknown
		}
	}
	switch p.Op {
	case jsonpath.Equal:
		return truthOf(order == 0)
	case jsonpath.NotEqual:
		return truthOf(order != 0)
	case jsonpath.Less:
		return truthOf(order < 0)
	case jsonpath.LessOrEqual:
		return truthOf(order <= 0)
	case jsonpath.Greater:
		return truthOf(order > 0)
	}
	return truthOf(order >= 0)
}
