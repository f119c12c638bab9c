package jsonfn

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// jsonElements gives the elements of an array.
func jsonElements(text bool) kernel.SetFunc {
	return func(s *kernel.SetCall, i int, next func() bool) error {
		if s.AnyNull(i) {
			return nil
		}
		v := s.Bytes(0, i)
		switch kind := TypeOf(v); kind {
		case "array":
		case "object":
			return fault.SQL(fault.Invalid, "22023", "cannot extract elements from an object")
		default:
			return fault.SQL(fault.Invalid, "22023", "cannot extract elements from a scalar")
		}
		eachElement(v, func(e []byte) bool {
			appendJSON(&s.Elements[0], e, text)
			return next()
		})
		return nil
	}
}

// appendJSON appends a JSON value to a column of jsonb or, if it is to be text, as ->> gives it.
func appendJSON(c *record.Column, v []byte, text bool) {
	switch {
	case text && v[0] == 'n':
		c.AppendNull()
	case text && v[0] == '"':
		c.AppendBytes(unquote(v))
	default:
		c.AppendBytes(v)
	}
}

// jsonMembers gives the keys and values of an object.
func jsonMembers(text bool, name string) kernel.SetFunc {
	return func(s *kernel.SetCall, i int, next func() bool) error {
		if s.AnyNull(i) {
			return nil
		}
		v := s.Bytes(0, i)
		if TypeOf(v) != "object" {
			return fault.SQL(fault.Invalid, "22023", "cannot call %s on a non-object", name)
		}
		eachMember(v, func(key, value []byte) bool {
			s.Elements[0].AppendBytes(unquote(key))
			appendJSON(&s.Elements[1], value, text)
			return next()
		})
		return nil
	}
}

func jsonKeys(s *kernel.SetCall, i int, next func() bool) error {
	if s.AnyNull(i) {
		return nil
	}
	v := s.Bytes(0, i)
	switch TypeOf(v) {
	case "object":
	case "array":
		return fault.SQL(fault.Invalid, "22023", "cannot call jsonb_object_keys on an array")
	default:
		return fault.SQL(fault.Invalid, "22023", "cannot call jsonb_object_keys on a scalar")
	}
	eachMember(v, func(key, _ []byte) bool {
		s.Elements[0].AppendBytes(unquote(key))
		return next()
	})
	return nil
}
