package resolve

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// Assumptions are the privileges and function bodies that planning has turned into a part of a plan. A subscription must end when they change.
type Assumptions struct {
	calls     []assumedCall
	functions map[uint64]string // the definitions, by ID
	entered   []enteredFunction
	definers  map[uint64]string // the values of current_user, by the function's ID
}

// enteredFunction is a check of EXECUTE.
type enteredFunction struct{ function, through *sql.Object }

type assumedCall struct {
	name   string
	args   []record.Value
	result string
}

type assumingCatalog struct {
	guardedCatalog
	to *Assumptions
}

// Record converts the catalog of Plan to one that replaces the contents of a.
func (a *Assumptions) Record(c sql.Catalog) sql.Catalog {
	*a = Assumptions{}
	return assumingCatalog{c.(guardedCatalog), a}
}

// asksForPrivilege reports whether the result of a call can change with roles and privileges.
func asksForPrivilege(name string, args []record.Value) bool {
	return name == "pg_has_role" || name == "row_security_active" || strings.HasSuffix(name, "_privilege") ||
		name == "current_setting" && strings.EqualFold(string(args[0].Bytes), "is_superuser")
}

func resultText(v record.Value) string { return fmt.Sprint(v.Null, v.Int, v.Bytes) }

// SystemFunction implements sql.SystemCatalog.
func (c assumingCatalog) SystemFunction(name string) *sql.SystemFunction {
	f := c.guardedCatalog.SystemFunction(name)
	if f == nil {
		return nil
	}
	recording := *f
	recording.Call = func(args []record.Value) (record.Value, error) {
		v, err := f.Call(args)
		if err == nil && asksForPrivilege(name, args) {
			c.to.calls = append(c.to.calls, assumedCall{name, slices.Clone(args), resultText(v)})
		}
		return v, err
	}
	return &recording
}

// Allow implements sql.Guard.
func (c assumingCatalog) Allow(o *sql.Object, want access.Privilege, through *sql.Object) error {
	if o.Kind == syntax.ObjectFunction {
		c.to.entered = append(c.to.entered, enteredFunction{o, through})
	}
	return c.guardedCatalog.Allow(o, want, through)
}

// DefinerName implements sql.DefinerCatalog.
func (c assumingCatalog) DefinerName(function *sql.Object) string {
	if c.to.definers == nil {
		c.to.definers = map[uint64]string{}
	}
	c.to.definers[function.ID] = c.guardedCatalog.DefinerName(function)
	return c.to.definers[function.ID]
}

// CallsDefiner reports whether the plan contains a SECURITY DEFINER function.
func (a *Assumptions) CallsDefiner() bool {
	return slices.ContainsFunc(a.entered, func(e enteredFunction) bool { return e.function.Definer })
}

// CheckCalls returns an error if a role may no longer call the plan's functions.
func (a *Assumptions) CheckCalls(role *authz.Principal) error {
	for _, e := range a.entered {
		if err := role.Allow(e.function, access.Execute, e.through); err != nil {
			return err
		}
	}
	return nil
}

// MadeFunctions implements sql.FunctionCatalog.
func (c assumingCatalog) MadeFunctions(name string) []*syntax.Function {
	found := c.guardedCatalog.MadeFunctions(name)
	for _, f := range found {
		if c.to.functions == nil {
			c.to.functions = map[uint64]string{}
		}
		c.to.functions[f.ID] = functionText(c.Snapshot, f.ID)
	}
	return found
}

func functionText(c *catalogcache.Snapshot, id uint64) string {
	if at := slices.IndexFunc(c.State.Functions, func(f *internalv1.FunctionDef) bool { return f.Id == id }); at >= 0 {
		return c.State.Functions[at].Sql
	}
	return ""
}

// SameFunctions reports whether the functions still have their definitions, and their values of current_user.
func (a *Assumptions) SameFunctions(c *catalogcache.Snapshot) bool {
	for id, name := range a.definers {
		if authz.DefinerName(c, &sql.Object{ID: id}) != name {
			return false
		}
	}
	for id, text := range a.functions {
		if functionText(c, id) != text {
			return false
		}
	}
	return true
}

// SamePrivileges reports whether the questions about privileges still have their answers. It calls session only if there were any.
func (a *Assumptions) SamePrivileges(session func() pgcatalog.Source) bool {
	if len(a.calls) == 0 {
		return true
	}
	system := pgcatalog.New(session())
	return !slices.ContainsFunc(a.calls, func(call assumedCall) bool {
		now, err := system.SystemFunction(call.name).Call(call.args)
		return err != nil || resultText(now) != call.result
	})
}
