package syntax

import (
	"cmp"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// SetBarrier is ALTER VIEW [IF EXISTS] name SET (security_barrier [= boolean]), or RESET (security_barrier).
type SetBarrier struct {
	Base
	Name     string
	IfExists bool
	Barrier  bool
}

func (c *cursor) setBarrier(r *Rename) (Statement, error) {
	set := c.word(c.i) == "set"
	c.i++
	on, err := c.barrierOption()
	return &SetBarrier{Base: r.Base, Name: r.Name, IfExists: r.IfExists, Barrier: set && on}, cmp.Or(err, c.finish())
}

// barrierOption parses the options of a plain view, with their parentheses.
func (c *cursor) barrierOption() (on bool, err error) {
	if err := c.need(tokenOpen, `"("`); err != nil {
		return false, err
	}
	for {
		if !c.accept("security_barrier") {
			return false, c.src.Unsupported(c.Pos(), "the only option of a plain view is security_barrier", "the view option %q is not supported", c.word(c.i))
		}
		if on = true; c.acceptToken(tokenEquals) {
			at := c.Pos()
			if c.done() {
				return false, c.expect("true or false")
			}
			v, err := record.ParseText(record.Boolean, strings.Trim(c.text(c.i), "'"))
			if err != nil {
				return false, c.src.Fail(at, StateParameter, "use true or false", "invalid value for option security_barrier")
			}
			on, c.i = v.Int != 0, c.i+1
		}
		if !c.acceptToken(tokenComma) {
			return on, c.need(tokenClose, `")"`)
		}
	}
}

// WithBarrier returns the stored definition of a plain view with security_barrier set or removed.
func WithBarrier(text string, on bool) (string, error) {
	statements, err := Parse(text)
	if err != nil {
		return "", err
	}
	v, ok := statements[0].(*CreatePlainView)
	if !ok {
		return "", fault.New(fault.Corrupted, "the stored definition of the view is not a CREATE VIEW statement")
	}
	options := ""
	if on {
		options = "WITH (security_barrier) "
	}
	return text[:v.options.From] + options + text[v.options.To:], nil
}

// HasOptions reports whether the statement has a WITH clause.
func (v *CreatePlainView) HasOptions() bool { return v.options.From < v.options.To }

// IsBarrier reports whether the stored definition of a plain view has the option security_barrier.
func IsBarrier(text string) bool {
	if !strings.Contains(LowerASCII(text), "security_barrier") { // most views need no parsing
		return false
	}
	statements, err := Parse(text)
	if err != nil {
		return false
	}
	v, ok := statements[0].(*CreatePlainView)
	return ok && v.Barrier
}
