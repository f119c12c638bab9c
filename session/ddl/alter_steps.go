package ddl

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/syntax"
)

// The job of an ALTER TABLE does everything that can fail before anything that cannot be undone:
//
//  1. It adds the new columns, and fills them.
//  2. It enforces the new constraints for new rows, and then validates them in the existing rows.
//  3. It commits: one Raft entry drops and renames what the statement drops and renames.
//
// Until the commit the old columns and constraints exist too. A new column that replaces one of them is therefore staged under a hidden name, and so are
// the constraints on that column. A conversion to another type is such a column, which is generated from the old one.
//
// Each condition is also checked once before it is enforced. Otherwise a statement that is bound to fail would make the table reject rows meanwhile.

// action is a change of a column, with its catalog form.
type action struct {
	define.ColumnChange
	change *internalv1.ColumnChange
}

// alteration is a validated ALTER of a stream or table.
type alteration struct {
	table   *sql.Object
	cmd     *internalv1.AlterColumns // its name and options
	actions []action
	keys    *define.KeyChange
	added   *internalv1.ChangeConstraints // the UNIQUE constraints and foreign keys to add; may be nil
	readers []string                      // the dependents that CASCADE drops

	staged map[string]*millracev1.Column // the new and converted columns as they are until the commit, by their final names
}

// changes returns the catalog form of its actions.
func (a *alteration) changes() (changes []*internalv1.ColumnChange) {
	for _, ac := range a.actions {
		changes = append(changes, ac.change)
	}
	return changes
}

// creates reports whether the action at an index adds a column, instead of being skipped or rejected because the column exists.
func (a *alteration) creates(at int) bool {
	name := a.actions[at].Column
	exists := a.table.Columns.Index(name) >= 0
	for _, earlier := range a.actions[:at] {
		if earlier.Column == name && (earlier.Drop || earlier.Add != nil) {
			exists = earlier.Add != nil
		}
	}
	return a.actions[at].Add != nil && !exists
}

// needsRows reports whether an action can fail because of the existing rows.
func needsRows(ac action) bool {
	return ac.Later || ac.Become != nil || ac.Narrower != nil || ac.Add.GetNotNull() && ac.Add.Fill == nil || ac.NotNull != nil && *ac.NotNull || ac.AddCheck != nil && !ac.Kept
}

// stageColumns chooses the columns that are added before the commit.
func (a *alteration) stageColumns() error {
	a.staged = map[string]*millracev1.Column{}
	if !slices.ContainsFunc(a.actions, needsRows) && !a.keys.Adds() && len(a.keys.Validate) == 0 {
		// Nothing can fail, so staging only serves to make a long rebuild cancelable. A source would lose the values that it has written meanwhile.
		if a.table.Kind != syntax.ObjectTable || a.table.Connector != nil || len(a.keys.Drop) > 0 || slices.ContainsFunc(a.actions, func(ac action) bool { return ac.Add == nil }) {
			return nil
		}
	}
	for at, ac := range a.actions {
		if ac.Become != nil {
			a.staged[ac.Column] = ac.Become
		}
		if !a.creates(at) {
			continue
		}
		col := proto.CloneOf(ac.Add)
		if col.NotNull = col.NotNull && col.Fill != nil; col.Identity == millracev1.Identity_IDENTITY_ALWAYS {
			col.Identity = millracev1.Identity_IDENTITY_BY_DEFAULT // the backfill assigns the numbers
		}
		if a.staged[ac.Column] = col; a.table.Columns.Index(col.Name) >= 0 {
			col.Name = record.ComingName(col.Name)
			if err := checkEncodable(a.table.Stream, col); err != nil {
				return err
			}
		}
	}
	if len(a.staged) > 0 && a.cmd.Message != "" { // the new protobuf message comes with the staged columns, while all old ones exist
		_, err := formats.NewEncoder(&streamv1.Stream{Format: formats.Protobuf, Columns: a.table.Stream.Columns, DescriptorSet: a.cmd.DescriptorSet, Message: a.cmd.Message})
		if err != nil {
			return fault.Wrap(fault.Unsupported, err, "drop or change the existing columns in a statement of their own first")
		}
	}
	return nil
}

// stagedName returns the name that a column has until the commit.
func (a *alteration) stagedName(column string) string {
	return cmp.Or(a.staged[column].GetName(), column)
}

// stagedNames is stagedName for several columns. hidden reports whether one of them is staged under another name.
func (a *alteration) stagedNames(columns []string) (names []string, hidden bool) {
	for _, column := range columns {
		names = append(names, a.stagedName(column))
	}
	return names, !slices.Equal(names, columns)
}

// alterPlanner divides an alteration into steps.
type alterPlanner struct {
	*alteration
	jobPlanner

	fills      []*internalv1.Backfill
	conditions []condition

	add, enforce, commit *internalv1.AlterColumns
	unstage              []*internalv1.ColumnChange    // drops the staged CHECK constraints
	repeated             int                           // the changes in commit that repeat one in enforce
	enforceKeys          *internalv1.ChangeConstraints // the keys to add before the commit
	unstageKeys          []string                      // those of them that the commit drops
	renameKeys           []*internalv1.Command         // gives the others their names
	lateKeys             *internalv1.ChangeConstraints // the keys on hidden columns, which get their own index after the commit
}

// plan returns the job of an alteration.
func (a *alteration) plan(c *catalogcache.Snapshot) *internalv1.StartJob {
	log := a.table.Stream.Id
	p := &alterPlanner{
		alteration: a, jobPlanner: jobPlanner{catalog: c, relation: a.table, schema: a.table.Stream.Schema, job: &internalv1.Job{Kind: internalv1.Job_KIND_ALTER_TABLE}},
		add: &internalv1.AlterColumns{Name: a.cmd.Name, Kind: a.cmd.Kind}, enforce: &internalv1.AlterColumns{Name: a.cmd.Name, Kind: a.cmd.Kind}, commit: proto.CloneOf(a.cmd),
		enforceKeys: &internalv1.ChangeConstraints{Log: log}, lateKeys: &internalv1.ChangeConstraints{Log: log},
	}
	for at := range a.actions {
		p.divide(at)
	}
	p.divideKeys()
	early, late := p.checks(rowSource{table: a.table, staged: a.staged, unadded: true}), p.checks(rowSource{table: a.table, staged: a.staged})
	if len(p.add.Changes) > 0 {
		moveMessageChange(p.commit, p.add)
		for _, ch := range p.add.Changes {
			p.undoColumns = append(p.undoColumns, dropColumn(ch.Column))
		}
		p.addStep(&internalv1.JobStep{Name: stepAddColumns, Checks: early, Changes: []*internalv1.Command{alterCommand(p.add)}})
	}
	if len(p.fills) > 0 {
		p.addStep(&internalv1.JobStep{Name: stepFill, AwaitWriters: true, Backfills: p.fills})
	}
	if len(p.add.Changes) == 0 || len(early) < len(late) {
		p.addEnforcement(late)
	} else {
		p.addEnforcement(nil)
	}
	p.addCommit(late)
	return p.start()
}

// divide assigns the parts of the action at an index to the steps.
func (p *alterPlanner) divide(at int) {
	ac, table := p.actions[at], p.relation
	p.job.ExcludesReaders = p.job.ExcludesReaders || changesLayout(ac.change)
	p.commit.Conditions = append(p.commit.Conditions, ac.Conditions...)
	switch col := p.staged[ac.Column]; {
	case col != nil && p.creates(at):
		p.divideNewColumn(ac, col)
		return
	case ac.Become != nil:
		p.add.Changes, p.fills = append(p.add.Changes, addColumn(col)), append(p.fills, &internalv1.Backfill{Column: col.Name})
		released := slices.ContainsFunc(p.actions, func(o action) bool { return o.Column == ac.Column && o.NotNull != nil && !*o.NotNull })
		if table.Stream.Columns[table.Columns.Index(ac.Column)].NotNull && !released {
			p.requireNotNull(ac.Column)
		}
	case ac.NotNull != nil && *ac.NotNull:
		p.requireNotNull(ac.Column)
		p.repeated++
	case ac.Narrower != nil:
		p.enforce.Changes = append(p.enforce.Changes, ac.change)
		p.conditions = append(p.conditions, fitsType(table, ac.Column, ac.Narrower))
		p.repeated++
	case ac.AddCheck != nil:
		if p.divideCheck(ac) {
			return
		}
	case ac.Sequence != nil && ac.Add == nil:
		p.commit.Sequences = append(p.commit.Sequences, columnSequence(p.catalog, table.Name, ac.Sequence))
	}
	p.commit.Changes = append(p.commit.Changes, ac.change)
}

func (p *alterPlanner) divideNewColumn(ac action, staged *millracev1.Column) {
	p.add.Changes = append(p.add.Changes, addColumn(staged))
	if ac.Sequence != nil {
		sequence := columnSequence(p.catalog, p.relation.Name, ac.Sequence)
		sequence.OwnedColumn = staged.Name
		p.add.Sequences = append(p.add.Sequences, sequence)
	}
	if ac.Later {
		p.fills = append(p.fills, &internalv1.Backfill{Column: staged.Name})
	}
	if ac.Add.NotNull && !staged.NotNull {
		p.requireNotNull(ac.Column)
	}
	if staged.Name != ac.Column {
		p.commit.Changes = append(p.commit.Changes, renameColumn(staged.Name, ac.Column))
	}
	if staged.Identity != ac.Add.Identity {
		p.commit.Changes = append(p.commit.Changes, &internalv1.ColumnChange{Column: ac.Column, What: &internalv1.ColumnChange_SetIdentity{SetIdentity: ac.Add.Identity}})
	}
}

func (p *alterPlanner) requireNotNull(column string) {
	p.enforce.Changes = append(p.enforce.Changes, setNotNull(p.stagedName(column), true))
	p.conditions = append(p.conditions, hasNoNulls(p.relation, column))
}

// divideCheck enforces a CHECK constraint that rows may violate. It reports whether the constraint needs no change at the commit.
func (p *alterPlanner) divideCheck(ac action) (final bool) {
	staged, hidden := proto.CloneOf(ac.AddCheck), false
	if staged.Columns, hidden = p.stagedNames(staged.Columns); ac.Kept && !hidden {
		return false
	}
	if hidden || p.nameInUse(staged.Name) {
		staged.Name = p.stagingName()
		p.unstage = append(p.unstage, dropCheck(staged.Name))
	}
	p.job.Unvalidated = append(p.job.Unvalidated, staged.Name)
	p.enforce.Changes = append(p.enforce.Changes, &internalv1.ColumnChange{Column: staged.Name, What: &internalv1.ColumnChange_AddCheck{AddCheck: staged}})
	p.conditions = append(p.conditions, satisfies(p.relation, ac.AddCheck))
	return staged.Name == ac.AddCheck.Name
}

// nameInUse reports whether the table has a constraint with a name until the commit.
func (p *alterPlanner) nameInUse(name string) bool {
	o := p.relation
	return slices.ContainsFunc(o.Stream.Checks, func(c *millracev1.Check) bool { return c.Name == name }) ||
		slices.ContainsFunc(o.Uniques, func(u sql.Unique) bool { return u.Name == name }) ||
		slices.ContainsFunc(o.References, func(r sql.Reference) bool { return r.Name == name })
}

// stagingName returns a name for a staged constraint. It must be unique in the schema, because an index may get it.
func (p *alterPlanner) stagingName() string {
	return fmt.Sprintf("_new_constraint_%d_%d", p.relation.Stream.Id, len(p.unstage)+len(p.unstageKeys)+len(p.renameKeys)+1)
}

// divideKeys assigns the new UNIQUE constraints and foreign keys to the steps.
func (p *alterPlanner) divideKeys() {
	stage := func(name string, hidden bool) string {
		if !hidden && !p.nameInUse(name) {
			return name
		}
		staged := p.stagingName()
		if hidden {
			p.unstageKeys = append(p.unstageKeys, staged)
		} else {
			p.renameKeys = append(p.renameKeys, constraintsCommand(&internalv1.ChangeConstraints{Log: p.lateKeys.Log, Rename: staged, To: name}))
		}
		return staged
	}
	for _, u := range p.added.GetAddUniques() {
		staged, hidden, inWhere := proto.CloneOf(u), false, false
		if staged.Columns, hidden = p.stagedNames(u.Columns); u.Where != nil {
			staged.Where.Columns, inWhere = p.stagedNames(u.Where.Columns)
		}
		if hidden = hidden || inWhere; hidden {
			p.lateKeys.AddUniques = append(p.lateKeys.AddUniques, u)
		}
		staged.Name = stage(u.Name, hidden)
		p.enforceKeys.AddUniques = append(p.enforceKeys.AddUniques, staged)
	}
	for _, r := range p.added.GetAddReferences() {
		staged, hidden, inKeys := proto.CloneOf(r), false, false
		if staged.Columns, hidden = p.stagedNames(r.Columns); r.Table == 0 || r.Table == p.lateKeys.Log {
			staged.Keys, inKeys = p.stagedNames(r.Keys)
		}
		if hidden = hidden || inKeys; hidden {
			p.lateKeys.AddReferences = append(p.lateKeys.AddReferences, r)
		}
		staged.Name = stage(r.Name, hidden)
		p.enforceKeys.AddReferences = append(p.enforceKeys.AddReferences, staged)
	}
}

// checks returns the queries for all conditions that can be evaluated over a source.
func (p *alterPlanner) checks(from rowSource) (out []*internalv1.RowCheck) {
	for _, cond := range p.conditions {
		out = append(out, from.check(cond)...)
	}
	// The constraints that the table has must hold for converted values too.
	def, kept := p.catalog.Streams[ids.StreamID(p.relation.Stream.Id)], &internalv1.ChangeConstraints{}
	converted := func(name string, columns []string) bool {
		return !slices.Contains(p.keys.Drop, name) && slices.ContainsFunc(p.actions, func(ac action) bool { return ac.Become != nil && slices.Contains(columns, ac.Column) }) &&
			!slices.ContainsFunc(p.actions, func(ac action) bool { return ac.Drop && slices.Contains(columns, ac.Column) })
	}
	for _, u := range def.GetUniques() {
		if converted(u.Name, slices.Concat(u.Columns, u.Where.GetColumns())) {
			kept.AddUniques = append(kept.AddUniques, u)
		}
	}
	for _, r := range def.GetReferences() {
		if converted(r.Name, r.Columns) || slices.Contains(p.keys.Validate, r.Name) {
			r = proto.CloneOf(r)
			r.Unchecked = r.Unchecked && !slices.Contains(p.keys.Validate, r.Name)
			kept.AddReferences = append(kept.AddReferences, r)
		}
	}
	return slices.Concat(out, from.keyChecks(p.catalog, p.added), from.keyChecks(p.catalog, kept))
}

// addEnforcement appends the step that makes new rows obey the constraints, after some checks.
func (p *alterPlanner) addEnforcement(checks []*internalv1.RowCheck) {
	step, table := &internalv1.JobStep{Name: stepEnforce, Checks: checks}, p.relation
	for _, ch := range p.enforce.Changes {
		switch at := table.Columns.Index(ch.Column); {
		case ch.GetAddCheck() != nil:
			p.undoColumns = append(p.undoColumns, dropCheck(ch.Column))
		case at < 0: // the undo drops the column
		case !ch.GetSetNotNull():
			p.undoColumns = append(p.undoColumns, &internalv1.ColumnChange{Column: ch.Column, What: &internalv1.ColumnChange_SetDeclared{SetDeclared: table.Stream.Columns[at].Declared}})
		case !table.Stream.Columns[at].NotNull:
			p.undoColumns = append(p.undoColumns, setNotNull(ch.Column, false))
		}
	}
	if len(p.enforce.Changes) > 0 {
		step.Changes = append(step.Changes, alterCommand(p.enforce))
	}
	if names := keyNames(p.enforceKeys); len(names) > 0 {
		p.enforces(names)
		step.Changes = append(step.Changes, constraintsCommand(p.enforceKeys))
	}
	if len(step.Changes) > 0 {
		p.addStep(step)
	}
}

// addCommit appends the step that runs the final checks and passes the point of no return, and the steps after it.
func (p *alterPlanner) addCommit(checks []*internalv1.RowCheck) {
	step, log := &internalv1.JobStep{Name: "alter table"}, p.lateKeys.Log
	if len(checks) > 0 {
		step.Name, step.AwaitWriters, step.Checks = stepValidate, true, checks
	}
	change := func(needed bool, cmd *internalv1.Command) {
		if needed {
			step.Changes, step.Irreversible = append(step.Changes, cmd), true
		}
	}
	change(len(p.readers) > 0, &internalv1.Command{Op: &internalv1.Command_DropObjects{DropObjects: &internalv1.DropObjects{Names: p.readers, IfExists: true, Cascade: true}}})
	// Keys are dropped first, because they block dropping their columns.
	drop := slices.Concat(p.keys.Drop, p.unstageKeys)
	change(len(drop) > 0, constraintsCommand(&internalv1.ChangeConstraints{Log: log, Drop: drop, Cascade: p.keys.Cascade}))
	p.commit.Changes = slices.Concat(p.unstage, p.commit.Changes)
	change(len(p.commit.Changes) > p.repeated || p.commit.Reading != nil || p.commit.Message != "", alterCommand(p.commit))
	for _, rename := range p.renameKeys {
		change(true, rename)
	}
	change(p.keys.Declared != "" || len(p.keys.Validate) > 0, constraintsCommand(&internalv1.ChangeConstraints{Log: log, To: p.keys.Declared, Validated: p.keys.Validate}))
	if len(step.Checks)+len(step.Changes) > 0 || len(p.steps) == 0 {
		p.addStep(step)
	}
	// A new generated column was computed from the old values of a replaced column.
	refill := &internalv1.JobStep{Name: stepFill, AwaitWriters: true}
	replaces := slices.ContainsFunc(p.add.Changes, func(ch *internalv1.ColumnChange) bool { return record.IsComing(ch.Column) })
	for at, ac := range p.actions {
		if replaces && p.creates(at) && ac.Add.Generated != "" {
			refill.Backfills = append(refill.Backfills, &internalv1.Backfill{Column: ac.Column})
		}
	}
	if len(refill.Backfills) > 0 {
		p.addStep(refill)
	}
	if len(keyNames(p.lateKeys)) > 0 {
		p.addKeys(p.lateKeys)
	}
}
