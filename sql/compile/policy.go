package compile

import (
	"cmp"
	"errors"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// PolicyText returns the stored text of a policy with two conditions, which may be empty; see sql.RowPolicy.
func PolicyText(on *sql.Object, using, check string) string {
	return policyHead(using, check) + syntax.NameText(cmp.Or(on.Schema, syntax.PublicSchema)) + "." + syntax.NameText(on.Bare())
}

// The parts of a policy's text around its conditions.
const beforeUsing, beforeCheck, beforeRelation = "CREATE VIEW p AS SELECT (", ") AS a, (", ") AS b FROM "

// policyHead returns the text of a policy up to the name of its relation.
func policyHead(using, check string) string {
	return beforeUsing + cmp.Or(using, "false") + beforeCheck + cmp.Or(check, using, "false") + beforeRelation
}

// ParsePolicy returns the query in the stored text of a policy.
func ParsePolicy(text string) (*syntax.Select, error) {
	statements, err := parser.Parse(text)
	if err != nil {
		return nil, err
	}
	if v, ok := statements[0].(*syntax.CreatePlainView); ok && len(v.Query.Items) == 2 && len(v.Query.From) == 1 {
		return v.Query, nil
	}
	return nil, fault.SQL(fault.Invalid, syntax.StateSyntax, "the condition of a policy must be one expression")
}

// CheckPolicy binds the stored text of a policy, and returns the IDs of the objects that it uses, beginning with its relation.
func CheckPolicy(text string, c sql.Catalog) ([]uint64, error) {
	query, err := ParsePolicy(text)
	if err != nil {
		return nil, err
	}
	a := bind.NewAnalyzer(query.Src, c, nil)
	err = a.CheckPolicy(query)
	if e, ok := errors.AsType[*fault.Error](err); ok && e.Place != nil { // the position is not in the client's statement
		err = fault.SQL(e.Kind, e.GetSQLState(), "%s", strings.TrimSuffix(e.Place.Message+"; "+e.Place.Hint, "; "))
	}
	return a.DependsOn(), err
}
