package kernel

import "github.com/millrace/millrace/record"

const (
	// MaxPartBytes limits the total size of the results for the rows that InParts evaluates together. Host.PartBytes can lower it.
	MaxPartBytes = 128 << 20
	maxRowBytes  = 256 << 20 // the same of one row
)

// Parted is an operator that evaluates expressions over its rows.
type Parted interface {
	// Evaluate computes the results for in. It may be repeated with fewer rows.
	Evaluate(in *record.Delta)
	// Pass emits the results of the last Evaluate.
	Pass(in *record.Delta) error
	// Trim frees large buffers.
	Trim()
}

// InParts makes op process the rows of in, whose valid columns are those in need. It splits the rows if their results are
// too large together.
func (f *Faults) InParts(op Parted, in *record.Delta, need []bool) error {
	if in.N == 1 {
		f.most = maxRowBytes
		op.Evaluate(in)
		if f.most = 0; f.refused {
			return f.err
		}
		return op.Pass(in)
	}
	before, limit := *f, MaxPartBytes
	if f.host != nil && f.host.PartBytes > 0 {
		limit = min(limit, f.host.PartBytes)
	}
	f.most, f.parted = max(1, f.held+(limit-f.held)/2), true // operators behind this one need some, too
	if op.Evaluate(in); f.refused {
		return f.err
	}
	full := f.full
	f.most, f.parted, f.full = 0, false, false
	if !full {
		return op.Pass(in)
	}
	f.sum, f.last, f.err = before.sum, before.last, before.err
	op.Trim() // each part fills others
	size := (in.N + 7) / 8
	rows := make([]int32, 0, size)
	var part record.Delta
	for lo := 0; lo < in.N; lo += size {
		rows = rows[:0]
		for i := lo; i < min(lo+size, in.N); i++ {
			rows = append(rows, int32(i))
		}
		part.Gather(in, rows, need)
		if err := f.InParts(op, &part, need); err != nil || f.err != nil {
			return err // the fragment sees f.err
		}
	}
	return nil
}

// Fits reports whether n more bytes of results are within the limit.
func (f *Faults) Fits(n int) bool {
	most := MaxResultBytes
	if f.most > 0 {
		most = f.most
	}
	return n <= most-f.held
}

// Reserve counts n more bytes of results, or returns false if they exceed the limit.
func (f *Faults) Reserve(n int) bool {
	if !f.Fits(n) {
		f.full = f.parted || f.refused
		return false
	}
	if f.work += n; f.work >= reportBytes {
		f.report(n)
	}
	if f.refused {
		return false
	}
	f.held += n
	return true
}

// HeldBytes returns the size of the current results. It is zero after all expressions were trimmed.
func (f *Faults) HeldBytes() int { return f.held }

// Release returns n bytes that Reserve has counted.
func (f *Faults) Release(n int) { f.held -= n }
