package expr

import (
	"crypto/rand"
	mathrand "math/rand/v2"
	"time"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// volatile is a function that gives each row another value: see plan.Volatile.
type volatile struct {
	out  record.Column
	next func() record.Value
}

func newVolatile(e *plan.Expr, mode kernel.Mode) (kernel.Expression, error) {
	if mode != kernel.AdHoc {
		return nil, kernel.BadPlan("%s() cannot be used in a view", e.Func)
	}
	v := &volatile{out: record.NewColumn(e.Type, 0)}
	switch e.Func {
	case "random":
		v.next = func() record.Value { return record.Value{Type: record.Double, Float: mathrand.Float64()} }
	case "gen_random_uuid":
		v.next = func() record.Value { return record.Value{Type: record.UUID, Bytes: newUUID()} }
	default:
		v.next = func() record.Value { return record.Value{Type: record.TimestampTZ, Int: time.Now().UnixMicro()} }
	}
	return v, nil
}

// newUUID returns a UUID of version 4 (RFC 9562).
func newUUID() []byte {
	id := make([]byte, 16)
	rand.Read(id) //nolint:errcheck // it never fails
	id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80
	return id
}

func (v *volatile) Typ() record.Type { return v.out.Type }

func (v *volatile) Eval(in *record.Delta) kernel.Vector {
	v.out.Reset()
	for range in.N {
		v.out.AppendValue(v.next())
	}
	return kernel.Vector{Col: &v.out, Mask: -1}
}

func (v *volatile) Safe() bool        { return true }
func (v *volatile) Columns(func(int)) {}
func (v *volatile) Trim()             { v.out = record.NewColumn(v.out.Type, 0) }
