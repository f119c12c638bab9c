package kernel

import (
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/resource"
)

// reportBytes is after how many bytes of results Host.Watch is called.
const reportBytes = 256 << 10

// Host connects a fragment's expressions to the view or statement that runs them. All fields are optional; see operator.Env.
type Host struct {
	Watch     func(more int64) error
	Meter     func() *resource.Meter
	PartBytes int

	ticks int // that have ended
}

// EndTick records that the caller of the fragment has released what Watch reported.
func (h *Host) EndTick() { h.ticks++ }

// SetHost makes the results count against the host's memory.
func (f *Faults) SetHost(h *Host) { f.host = h }

// Nested returns the Faults for expressions that are evaluated apart from f's fragment, but for the same host. f may be nil. See Transfer.
func (f *Faults) Nested() *Faults {
	if f == nil {
		return NewFaults(AdHoc)
	}
	return &Faults{mode: AdHoc, host: f.host}
}

// Meter returns the meter of the task that evaluates the expressions, or nil.
func (f *Faults) Meter() *resource.Meter {
	if f.host == nil || f.host.Meter == nil {
		return nil
	}
	return f.host.Meter()
}

// Work counts work that takes as long as producing n bytes, and lets the host interrupt it now and then.
func (f *Faults) Work(n int) {
	if f.work += n; f.work >= reportBytes {
		f.report(0)
	}
}

// Append is like append for a value of any size, whose copying the host can slow down.
func (f *Faults) Append(dst, value []byte) []byte {
	for dst = buffer.Grow(dst, len(value)); len(value) > reportBytes; value = value[reportBytes:] {
		dst = append(dst, value[:reportBytes]...)
		f.Work(reportBytes)
	}
	return append(dst, value...)
}

// Building announces that the result in progress will have at least n bytes, and reports whether the kernel may continue. A kernel whose result can
// be many times as large as its arguments calls it before the result grows.
func (f *Faults) Building(n int) bool {
	if n >= reportBytes && f.held+n >= f.reported()+reportBytes {
		f.report(n)
	}
	return !f.refused && n <= MaxResultBytes
}

// reported returns the size of the results that the host knows of in this tick.
func (f *Faults) reported() int {
	if f.host != nil && f.toldAt != f.host.ticks {
		f.told, f.toldAt = 0, f.host.ticks
	}
	return f.told
}

// report calls Host.Watch with the growth of the results, including pending bytes that are not counted yet. Its error depends on the node, so it ends
// the fragment and is never turned into NULL.
func (f *Faults) report(pending int) {
	if f.work = 0; f.host == nil || f.host.Watch == nil || f.refused {
		return
	}
	more := max(0, f.held+pending-f.reported())
	f.told += more
	if err := f.host.Watch(int64(more)); err != nil {
		f.Abort(err)
		f.refused, f.full = true, true
	}
}
