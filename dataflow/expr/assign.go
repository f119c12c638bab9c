package expr

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// assignImpls is assign(value, declaration): what a column that was declared so takes of a value that INSERT or UPDATE gives it.
var assignImpls = assignFunctions()

func assignFunctions() map[string]kernel.Impl {
	out := map[string]kernel.Impl{}
	for _, f := range plan.Functions() {
		if f.Name == "assign" {
			out[f.Signature()] = kernel.Impl{New: func() kernel.Func { return new(assignKernel).assign }}
		}
	}
	return out
}

// assignKernel remembers the declaration that was read last.
type assignKernel struct {
	text  string
	limit record.Declared
	buf   []byte
}

func (k *assignKernel) assign(c *kernel.Call) {
	for i := range c.N {
		if c.Null(i) {
			c.Put(i, record.Value{Null: true}, nil)
			continue
		}
		v := c.Args[0].Col.Value(i & c.Args[0].Mask)
		err := k.fit(&v, kernel.BytesArg(c, 1, i))
		c.Put(i, v, err)
	}
}

func (k *assignKernel) fit(v *record.Value, declaration []byte) (err error) {
	if k.text != string(declaration) {
		limit, ok := record.ParseDeclared(string(declaration))
		if !ok {
			return fault.New(fault.Internal, "unknown declaration %q", declaration)
		}
		k.text, k.limit = string(declaration), limit
	}
	k.buf, err = k.limit.Fit(k.buf[:0], v)
	return err
}
