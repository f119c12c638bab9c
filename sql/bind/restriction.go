package bind

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// allowRead authorizes reading a relation. A view or sink outlives the session whose values a policy may use, so it needs the whole relation.
func (a *Analyzer) allowRead(f *syntax.FromItem, obj *sql.Object) (*sql.Restriction, error) {
	if a.Live || f.Kind == syntax.FromDead {
		return nil, sql.Allow(a.catalog, obj, access.Select, a.runAs.reader)
	}
	return sql.AllowPart(a.catalog, obj, access.Select, a.runAs.reader)
}

// restrictedScan reads the rows and columns of a stream, table or materialized view that the role may use.
func (a *Analyzer) restrictedScan(f *syntax.FromItem, obj *sql.Object) (r *tree.Rel, cols []scopeColumn, err error) {
	var limits *sql.Restriction
	commands, written := access.Select, a.change.changes(a.Src, f)
	if written { // the statement has been authorized
		limits, commands = a.change.Restriction, a.change.Commands
	} else if limits, err = a.allowRead(f, obj); err != nil {
		return nil, nil, err
	} else if written = slices.Contains(a.lockedItems, f); written {
		commands |= access.Update
	}
	if r, cols, err = a.scan(f, obj); err != nil || limits == nil {
		a.references.noteScan(a.Src, f, obj, cols)
		return r, cols, err
	}
	if in := a.traced.Of(r); in != nil {
		in.Limits = limits
	}
	if limits.RowSecurity {
		if r, err = a.filterByPolicies(r, cols, limits, commands); err != nil {
			return nil, nil, policyError(obj, err)
		}
	}
	return a.denyColumns(r, cols, limits, !written), cols, nil
}

// denyColumns marks the columns that the role may not read, so that naming one is an error. With mask it also replaces them by NULL, so that no
// operator can pass their values on.
func (a *Analyzer) denyColumns(r *tree.Rel, cols []scopeColumn, limits *sql.Restriction, mask bool) *tree.Rel {
	var nulls []tree.Item
	for i := range cols {
		c := &cols[i]
		if c.denied = limits.CheckColumn(c.name, access.Select); c.denied != nil && mask {
			c.id = a.NewColumn(c.name, c.typ)
			nulls = append(nulls, tree.Item{ID: c.id, Node: tree.Null(c.typ, 0)})
		}
	}
	return tree.Extend(r, nulls...)
}

// filterByPolicies keeps the rows that satisfy the USING conditions for all of some commands.
func (a *Analyzer) filterByPolicies(r *tree.Rel, cols []scopeColumn, limits *sql.Restriction, commands access.Privilege) (_ *tree.Rel, err error) {
	var groups [][]*sql.RowPolicy
	for _, command := range []access.Privilege{access.Select, access.Update, access.Delete} {
		if commands&command != 0 {
			groups = append(groups, limits.Groups(command, false)...)
		}
	}
	for _, group := range slices.CompactFunc(groups, slices.Equal) {
		var allowed *tree.Node
		if len(group) == 1 { // as a WHERE clause, in which IN and EXISTS become semi-joins
			r, err = a.withinPolicy(group[0], false, r, cols, (*selection).where)
		} else if r, allowed, err = a.anyPolicy(group, false, r, cols); err == nil {
			r = tree.Filter(r, allowed)
		}
		if err != nil {
			return nil, err
		}
	}
	return &tree.Rel{Kind: tree.RelBarrier, In: []*tree.Rel{r}}, nil
}

// anyPolicy returns the condition that a row satisfies one of some policies, and r with the results of its subqueries.
func (a *Analyzer) anyPolicy(group []*sql.RowPolicy, newRows bool, r *tree.Rel, cols []scopeColumn) (_ *tree.Rel, allowed *tree.Node, err error) {
	allowed = tree.Boolean(false, 0)
	for i := 0; i < len(group) && err == nil; i++ {
		r, err = a.withinPolicy(group[i], newRows, r, cols, func(q *selection) error {
			n, err := q.policyCondition(q.s.Where)
			if err == nil {
				allowed = tree.New(plan.ExprOr, record.Boolean, 0, allowed, n)
			}
			return err
		})
	}
	return r, allowed, err
}

// policyCondition binds a condition as a value, and adds its subqueries to the selection's rows.
func (q *selection) policyCondition(e syntax.Expr) (*tree.Node, error) {
	var subs []*tree.Subquery
	b := q.a.binder(q.scope, "policy expressions")
	b.env, b.subs = q.env, &subs
	n, err := b.Condition(e, "POLICY")
	if err == nil {
		q.rel, err = q.a.ApplySubqueries(q.rel, subs)
	}
	return n, err
}

// policyBinding describes the innermost policy that is being bound.
type policyBinding struct {
	locale  *record.Locale // of its literals
	through *sql.Object    // Analyzer.through outside the plain views that it reads
}

// inlineSubquery binds a policy's (SELECT expression) as the expression, which subscriptions and indexes can use. It returns nil for any other
// subquery, including one with an aggregate or a volatile function.
func (b *Binder) inlineSubquery(s *syntax.Select) *tree.Node {
	if b.a == nil || len(b.a.policies) == 0 || !isBareSelect(s) {
		return nil
	}
	plain := *b
	plain.aggs, plain.overs, plain.sets, plain.subs = nil, nil, nil, nil
	n, err := plain.Bind(s.Items[0].Expr)
	if err == nil {
		n, err = b.Typer().OrText(n)
	}
	if err != nil {
		return nil
	}
	return n
}

// isBareSelect reports whether a query selects one expression from nothing.
func isBareSelect(s *syntax.Select) bool {
	return len(s.Items) == 1 && len(s.From)+len(s.With)+len(s.GroupBy)+len(s.OrderBy) == 0 && s.Set == nil && s.Where == nil && s.Having == nil && s.Limit == nil && s.Offset == nil
}

// withinPolicy calls bind with a selection of r whose WHERE is a policy's condition. The condition sees nothing of the statement, and its
// subqueries read the present: AS OF must not bring back a revoked membership.
func (a *Analyzer) withinPolicy(p *sql.RowPolicy, newRows bool, r *tree.Rel, cols []scopeColumn, bind func(*selection) error) (*tree.Rel, error) {
	query, err := p.Query()
	if err != nil {
		return nil, err
	}
	table, condition, locale := syntax.TableName(query.From[0]), query.Items[0].Expr, p.UsingLocale
	if newRows {
		condition, locale = query.Items[1].Expr, p.CheckLocale
	}
	if slices.Contains(a.policies, condition) {
		return nil, fault.SQL(fault.Invalid, "42P17", "infinite recursion detected in policy for relation %q", table)
	}
	outer := *a
	defer func() {
		a.Src, a.catalog, a.params, a.asOf, a.calling, a.used, a.policies = outer.Src, outer.catalog, outer.params, outer.asOf, outer.calling, outer.used, outer.policies
		a.policy = outer.policy
	}()
	a.policy = policyBinding{locale, a.through}
	a.Src, a.catalog, a.params, a.asOf, a.calling, a.policies = query.Src, p.View.PinCatalog(a.catalog), nil, a.PolicyTick, nil, append(a.policies, condition)
	cols = slices.Clone(cols)
	for i := range cols {
		cols[i].table = table
	}
	q := &selection{a: a, s: &syntax.Select{Where: condition}, env: &env{}, rel: r, scope: newScope(cols)}
	err = bind(q)
	return q.rel, err
}

// policyError removes from an error its position, which is not in the statement.
func policyError(obj *sql.Object, err error) error {
	if e, ok := errors.AsType[*fault.Error](err); ok && e.Place != nil && e.Kind != fault.Denied {
		return fault.SQL(e.Kind, e.GetSQLState(), "a row-level security policy of %q cannot be applied: %s", obj.Name, e.Place.Message)
	}
	return err
}

// CheckPolicy binds the query of a new policy; see sql.RowPolicy.
func (a *Analyzer) CheckPolicy(query *syntax.Select) error {
	a.Stored = true
	q := &selection{a: a, s: query, env: &env{}}
	err := q.from()
	if err == nil { // a new record has no offset or tick yet
		q.scope.cols = slices.DeleteFunc(q.scope.cols, func(c scopeColumn) bool { return c.hidden })
	}
	for i := 0; i < len(query.Items) && err == nil; i++ {
		_, err = q.policyCondition(query.Items[i].Expr)
	}
	return err
}

// PolicyGroup is an element of sql.Restriction.Groups.
type PolicyGroup struct {
	Policies []*sql.RowPolicy
	NewRows  bool
}

// PolicyQuery returns a query with a Boolean for each group, and the number of the row. It is over some rows of a relation, or if these are nil,
// over the relation itself and without numbers.
func (a *Analyzer) PolicyQuery(obj *sql.Object, rows *record.Delta, groups []PolicyGroup) (q *tree.Query, err error) {
	var cols []scopeColumn
	q = &tree.Query{Limit: -1}
	if rows == nil {
		q.Rel, cols, err = a.scan(&syntax.FromItem{Kind: syntax.FromRelation}, obj)
	} else {
		numbers, n := record.NewColumn(record.BigInt, rows.N), len(obj.Columns)
		for i := range rows.N {
			numbers.AppendInt(int64(i))
		}
		given := &syntax.Given{Columns: append(obj.Columns[:n:n], record.Field{Type: record.BigInt}), Rows: &record.Delta{N: rows.N, Cols: append(rows.Cols[:n:n], numbers)}}
		if q, err = a.givenQuery(&syntax.Select{Given: given}); err == nil {
			cols, q.Outs = a.scopeOf(q.Outs[:n], ""), q.Outs[n:]
		}
	}
	for i := 0; i < len(groups) && err == nil; i++ {
		var allowed *tree.Node
		if q.Rel, allowed, err = a.anyPolicy(groups[i].Policies, groups[i].NewRows, q.Rel, cols); err == nil {
			id := a.NewColumn("allowed", record.Boolean)
			q.Rel, q.Outs = tree.Extend(q.Rel, tree.Item{ID: id, Node: allowed}), slices.Insert(q.Outs, i, tree.Output{Name: "allowed", ID: id})
		}
	}
	return q, policyError(obj, err)
}
