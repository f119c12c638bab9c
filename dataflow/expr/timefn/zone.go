package timefn

import (
	"time"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/record"
)

// zoneImpls is AT TIME ZONE with a zone's name.
var zoneImpls = map[string]kernel.Impl{
	"timezone(text, timestamptz)": zoneCall(func(l *time.Location, t int64) int64 { return t + record.ZoneOffset(l, t) }),
	"timezone(text, timestamp)":   zoneCall(record.ZoneInstant),
}

func zoneCall(f func(l *time.Location, t int64) int64) kernel.Impl {
	return kernel.Impl{New: func() kernel.Func {
		zones := zoneMemo{find: zoneOf}
		return func(c *kernel.Call) {
			for i := range c.N {
				if c.Null(i) {
					continue
				}
				l, err := zones.of(kernel.BytesArg(c, 0, i))
				if err != nil {
					c.Fail(i, err)
					continue
				}
				if c.Out.Ints[i] = kernel.IntArg(c, 1, i); !record.IsInfinite(c.Out.Ints[i]) {
					c.Out.Ints[i] = f(l, c.Out.Ints[i])
				}
			}
		}
	}}
}
