package kernel

import "github.com/millrace/millrace/record"

// Func is a kernel: it computes a call for all rows of a chunk. It reads c.Args and fills c.Out. For a strict function, rows
// with a NULL argument are already NULL in c.Out. The kernel may write any value there, but must not fail there.
type Func func(c *Call)

// Impl is the implementation of one function signature.
type Impl struct {
	// New returns the kernel for one call, which may keep state between rows.
	New func() Func
	// Safe declares that the kernel is cheap and cannot fail; see Expression.
	Safe bool
	// SafeFor optionally reports whether a kernel that is not always safe is safe with these arguments.
	SafeFor func(args []Expression) bool
	// AcceptsCoefficients declares that the kernel reads its NUMERIC arguments through Numerics; see PassCoefficients.
	AcceptsCoefficients bool
	// coefficients makes what is tried before the kernel; nil: nothing.
	coefficients func() CoefficientFunc
	// within has functions, by signature, that are computed together with this one where it is their first argument: the others follow its own.
	within map[string]Impl
}

// Call is an Expression that applies a function to arguments. It is also the context that the function's kernel receives.
type Call struct {
	// Args has the values of the arguments.
	Args []Vector
	// Out is the result. It has space for N values, but a variable-length column has no bytes yet.
	Out record.Column
	// N is the number of values to compute, which is 1 for a scalar result.
	N int

	// The compiler sets the next four fields before the first Eval.

	// Locale is the statement's locale, or nil for the default one.
	Locale *record.Locale
	// CastsBigInt marks the cast from BIGINT to NUMERIC, which PassCoefficients can omit.
	CastsBigInt bool
	// PerRow forces an evaluation for each row, even if all arguments are scalars.
	PerRow bool

	exprs  []Expression
	kernel Func
	strict bool
	isSafe bool
	errs   *Faults
	within map[string]Impl // see WithFusion
	// coefficients is tried before the kernel, if not nil. inCoefficients: the results may be those.
	coefficients   CoefficientFunc
	inCoefficients bool

	// of one Eval
	coefs  record.Column
	parsed []record.Column // by argument, if the kernel accepts coefficients
	in     *record.Delta
	scalar bool
	valid  record.Bitmap
	held   int // bytes of Out that errs counts
}

// Faults returns the fragment's Faults.
func (c *Call) Faults() *Faults { return c.errs }

// NewCall returns a call of f with result type t. A strict call is NULL wherever an argument is NULL.
func NewCall(f Impl, t record.Type, args []Expression, strict bool, errs *Faults) *Call {
	c := &Call{exprs: args, kernel: f.New(), strict: strict, errs: errs, within: f.within}
	c.isSafe = f.Safe || f.SafeFor != nil && f.SafeFor(args)
	c.Args, c.Out.Type = make([]Vector, len(args)), t
	if f.coefficients != nil {
		if c.coefficients = f.coefficients(); f.AcceptsCoefficients {
			c.parsed = make([]record.Column, len(args))
		}
	}
	for _, a := range args {
		c.isSafe = c.isSafe && a.Safe()
	}
	return c
}

// Typ implements Expression.
func (c *Call) Typ() record.Type { return c.Out.Type }

// Safe implements Expression.
func (c *Call) Safe() bool { return c.isSafe }

// Columns implements Expression.
func (c *Call) Columns(fn func(int)) {
	for _, a := range c.exprs {
		a.Columns(fn)
	}
}

// Trim implements Parted.
func (c *Call) Trim() {
	c.release()
	c.Out.Trim()
	for _, a := range c.exprs {
		a.Trim()
	}
}

// release gives up what the call gave last.
func (c *Call) release() {
	c.errs.held -= c.held
	c.held = 0
}

// Eval implements Expression.
func (c *Call) Eval(in *record.Delta) Vector {
	c.release()
	c.in, c.N, c.scalar = in, in.N, !c.PerRow
	for i, a := range c.exprs {
		c.Args[i] = a.Eval(in)
		c.scalar = c.scalar && c.Args[i].Scalar()
	}
	mask := -1
	if c.scalar {
		c.N, mask = 1, 0
	}
	c.Out.Resize(c.N)
	if c.strict && !c.strictNulls() {
		c.allNull()
		return Vector{Col: &c.Out}
	}
	if c.coefficients != nil {
		if v, ok := c.evalCoefficients(mask); ok {
			c.in = nil
			return v
		}
	}
	c.kernel(c)
	c.Out.ZeroNulls()
	c.in = nil
	return Vector{Col: &c.Out, Mask: mask}
}

// strictNulls sets the NULLs of a strict call; it returns false if a scalar argument is NULL, so that all are.
func (c *Call) strictNulls() bool {
	for _, a := range c.Args {
		if a.Col.Validity == nil {
			continue
		}
		if a.Scalar() {
			if a.Null(0) {
				return false
			}
			continue
		}
		size := (c.N + 7) >> 3
		if c.Out.Validity == nil {
			c.valid = append(c.valid[:0], a.Col.Validity[:size]...)
			c.Out.Validity = c.valid
			continue
		}
		for i, b := range a.Col.Validity[:size] {
			c.valid[i] &= b
		}
	}
	return true
}

// allNull makes the result a scalar NULL.
func (c *Call) allNull() {
	c.Out.Resize(1)
	c.valid = append(c.valid[:0], 0)
	c.Out.Validity = c.valid
	c.Out.ZeroNulls()
	if c.Out.Type.Varlen() {
		c.Out.Offsets[1] = 0
	}
}

// Null reports whether the result at row i is already NULL.
func (c *Call) Null(i int) bool { return c.Out.Validity != nil && !c.Out.Validity.Valid(i) }

// SetNull makes the result at row i NULL.
func (c *Call) SetNull(i int) {
	if c.Out.Validity == nil {
		c.valid = AllValid(c.valid, c.N)
		c.Out.Validity = c.valid
	}
	c.Out.Validity[i>>3] &^= 1 << (i & 7)
}

// Fail makes the result at row i NULL, and reports err.
func (c *Call) Fail(i int, err error) {
	c.SetNull(i)
	if !c.scalar {
		c.errs.Fail(err, c.in.Appears(i))
		return
	}
	// Every row has this result.
	n := int64(0)
	for row := range c.in.N {
		n += c.in.Appears(row)
	}
	c.errs.Fail(err, n)
}

// EndBytes completes row i of a variable-length result. b is Out.Bytes with the value appended at offset mark. The row fails
// if err is not nil or the size limit is exceeded.
func (c *Call) EndBytes(i, mark int, b []byte, err error) {
	switch {
	case err != nil:
		c.Out.Bytes = c.Out.Bytes[:mark]
		c.Fail(i, err)
	case !c.errs.Reserve(len(b) - mark):
		c.Out.Bytes = b[:mark]
		c.Fail(i, ErrResultSize)
	default:
		c.held += len(b) - mark
		c.Out.Bytes = b
	}
	c.Out.Offsets[i+1] = int32(len(c.Out.Bytes))
}

// Put sets the result at row i to v, or fails the row if err is not nil. Variable-length results must be set in row order.
func (c *Call) Put(i int, v record.Value, err error) {
	layout := c.Out.Type.Layout()
	if v.Null && err == nil {
		c.SetNull(i)
	}
	if layout == record.LayoutBytes {
		mark, b := len(c.Out.Bytes), c.Out.Bytes
		if err == nil && !v.Null {
			b = append(b, v.Bytes...)
		}
		c.EndBytes(i, mark, b, err)
		return
	}
	if err != nil {
		c.Fail(i, err)
	}
	switch layout {
	case record.LayoutBools:
		c.Out.Bools[i] = v.Int != 0
	case record.LayoutInts:
		c.Out.Ints[i] = v.Int
	case record.LayoutFloats:
		c.Out.Floats[i] = v.Float
	case record.LayoutIntervals:
		c.Out.Intervals[i] = v.Interval
	}
}

const (
	// MaxResultBytes limits the total size of the results of a fragment's calls for one chunk.
	MaxResultBytes = 1 << 30
	// MaxTextBytes limits one result of functions such as repeat and lpad.
	MaxTextBytes = 16 << 20
	// maxFoldedBytes limits a folded constant, which no view or statement accounts for.
	maxFoldedBytes = 1 << 20
)

// Fold returns the result as a Constant if all arguments are constants. Otherwise it returns the call itself. It also does
// so if the call fails, because the error must be reported for each row that reaches it, and if the result is large.
func (c *Call) Fold() Expression {
	for _, a := range c.exprs {
		if _, ok := a.(*Constant); !ok {
			return c
		}
	}
	v, err := c.TryEval(&record.Delta{N: 1})
	if err != nil || len(v.Col.Bytes) > maxFoldedBytes {
		c.Out.Bytes = nil
		return c
	}
	folded := &Constant{col: record.NewColumn(c.Out.Type, 1)}
	folded.col.AppendFrom(v.Col, 0)
	return folded
}

// TryEval is like Eval, but returns the first error instead of reporting it to the fragment. The result does not count
// against the fragment's size limit.
func (c *Call) TryEval(in *record.Delta) (Vector, error) {
	fragment, own := c.errs, c.errs.Nested()
	c.errs = own
	v := c.Eval(in)
	if own.refused {
		fragment.Abort(own.err)
	}
	c.release()
	c.errs = fragment
	return v, own.err
}

// Report reports an error for row i without changing Out. It is for kernels that build their own result column.
func (c *Call) Report(i int, err error) { c.errs.Fail(err, c.in.Appears(i)) }

// Account counts n bytes that the kernel has appended to Out without EndBytes. The kernel must check Faults.Fits first.
func (c *Call) Account(n int) {
	c.held += n
	c.errs.held += n
	c.errs.Work(n)
}
