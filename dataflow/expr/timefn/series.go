package timefn

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/record"
)

func timeSeries(s *kernel.SetCall, i int, next func() bool) error {
	if s.AnyNull(i) {
		return nil
	}
	v := s.Args[2]
	step := v.Col.Intervals[i&v.Mask]
	sign := record.CompareInterval(step, record.Interval{})
	if sign == 0 {
		return kernel.ErrStepZero
	}
	clocks := s.Locale
	if s.Elements[0].Type != record.TimestampTZ {
		clocks = nil
	}
	for t, stop := s.Int(0, i), s.Int(1, i); t <= stop == (sign > 0) || t == stop; {
		s.Elements[0].AppendInt(t)
		if !next() {
			break
		}
		var err error
		if t, err = AddLocal(clocks, t, step, 1); err != nil {
			return err
		}
	}
	return nil
}
