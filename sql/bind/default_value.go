package bind

import (
	"cmp"
	"errors"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// Default parses and binds the DEFAULT expression of a column.
func Default(src *syntax.Source, s syntax.Span, col syntax.ColumnDef) (*tree.Node, error) {
	e, err := convert.Expression(src, s, "a DEFAULT expression")
	if err != nil {
		return nil, err
	}
	if cast, ok := e.(*syntax.CastTo); ok && IsCastToEnum(cast, col.Limit) {
		e = cast.Arg // to the type that it is given anyway
	}
	b := &Binder{src: src, scope: newScope(nil), noAggs: "DEFAULT", noOver: "DEFAULT", once: true}
	n, err := b.Bind(e)
	var f *fault.Error
	if errors.As(err, &f) && (f.GetSQLState() == syntax.StateNoColumn || f.GetSQLState() == syntax.StateNoRelation) {
		return nil, src.Unsupported(s.From, "", "column references in a DEFAULT expression are not supported")
	}
	if err != nil {
		return nil, err
	}
	if col.Limit.Enum != nil && !col.Type.IsArray() {
		if err := b.Typer().CheckLabel(n, col.Limit.Enum); err != nil {
			return nil, err
		}
	}
	if !typing.Assignable(n.Type, col.Type) {
		return nil, src.Fail(n.Pos, syntax.StateMismatch, "add a cast", "column %q is of type %s but default expression is of type %s", col.Name, col.Type, n.Type)
	}
	return b.Typer().Assign(n, col.Type, col.Limit)
}

// IsCastToEnum reports whether a cast is to the enum of a column's declaration, which makes it redundant in an assignment.
func IsCastToEnum(cast *syntax.CastTo, limit record.Declared) bool {
	to := cmp.Or(cast.Of, cast.Shadow)
	return to != nil && limit.Enum != nil && strings.HasSuffix("."+limit.Enum.Name, "."+to.Name)
}

// IsVolatile reports whether an expression must be evaluated for each row, because it calls a function such as nextval or random.
func IsVolatile(n *tree.Node) bool {
	return tree.Contains(n, func(n *tree.Node) bool {
		_, volatile := plan.Volatile(n.Func)
		return n.Kind == plan.ExprSystem || volatile && n.Kind == plan.ExprCall
	})
}
