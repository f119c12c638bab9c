package bind

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// runAs says whose privileges apply to the text that is being bound. In both fields, nil stands for the session's role.
type runAs struct {
	definer *sql.Object // the innermost SECURITY DEFINER function, whose owner is the current user
	reader  *sql.Object // the plain view or function whose owner reads the relations
}

// enterFunction checks EXECUTE on a function whose arguments have been bound. The privileges of its body apply until leave is called.
func (b *Binder) enterFunction(fn *syntax.Function) (leave func(), err error) {
	b.useMade(fn)
	a := b.a
	if a == nil || fn.ID == 0 { // a new function is checked with the privileges of its author
		return func() {}, nil
	}
	called := &sql.Object{Kind: syntax.ObjectFunction, ID: fn.ID, Name: fn.Name, Definer: fn.Definer}
	if err := sql.Allow(a.catalog, called, access.Execute, a.runAs.definer); err != nil {
		return nil, err
	}
	outer, used := a.runAs, len(a.used)
	if fn.Definer {
		a.runAs.definer = called
	}
	a.runAs.reader = a.runAs.definer
	return func() {
		if a.runAs = outer; fn.Definer && a.OmitsDefinerReads {
			a.used = a.used[:used]
		}
	}, nil
}

// shielded keeps the caller's conditions out of a body that reads with other privileges, where their errors could reveal rows that the function does
// not return. A barrier cannot be decorrelated, so the body is computed only for the arguments that occur.
func (a *Analyzer) shielded(body *tree.Rel) *tree.Rel {
	if a.runAs.definer == nil {
		return body
	}
	return &tree.Rel{Kind: tree.RelBarrier, In: []*tree.Rel{body}}
}

// withinDefiner reports whether an expression belongs to a SECURITY DEFINER function, even if it is bound without a catalog.
func (b *Binder) withinDefiner() bool {
	for c := b.calling; c != nil; c = c.around {
		if c.fn.Definer {
			return true
		}
	}
	return b.a != nil && b.a.runAs.definer != nil
}

// asDefiner adapts a call that depends on the current user to the owner of the SECURITY DEFINER function around it. It returns either the value of
// the call, or the arguments with which it is made.
func (b *Binder) asDefiner(e *syntax.Call, args []*tree.Node) (*tree.Node, []*tree.Node, error) {
	isUser := slices.Contains([]string{"current_user", "current_role", "user"}, e.Name)
	testsPrivilege := e.Name == "pg_has_role" || strings.HasPrefix(e.Name, "has_") && strings.HasSuffix(e.Name, "_privilege")
	if !isUser && !testsPrivilege && e.Name != "row_security_active" || b.live || !b.withinDefiner() {
		return nil, args, nil
	}
	system := b.a.system()
	owners, ok := system.(sql.DefinerCatalog)
	switch {
	case system == nil || e.Name == "row_security_active":
		return nil, nil, b.src.Unsupported(e.Pos(), "call it outside the SECURITY DEFINER function", "%s cannot refer to the function's owner here", e.Name)
	case !ok || b.a.runAs.definer == nil:
		return nil, args, nil
	}
	owner := owners.DefinerName(b.a.runAs.definer)
	switch f := system.SystemFunction(e.Name); {
	case owner == "" || f == nil:
	case isUser && len(args) == 0:
		return tree.WithWidth(tree.Constant(record.Value{Type: record.Text, Bytes: []byte(owner)}, e.Pos()), f.Result.Declared.Kind), nil, nil
	case testsPrivilege && len(args) == f.Least: // the form without a role
		args = append([]*tree.Node{tree.Text(owner, e.Pos())}, args...)
	}
	return nil, args, nil
}
