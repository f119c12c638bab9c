package kernel

func (c *Call) Operands() []Expression { return c.exprs }

func (c *Call) UsedCoefficients() bool { return c.coefs.N > 0 && c.held > 0 }

// WithoutCoefficients has all calls of e compute each row by itself.
func WithoutCoefficients(e Expression) {
	if c, ok := e.(*Call); ok {
		c.coefficients = nil
		for _, a := range c.exprs {
			WithoutCoefficients(a)
		}
	}
}
