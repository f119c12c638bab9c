package bind

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// rowSignature is what a function of FROM takes, and the columns of the rows that it gives.
type rowSignature struct {
	args    [][]record.Type // each a list that will do
	columns []string        // nil: one, called as the function
	types   []record.Type
}

var (
	jsonArgument  = [][]record.Type{{record.JSONB}}
	pathArguments = [][]record.Type{{record.JSONB, record.Text}, {record.JSONB, record.Text, record.JSONB}, {record.JSONB, record.Text, record.JSONB, record.Boolean}}
	textArguments = [][]record.Type{{record.Text, record.Text}, {record.Text, record.Text, record.Text}}
)

// rowSignatures are those whose result doesn't depend on the arguments' types.
var rowSignatures = map[string]rowSignature{
	"jsonb_array_elements":      {jsonArgument, []string{"value"}, []record.Type{record.JSONB}},
	"jsonb_array_elements_text": {jsonArgument, []string{"value"}, []record.Type{record.Text}},
	"jsonb_each":                {jsonArgument, []string{"key", "value"}, []record.Type{record.Text, record.JSONB}},
	"jsonb_each_text":           {jsonArgument, []string{"key", "value"}, []record.Type{record.Text, record.Text}},
	"jsonb_object_keys":         {jsonArgument, nil, []record.Type{record.Text}},
	"jsonb_path_query":          {pathArguments, nil, []record.Type{record.JSONB}},
	"jsonb_path_query_tz":       {pathArguments, nil, []record.Type{record.JSONB}},
	"regexp_matches":            {textArguments, nil, []record.Type{record.ArrayOf(record.Text)}},
	"regexp_split_to_table":     {textArguments, nil, []record.Type{record.Text}},
	"string_to_table":           {textArguments, nil, []record.Type{record.Text}},
}

// tableFunction resolves a function over args, which it puts into u, and returns the columns of its rows.
func (a *Analyzer) tableFunction(b *Binder, name string, pos int, args []*tree.Node, u *tree.UnnestRel) ([]string, []record.Type, error) {
	if strings.HasPrefix(name, "json_") {
		u.Func = "jsonb_" + strings.TrimPrefix(name, "json_")
	}
	switch u.Func {
	case "generate_series":
		if t := b.series(pos, args, u); t != record.Unknown {
			return []string{name}, []record.Type{t}, nil
		}
	case "generate_subscripts":
		if n, err := a.subscripts(b, pos, args); n != nil || err != nil {
			u.Func, u.Args = "generate_series", n
			return []string{name}, []record.Type{record.BigInt}, err
		}
	case "unnest":
		if len(args) == 1 && args[0].Type.IsArray() {
			u.Args = args
			return []string{name}, []record.Type{args[0].Type.Elem()}, nil
		}
	}
	sig := rowSignatures[u.Func]
	for _, types := range sig.args {
		if !b.fill(u, args, types) {
			continue
		}
		columns := sig.columns
		if columns == nil {
			columns = []string{name}
		}
		var err error
		if strings.HasPrefix(u.Func, "jsonb_path_query") {
			err = b.Typer().CheckJSONPath(u.Args[1])
		}
		return slices.Clone(columns), sig.types, err // the caller may give them other names
	}
	types := make([]string, len(args))
	for i, n := range args {
		types[i] = n.Type.String()
	}
	return nil, nil, a.Src.Fail(pos, syntax.StateNoFunction, "", "table function %s(%s) does not exist", name, strings.Join(types, ", "))
}

// fill makes args those of u if they are, or can be cast to, these types.
func (b *Binder) fill(u *tree.UnnestRel, args []*tree.Node, types []record.Type) bool {
	if len(args) != len(types) {
		return false
	}
	out := make([]*tree.Node, len(args))
	for i, t := range types {
		if !tree.Implicit(args[i].Type, t) {
			return false
		}
		var err error
		if out[i], err = b.Typer().Coerce(args[i], t); err != nil {
			return false
		}
	}
	u.Args = out
	return true
}

// series chooses generate_series(start, stop [, step]) and returns the type of its rows; Unknown: there is none for args.
func (b *Binder) series(pos int, args []*tree.Node, u *tree.UnnestRel) record.Type {
	if len(args) == 2 && (isInteger(args[0]) && isInteger(args[1]) || tree.IsNumber(args[0].Type) && tree.IsNumber(args[1].Type)) {
		args = append(args, tree.BigInt(1, pos))
	}
	for _, t := range []record.Type{record.BigInt, record.Numeric} { // the narrowest that takes all three
		if b.fill(u, args, []record.Type{t, t, t}) {
			return t
		}
	}
	// TIMESTAMP only where that is what it begins with: a bare literal is TIMESTAMPTZ.
	if len(args) == 3 && args[0].Type == record.Timestamp && b.fill(u, args, []record.Type{record.Timestamp, record.Timestamp, record.IntervalT}) {
		return record.Timestamp
	}
	if b.fill(u, args, []record.Type{record.TimestampTZ, record.TimestampTZ, record.IntervalT}) {
		return record.TimestampTZ
	}
	return record.Unknown
}

func isInteger(n *tree.Node) bool { return n.Type == record.BigInt || n.Type == record.Unknown }
