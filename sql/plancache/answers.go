package plancache

import (
	"bytes"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// sessionCatalog is a Catalog with all that it may be besides: that of a session. Whoever adds an interface that planning asks for adds it here, and to asking.
type sessionCatalog interface {
	sql.Catalog
	sql.SystemCatalog
	sql.SinkCatalog
	sql.TypeCatalog
	sql.FunctionCatalog
	sql.Guard
	sql.DefinerCatalog
	sql.Localized
	sql.SizeCatalog
	tree.Folder // computes the same for everybody
}

// answers are what a catalog has said while something was planned.
type answers struct {
	objects []nameOf[*sql.Object]
	types   []nameOf[*syntax.UserType]
	made    []nameOf[[]*syntax.Function]
	allowed []allowed
	calls   []answeredCall
	sizes   []answeredSize
	locale  *record.Locale
	others  bool // there were some that aren't kept
}

type nameOf[T any] struct {
	name string
	is   T
}

type answeredSize struct {
	object uint64
	rows   int64
}

// holds reports whether a relation has changed its size too little to affect the order of joins.
func (s answeredSize) holds(c sessionCatalog) bool {
	const factor, slack = 4, 1000
	now := c.RowsOf(s.object)
	return now <= factor*s.rows+slack && s.rows <= factor*now+slack
}

type allowed struct {
	o, through *sql.Object
	want       access.Privilege
}

// answeredCall is a function of PostgreSQL's catalog that was computed while a statement was planned.
type answeredCall struct {
	name   string
	args   []record.Value
	result record.Value
}

// hold tells whether c says the same now.
func (a *answers) hold(c sessionCatalog) bool {
	if now := c.Locale(); now != a.locale && (now == nil || a.locale == nil || *now != *a.locale) {
		return false
	}
	for _, o := range a.objects {
		if now, _ := c.Lookup(o.name); now != o.is { // objects never change, so that the same one says the same
			return false
		}
	}
	for _, t := range a.types {
		if c.UserType(t.name) != t.is {
			return false
		}
	}
	for _, f := range a.made {
		if !slices.Equal(c.MadeFunctions(f.name), f.is) {
			return false
		}
	}
	for _, s := range a.sizes {
		if !s.holds(c) {
			return false
		}
	}
	for _, r := range a.allowed {
		if c.Allow(r.o, r.want, r.through) != nil {
			return false
		}
	}
	return !slices.ContainsFunc(a.calls, func(call answeredCall) bool {
		now, err := c.SystemFunction(call.name).Call(call.args)
		return err != nil || !sameValue(now, call.result)
	})
}

// withSizes returns a catalog that repeats the sizes among the answers, so that it leads to the same plan.
func (a *answers) withSizes(c sessionCatalog) sql.Catalog {
	return asking{c, &answers{sizes: slices.Clone(a.sizes)}}
}

func sameValue(a, b record.Value) bool {
	return a.Type == b.Type && a.Null == b.Null && a.Int == b.Int && math.Float64bits(a.Float) == math.Float64bits(b.Float) && bytes.Equal(a.Bytes, b.Bytes) && a.Interval == b.Interval
}

// asking is a catalog that notes its answers.
type asking struct {
	sessionCatalog
	said *answers
}

// Lookup implements Catalog.
func (a asking) Lookup(name string) (*sql.Object, bool) {
	o, ok := a.sessionCatalog.Lookup(name)
	a.said.objects = append(a.said.objects, nameOf[*sql.Object]{name, o})
	return o, ok
}

// Names implements Catalog.
func (a asking) Names() []string {
	a.said.others = true
	return a.sessionCatalog.Names()
}

// RowsOf implements SizeCatalog.
func (a asking) RowsOf(object uint64) int64 {
	if i := slices.IndexFunc(a.said.sizes, func(s answeredSize) bool { return s.object == object }); i >= 0 {
		return a.said.sizes[i].rows
	}
	rows := a.sessionCatalog.RowsOf(object)
	a.said.sizes = append(a.said.sizes, answeredSize{object, rows})
	return rows
}

// RefusedBy implements SinkCatalog.
func (a asking) RefusedBy(sink string) *sql.Object {
	a.said.others = true
	return a.sessionCatalog.RefusedBy(sink)
}

// QueueJobs implements QueueCatalog.
func (a asking) QueueJobs(name string) (*sql.Queue, error) {
	a.said.others = true
	return sql.FindQueue(a.sessionCatalog, name)
}

// UserType implements TypeCatalog.
func (a asking) UserType(name string) *syntax.UserType {
	t := a.sessionCatalog.UserType(name)
	a.said.types = append(a.said.types, nameOf[*syntax.UserType]{name, t})
	return t
}

// MadeFunctions implements FunctionCatalog.
func (a asking) MadeFunctions(name string) []*syntax.Function {
	list := a.sessionCatalog.MadeFunctions(name)
	a.said.made = append(a.said.made, nameOf[[]*syntax.Function]{name, list})
	return list
}

// NamesOf implements FunctionCatalog.
func (a asking) NamesOf(function uint64) map[string]sql.Former {
	a.said.others = true
	return a.sessionCatalog.NamesOf(function)
}

// Allow implements Guard.
func (a asking) Allow(o *sql.Object, want access.Privilege, through *sql.Object) error {
	a.said.allowed = append(a.said.allowed, allowed{o, through, want})
	return a.sessionCatalog.Allow(o, want, through)
}

// DefinerName implements DefinerCatalog.
func (a asking) DefinerName(function *sql.Object) string {
	a.said.others = true
	return a.sessionCatalog.DefinerName(function)
}

// Restrict implements RestrictingGuard. A restricted plan usually contains values of its session, so it is not kept.
func (a asking) Restrict(o *sql.Object, want access.Privilege, through *sql.Object) (*sql.Restriction, error) {
	a.said.others = true
	return sql.AllowPart(a.sessionCatalog, o, want, through)
}

// SystemFunction implements SystemCatalog.
func (a asking) SystemFunction(name string) *sql.SystemFunction {
	f := a.sessionCatalog.SystemFunction(name)
	if f == nil {
		return nil
	}
	noting := *f
	noting.Call = func(args []record.Value) (record.Value, error) {
		v, err := f.Call(args)
		if err == nil {
			a.said.calls = append(a.said.calls, answeredCall{name, slices.Clone(args), v})
		} else { // the plan repeats the call for each row, and has a constant once the call succeeds
			a.said.others = true
		}
		return v, err
	}
	return &noting
}
