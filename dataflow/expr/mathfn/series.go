package mathfn

import (
	"bytes"
	"math"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

func intSeries(s *kernel.SetCall, i int, next func() bool) error {
	if s.AnyNull(i) {
		return nil
	}
	step := int64(1)
	if len(s.Args) == 3 {
		step = s.Int(2, i)
	}
	if step == 0 {
		return kernel.ErrStepZero
	}
	for v, stop := s.Int(0, i), s.Int(1, i); v <= stop == (step > 0) || v == stop; {
		s.Elements[0].AppendInt(v)
		if !next() {
			break
		}
		if step > 0 && v > math.MaxInt64-step || step < 0 && v < math.MinInt64-step {
			break
		}
		v += step
	}
	return nil
}

func numericSeries(s *kernel.SetCall, i int, next func() bool) error {
	if s.AnyNull(i) {
		return nil
	}
	var args [3][]byte
	for k, name := range []string{"start value", "stop value", "step size"} {
		args[k] = bytes.Clone(s.Bytes(k, i))
		switch {
		case number.IsNaN(args[k]):
			return fault.SQL(fault.Invalid, "22023", "%s cannot be NaN", name)
		case !number.IsFinite(args[k]):
			return fault.SQL(fault.Invalid, "22023", "%s cannot be infinity", name)
		}
	}
	sign := record.CompareNumeric(args[2], []byte("0"))
	if sign == 0 {
		return kernel.ErrStepZero
	}
	for v := args[0]; record.CompareNumeric(v, args[1])*sign <= 0; {
		s.Elements[0].AppendBytes(v)
		if !next() {
			break
		}
		var err error
		if v, err = number.AddNumeric(nil, v, args[2], false); err != nil {
			return err
		}
	}
	return nil
}
