package dml

import (
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
)

// PolicyCheck tests rows that a statement writes against row-level security policies. Their conditions may have subqueries, so it is a query.
type PolicyCheck struct {
	table   *sql.Object
	catalog sql.Catalog
	groups  []bind.PolicyGroup
	message string // with verbs for the policy's name and the table
}

// The errors of PolicyCheck, as in PostgreSQL.
const (
	newRowViolates   = "new row violates row-level security policy %sfor table %q"
	conflictViolates = "new row violates row-level security policy %s(USING expression) for table %q"
	mergedViolates   = "target row violates row-level security policy %s(USING expression) for table %q"
)

// addPolicyChecks completes a change for which the role needs some privileges. A statement that reads a table may only write rows that it can see.
func (ch *Change) addPolicyChecks(c sql.Catalog, want access.Privilege) error {
	if !ch.limits.FiltersRows() {
		return nil
	}
	var all []bind.PolicyGroup
	check := func(command access.Privilege, message string) *PolicyCheck {
		if want&command == 0 {
			return nil
		}
		k := &PolicyCheck{table: ch.Table, catalog: c, message: message}
		for _, of := range []access.Privilege{command, access.Select} {
			newRows := of == command && message == newRowViolates
			for _, policies := range ch.limits.Groups(of, newRows) {
				if want&of != 0 {
					k.groups = append(k.groups, bind.PolicyGroup{Policies: policies, NewRows: newRows})
				}
			}
		}
		all = append(all, k.groups...)
		return k
	}
	ch.Inserted, ch.Updated = check(access.Insert, newRowViolates), check(access.Update, newRowViolates)
	if ch.Kind == ChangeInsert {
		ch.Existing = check(access.Update, conflictViolates)
	} else if ch.Once {
		ch.Existing = check(want&^access.Select, mergedViolates)
	}
	if all == nil {
		return nil
	}
	var err error
	ch.PolicyReads, err = (&PolicyCheck{table: ch.Table, catalog: c, groups: all}).Plan(nil)
	return err
}

// PlanAppend returns the test of the records that a client appends to a stream, or nil if no policies apply. It also returns the stream's columns
// that the test reads.
func PlanAppend(c sql.Catalog, stream *sql.Object) (*PolicyCheck, []string, error) {
	limits, err := sql.AllowPart(c, stream, access.Insert, nil)
	if err != nil || !limits.FiltersRows() {
		return nil, nil, err
	}
	ch := &Change{Table: stream, Kind: ChangeInsert, limits: limits}
	if err := ch.addPolicyChecks(c, access.Insert); err != nil {
		return nil, nil, err
	}
	var columns []string
	for _, stage := range ch.PolicyReads.Stages {
		for _, op := range stage.Ops {
			if op.Scan != nil && op.Scan.Object == stream.ID {
				columns = append(columns, op.Scan.Columns...)
			}
		}
	}
	slices.Sort(columns)
	return ch.Inserted, slices.DeleteFunc(slices.Compact(columns), func(name string) bool { return stream.Columns.Index(name) < 0 }), nil
}

// Plan returns the query for some rows, which begin with the table's columns.
func (k *PolicyCheck) Plan(rows *record.Delta) (*plan.Plan, error) {
	a := bind.NewAnalyzer(&syntax.Source{}, k.catalog, nil)
	q, err := a.PolicyQuery(k.table, rows, k.groups)
	if err != nil {
		return nil, err
	}
	return planner.Select(&a.Analysis, q)
}

// Judge returns the number of the row that row i of the query's result is about, and an error if that row violates a policy.
func (k *PolicyCheck) Judge(result *record.Delta, i int) (row int, violation error) {
	row = int(result.Cols[len(k.groups)].Ints[i])
	for g, group := range k.groups {
		if allowed := &result.Cols[g]; allowed.Null(i) || !allowed.Bools[i] {
			name := ""
			if len(group.Policies) == 1 && group.Policies[0].Def.Restrictive {
				name = strconv.Quote(group.Policies[0].Def.Name) + " "
			}
			e := fault.New(fault.Denied, k.message, name, k.table.Bare())
			e.On = k.table.Name
			return row, e
		}
	}
	return row, nil
}
