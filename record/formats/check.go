package formats

import (
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// Check is a constraint on a table's rows. A record that violates it is a dead letter.
type Check interface {
	// Columns returns the declared columns that it is about.
	Columns() []string
	// Check returns an error if the row, the only one of these columns, breaks it. It keeps nothing of the row.
	Check(row *record.Delta) error
}

// Checks compiles the constraints of a table.
type Checks func(*streamv1.Stream) ([]Check, error)

// rowCheck is a Check with what it needs of a record.
type rowCheck struct {
	Check
	operands operands
}

// newRowChecks marks the columns that the checks are about as needed.
func newRowChecks(s *streamv1.Stream, cols []declared, checks Checks) ([]rowCheck, error) {
	if checks == nil {
		return nil, nil
	}
	list, err := checks(s)
	var out []rowCheck
	for _, c := range list {
		o, err := newOperands(s, cols, c.Columns())
		if err != nil {
			return nil, err
		}
		out = append(out, rowCheck{c, o})
	}
	return out, err
}

// check returns an error if the record's values break it.
func (c *rowCheck) check(values []record.Value) error { return c.Check.Check(c.operands.of(values)) }

// operands is the columns of a record that an expression reads.
type operands struct {
	at  []int // declared columns
	row *record.Delta
}

// newOperands marks the named columns as needed.
func newOperands(s *streamv1.Stream, cols []declared, names []string) (o operands, err error) {
	var schema record.Schema
	for _, name := range names {
		i := slices.IndexFunc(cols, func(c declared) bool { return c.Name == name })
		if i < 0 {
			return o, fault.New(fault.Invalid, "relation %q has an expression over column %q, which does not exist", s.Name, name)
		}
		cols[i].need = needValue
		o.at = append(o.at, i)
		schema = append(schema, record.Field{Name: name, Type: cols[i].Type})
	}
	o.row = record.NewDelta(schema, 1)
	return o, nil
}

// of returns them as a row, which is valid until the next call.
func (o *operands) of(values []record.Value) *record.Delta {
	o.row.Reset()
	for k, i := range o.at {
		o.row.Cols[k].AppendValue(values[i])
	}
	o.row.N = 1
	return o.row
}
