package ddl

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// followsOwnPath reports whether SET search_path decides the names in a function's body. As in PostgreSQL, it affects only a body in quotes.
func followsOwnPath(f *syntax.Function) bool {
	return f.SearchPath != nil && !f.Atomic && !f.JavaScript
}

// withOwnPath returns a statement whose body is resolved by the function's own search_path, if it has one. The body is stored with its schemas, so
// no caller's setting can change its meaning.
func (ex *Executor) withOwnPath(st *syntax.CreateFunction) (*syntax.CreateFunction, error) {
	if !followsOwnPath(&st.Function) {
		return st, nil
	}
	own, p := *st, parser.For(st.Src)
	p.Names = ex.names.ForFunction(st.SearchPath)
	return &own, p.ResolveFunctionBody(&own)
}

// alterFunctionSecurity changes SECURITY and SET search_path of the function with a signature.
func (ex *Executor) alterFunctionSecurity(ctx context.Context, st *syntax.AlterFunction, signature string, out result.Output) (string, error) {
	const tag = "ALTER FUNCTION"
	if err := cmp.Or(ex.auth.Owns(signature), ex.tx.BeginDDL(tag)); err != nil {
		return "", err
	}
	if err := ex.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	if err := ex.catalog.Sync(ctx); err != nil { // the definition is replaced as a whole, so it must be the newest
		return "", err
	}
	old, was := ex.catalog.Snapshot().Function(signature)
	switch {
	case old == nil:
		return "", fault.SQL(fault.NotFound, "42883", "function %s does not exist", signature)
	case was.Broken != nil:
		return "", was.Broken
	case was.Aggregate != nil:
		return "", fault.SQL(fault.Invalid, "42809", "%s is an aggregate function", signature)
	}
	def, altered := proto.CloneOf(old), &syntax.CreateFunction{Base: st.Base, Function: *was}
	if st.SetsDefiner {
		altered.Definer = st.Security.Definer
	}
	if st.SetsPath {
		altered.SearchPath = st.Security.SearchPath
	}
	var err error
	if def.Sql, err = parser.WithFunctionSecurity(old.Sql, altered.FunctionSecurity); err != nil {
		return "", err
	}
	if st.SetsPath && followsOwnPath(&altered.Function) {
		if def.Body, err = ex.resolveAgain(ctx, def, altered.SearchPath); err != nil {
			return "", err
		}
		def.Reads = nil
	}
	if _, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CreateFunction{CreateFunction: &internalv1.CreateFunction{Def: def, Replace: true}}}); err != nil {
		return "", err
	}
	return tag, ex.tx.EndDDL(tag, out)
}

// resolveAgain returns the stored form that the quoted body of a function has under a search_path.
func (ex *Executor) resolveAgain(ctx context.Context, def *internalv1.FunctionDef, path []string) (string, error) {
	statements, err := parser.Parse(def.Sql)
	if err != nil {
		return "", err
	}
	st := statements[0].(*syntax.CreateFunction)
	st.Name, st.SearchPath = syntax.FunctionOf(def.Name), path
	if st, err = ex.withOwnPath(st); err != nil {
		return "", err
	}
	_, err = resolve.Plan(ctx, ex.names, func(c sql.Catalog) ([]uint64, error) { return bind.CheckFunction(st, c) })
	return st.StoredBody(), err
}
