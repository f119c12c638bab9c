package ddl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/javascript"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/sql/syntax"
)

func (ex *Executor) CreateFunction(ctx context.Context, st *syntax.CreateFunction, out result.Output) (string, error) {
	st, err := ex.withOwnPath(st)
	if err != nil {
		return "", err
	}
	tag := st.Tag()
	if err := ex.tx.BeginDDL(tag); err != nil {
		return "", err
	}
	depends, err := resolve.Plan(ctx, ex.names, func(c sql.Catalog) ([]uint64, error) { return bind.CheckFunction(st, c) })
	if err != nil {
		return "", err
	}
	if err := checkJavaScript(st); err != nil {
		return "", err
	}
	def := &internalv1.FunctionDef{Name: st.Signature(), Sql: st.Text(), Body: st.StoredBody()}
	if st.Atomic {
		def.DependsOn = depends
	}
	before := ex.catalog.Snapshot()
	old, was := before.Function(def.Name)
	if old != nil && st.Replace {
		if err := CheckSameShape(was, &st.Function); err != nil {
			return "", err
		}
	}
	if err := ex.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	if _, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CreateFunction{CreateFunction: &internalv1.CreateFunction{Def: def, Replace: st.Replace}}}); err != nil {
		return "", err
	}
	schema, name := before.Split(st.Name)
	if bind.IsReservedFunction(name) || st.Aggregate != nil && bind.IsBuiltInName(name) {
		if err := out.Notice("00000", fmt.Sprintf("%s is also a built-in function; call the new function with its schema: %s.%s(...)", name, syntax.NameText(schema), syntax.NameText(name))); err != nil {
			return "", err
		}
	}
	if old != nil && (old.Body != def.Body || st.Aggregate != nil && old.Sql != def.Sql) {
		if callers := before.CallersOf(old.Id); len(callers) > 0 {
			if err := out.Notice("00000", fmt.Sprintf("materialized views and alerts keep the old definition of the function until they are recreated: %s", strings.Join(callers, ", "))); err != nil {
				return "", err
			}
		}
	}
	return tag, ex.tx.Created(tag, def.Name, out)
}

// checkJavaScript checks the syntax of a JavaScript function, which the binder cannot.
func checkJavaScript(st *syntax.CreateFunction) error {
	if st.Aggregate != nil || !st.JavaScript {
		return nil
	}
	return javascript.Check(&javascript.Function{Name: st.Name, Source: st.JavaScriptSource()})
}

// CheckSameShape rejects a replacement of a function that would break existing calls.
func CheckSameShape(was, is *syntax.Function) error {
	if was == nil || was.Broken != nil {
		return nil
	}
	if deparse.FunctionResult(was) != deparse.FunctionResult(is) {
		return fault.SQL(fault.Invalid, "42P13", "cannot change return type of existing function; use DROP FUNCTION %s first", is.Signature())
	}
	for i, a := range was.Args {
		switch now := is.Args[i]; {
		case a.Name != "" && now.Name != a.Name:
			return fault.SQL(fault.Invalid, "42P13", "cannot change name of input parameter %q; use DROP FUNCTION %s first", a.Name, is.Signature())
		case a.Default != nil && now.Default == nil:
			return fault.SQL(fault.Invalid, "42P13", "cannot remove parameter defaults from existing function; use DROP FUNCTION %s first", is.Signature())
		}
	}
	return nil
}

// DropFunction takes effect immediately, like CREATE, because a function has no data.
func (ex *Executor) DropFunction(ctx context.Context, st *syntax.DropFunction, out result.Output) (string, error) {
	tag := "DROP FUNCTION"
	if st.Aggregate {
		tag = "DROP AGGREGATE"
	}
	if err := ex.tx.BeginDDL(tag); err != nil {
		return "", err
	}
	var names []string
	for i := range st.Functions {
		name, err := ex.names.FunctionSignature(ctx, &st.Functions[i])
		switch {
		case err == nil:
			if err := ex.auth.Owns(name); err != nil {
				return "", err
			}
			if _, f := ex.catalog.Snapshot().Function(name); st.Aggregate && f != nil && f.Aggregate == nil && f.Broken == nil {
				return "", fault.SQL(fault.Invalid, "42809", "function %s is not an aggregate; use DROP FUNCTION", name)
			}
			names = append(names, name)
		case !st.IfExists || fault.KindOf(err) != fault.NotFound:
			return "", err
		default:
			if err := out.Notice("00000", "function "+st.Functions[i].Written+" does not exist, skipping"); err != nil {
				return "", err
			}
		}
	}
	if len(names) == 0 {
		return tag, nil
	}
	if err := ex.tx.CommitAllBeforeDDL(ctx); err != nil {
		return "", err
	}
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_DropObjects{DropObjects: &internalv1.DropObjects{
		Names: names, Kind: internalv1.ObjectKind_OBJECT_KIND_FUNCTION, IfExists: st.IfExists, Cascade: st.Cascade,
	}}})
	if err != nil {
		return "", err
	}
	for _, name := range res.Dropped {
		if !slices.Contains(names, name) {
			if err := out.Notice("00000", fmt.Sprintf("drop cascades to %s", name)); err != nil {
				return "", err
			}
		}
	}
	return tag, ex.tx.EndDDL(tag, out)
}

func (ex *Executor) AlterFunction(ctx context.Context, st *syntax.AlterFunction, out result.Output) (string, error) {
	name, err := ex.names.FunctionSignature(ctx, &st.Function)
	if err != nil {
		return "", err
	}
	if st.SetsDefiner || st.SetsPath {
		return ex.alterFunctionSecurity(ctx, st, name, out)
	}
	if st.Owner != nil {
		return ex.roles.ChangeOwner(ctx, &syntax.ChangeOwner{Base: st.Base, Kind: syntax.ObjectFunction, Name: name, Owner: *st.Owner}, out)
	}
	to := &syntax.Rename{Base: st.Base, Kind: syntax.ObjectFunction, Name: name, To: st.To + name[len(syntax.FunctionOf(name)):], Schema: st.Schema}
	if err := ex.auth.MayRename(to); err != nil {
		return "", err
	}
	return ex.Rename(ctx, to, out)
}

func (ex *Executor) CommentFunction(ctx context.Context, st *syntax.CommentFunction, out result.Output) (string, error) {
	name, err := ex.names.FunctionSignature(ctx, &st.Function)
	if err := cmp.Or(err, ex.auth.Owns(name)); err != nil {
		return "", err
	}
	return ex.Comment(ctx, &syntax.Comment{Base: st.Base, Kind: syntax.ObjectFunction, Name: name, Remark: st.Remark}, out)
}

// callsOf returns the current definitions of the functions that a view depends on.
func callsOf(c *catalogcache.Snapshot, depends []uint64) (out []*internalv1.FunctionDef) {
	for _, f := range c.State.Functions {
		if slices.Contains(depends, f.Id) {
			out = append(out, f)
		}
	}
	return out
}
