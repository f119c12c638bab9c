package ddl

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/datagen"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// alterColumns runs ALTER ... ADD, DROP and ALTER COLUMN. It returns when the table's rows have their new columns.
func (al *Alterer) alterColumns(ctx context.Context, st *syntax.AlterColumns, out result.Output) (string, error) {
	kind, tag := internalv1.ObjectKind_OBJECT_KIND_UNSPECIFIED, "ALTER TABLE"
	if st.Kind == syntax.ObjectStream {
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_STREAM, "ALTER STREAM"
	}
	if err := cmp.Or(al.tx.BeginDDL(tag), al.auth.CheckNotInternal(ctx, st.Name)); err != nil {
		return "", err
	}
	if numbered(st) {
		return al.addNumbered(ctx, tag, st, out)
	}
	type split struct {
		rest *syntax.AlterColumns
		keys *define.KeyChange
	}
	parts, err := resolve.Plan(ctx, al.names, func(c sql.Catalog) (split, error) {
		rest, keys, err := define.SplitKeys(st, al.catalog.Snapshot().ShortName(st.Name), c)
		return split{rest, keys}, err
	})
	if err != nil {
		return "", err
	}
	whole := st
	if st = parts.rest; len(st.Actions)+len(st.Options) == 0 {
		err = al.tx.CommitBeforeDDL(ctx)
		if err == nil {
			err = cmp.Or(al.dropKeys(ctx, whole, parts.keys), al.addKeys(ctx, whole, parts.keys))
		}
		if err != nil {
			return "", err
		}
		return tag, al.tx.EndDDL(tag, out)
	}
	cmd := &internalv1.AlterColumns{Name: st.Name, Kind: kind, IfExists: st.IfExists}
	// Constraints are dropped first, because they block dropping their columns. New constraints come last, because they may use new columns.
	err = al.changeColumns(ctx, st, cmd, func() error { return al.dropKeys(ctx, whole, parts.keys) }, out)
	if err == nil {
		err = al.addKeys(ctx, whole, parts.keys)
	}
	if err != nil {
		return "", err
	}
	return tag, al.tx.EndDDL(tag, out)
}

// changeColumns plans and applies changes of columns. It calls first after validating them and before applying them.
func (al *Alterer) changeColumns(ctx context.Context, st *syntax.AlterColumns, cmd *internalv1.AlterColumns, first func() error, out result.Output) error {
	var def *millracev1.Stream
	changes, err := resolve.Plan(ctx, al.names, func(c sql.Catalog) ([]define.ColumnChange, error) {
		o, changes, err := define.PlanAlter(st, c)
		if o != nil {
			def = o.Stream
		}
		if err == nil {
			cmd.Reading, err = define.ChangedReading(st, o)
		}
		return changes, err
	})
	if err != nil && (def != nil || !st.IfExists || fault.KindOf(err) != fault.NotFound) {
		return err
	}
	if at := slices.IndexFunc(st.Options, func(o syntax.Option) bool { return o.Name == syntax.OptionSubject }); at >= 0 && def != nil {
		if err := al.subjects.refreshAvro(ctx, cmd, st.Options[at].Value); err != nil {
			return err
		}
	}
	if err := al.names.QualifyDefaults(ctx, changes); err != nil {
		return err
	}
	readers, err := al.readersOfColumns(al.catalog.Snapshot(), st.Name, changes)
	if err != nil {
		return err
	}
	if err := al.tx.CommitBeforeDDL(ctx); err != nil { // the checks below must see the transaction's rows
		return err
	}
	if err := first(); err != nil {
		return err
	}
	made := define.Converted(changes)
	if err := al.convert(ctx, st.Name, def, made, changes); err != nil {
		return cmp.Or(al.dropHelperColumns(ctx, st.Name, made), err)
	}
	if err := al.applyColumns(ctx, st.Name, def, changes, cmd, readers, out); err != nil {
		return cmp.Or(al.dropHelperColumns(ctx, st.Name, made), err)
	}
	return nil
}

// applyColumns applies the changes together, if the existing rows satisfy them. readers are the dependents that CASCADE drops.
func (al *Alterer) applyColumns(ctx context.Context, table string, def *millracev1.Stream, changes []define.ColumnChange, cmd *internalv1.AlterColumns, readers []string, out result.Output) error {
	later := backfilledColumns(def, changes)
	promises, err := al.checkExistingRows(ctx, table, def, changes, cmd)
	if err != nil {
		return err
	}
	if err := al.dropReaders(ctx, readers, cmd, out); err != nil {
		return err
	}
	notices, err := al.alter(ctx, cmd)
	if err != nil {
		return err
	}
	for _, p := range promises {
		if err := al.verifyRows(ctx, resolve.Quote(table), p); err != nil && len(notices) == 0 {
			_, back := al.alter(ctx, &internalv1.AlterColumns{Name: table, Changes: []*internalv1.ColumnChange{p.undo}})
			return cmp.Or(back, err)
		}
	}
	for _, col := range later {
		if err := al.backfill(ctx, table, col); err != nil {
			_, back := al.alter(ctx, &internalv1.AlterColumns{Name: table, Changes: []*internalv1.ColumnChange{{Column: col.Name, What: &internalv1.ColumnChange_Drop{Drop: true}}}})
			return cmp.Or(back, err)
		}
	}
	for _, notice := range notices {
		state := "00000"
		if strings.HasSuffix(notice, "already exists, skipping") {
			state = "42701"
		}
		if err := out.Notice(state, notice); err != nil {
			return err
		}
	}
	return nil
}

// backfilledColumns returns the new columns that need a separate value in each existing row. They are added as nullable; backfill sets NOT NULL.
func backfilledColumns(def *millracev1.Stream, changes []define.ColumnChange) (out []*millracev1.Column) {
	for i, ch := range changes {
		if !ch.Later || catalogcache.SchemaOf(def.Columns).Index(ch.Column) >= 0 && !dropped(changes, ch.Column) {
			continue
		}
		out = append(out, ch.Add)
		changes[i].Add = proto.CloneOf(ch.Add)
		changes[i].Add.NotNull = false
	}
	return out
}

// backfill computes a new column in the existing rows. Rows that are inserted meanwhile get their values from INSERT.
func (al *Alterer) backfill(ctx context.Context, table string, col *millracev1.Column) error {
	text := "UPDATE " + resolve.Quote(table) + " SET " + resolve.Quote(col.Name) + " = DEFAULT"
	if col.Generated == "" {
		text += " WHERE " + resolve.Quote(col.Name) + " IS NULL"
	}
	err := al.tx.Outside(func() error {
		_, err := runText(ctx, al.session, text)
		return err
	})
	if err != nil || !col.NotNull {
		return err
	}
	yes := true
	p, _ := conditionOf(table, define.ColumnChange{Column: col.Name, NotNull: &yes})
	if _, err := al.alter(ctx, &internalv1.AlterColumns{Name: table, Changes: []*internalv1.ColumnChange{{Column: col.Name, What: &internalv1.ColumnChange_SetNotNull{SetNotNull: true}}}}); err != nil {
		return err
	}
	return al.verifyRows(ctx, resolve.Quote(table), p)
}

// checkExistingRows adds the changes to cmd, checks the conditions that they impose on existing rows, and returns those conditions.
func (al *Alterer) checkExistingRows(ctx context.Context, name string, def *millracev1.Stream, changes []define.ColumnChange, cmd *internalv1.AlterColumns) (promises []rowCondition, err error) {
	var added []*millracev1.Column
	for _, ch := range changes {
		change, err := al.columnChange(ctx, def, ch)
		if err != nil {
			return nil, err
		}
		cmd.Changes = append(cmd.Changes, change)
		cmd.Conditions = append(cmd.Conditions, ch.Conditions...)
		if ch.Sequence != nil {
			cmd.Sequences = append(cmd.Sequences, columnSequence(al.catalog.Snapshot(), name, ch.Sequence))
		}
		if ch.Add != nil {
			if catalogcache.SchemaOf(def.Columns).Index(ch.Column) >= 0 && !dropped(changes, ch.Column) {
				continue // the column exists already
			}
			added = append(added, ch.Add)
		}
		p, ok := conditionOf(name, ch)
		if !ok {
			continue
		}
		promises = append(promises, p)
		if err := al.verifyRows(ctx, withColumns(name, def, ch, added), p); err != nil {
			return nil, err
		}
	}
	return promises, nil
}

// rowCondition is a constraint that ALTER puts on existing rows. It is checked before the change, and again once new rows obey it.
type rowCondition struct {
	violated string // an expression that is true for a violating row
	err      error
	undo     *internalv1.ColumnChange
}

func conditionOf(table string, ch define.ColumnChange) (p rowCondition, ok bool) {
	null := fault.SQL(fault.Invalid, "23502", "column %q of relation %q contains null values", ch.Column, table)
	drop := &internalv1.ColumnChange{Column: ch.Column, What: &internalv1.ColumnChange_Drop{Drop: true}}
	switch {
	case ch.Add != nil && ch.Add.NotNull && ch.Add.Fill == nil:
		return rowCondition{"true", null, drop}, true
	case ch.Narrower != nil:
		return rowCondition{ch.Narrower.Broken, fault.SQL(fault.Invalid, ch.Narrower.State, "%s: column %q of relation %q contains such a value", ch.Narrower.Text, ch.Column, table),
			&internalv1.ColumnChange{Column: ch.Column, What: &internalv1.ColumnChange_SetDeclared{SetDeclared: ch.Narrower.Was}}}, true
	case ch.NotNull != nil && *ch.NotNull:
		return rowCondition{resolve.Quote(ch.Column) + " IS NULL", null, &internalv1.ColumnChange{Column: ch.Column, What: &internalv1.ColumnChange_SetNotNull{}}}, true
	case ch.AddCheck != nil && !ch.Kept:
		return rowCondition{"NOT (" + ch.AddCheck.Expression + ")", fault.SQL(fault.Invalid, "23514", "check constraint %q of relation %q is violated by some row", ch.Column, table),
			&internalv1.ColumnChange{Column: ch.Column, What: &internalv1.ColumnChange_DropCheck{DropCheck: true}}}, true
	}
	return p, false
}

// dropped reports whether the changes drop a column.
func dropped(changes []define.ColumnChange, column string) bool {
	return slices.ContainsFunc(changes, func(ch define.ColumnChange) bool { return ch.Drop && ch.Column == column })
}

// withColumns returns a FROM item for the table as it will be, with the added columns that a change refers to. These have the same value in all
// existing rows.
func withColumns(table string, def *millracev1.Stream, ch define.ColumnChange, added []*millracev1.Column) string {
	about := append([]string{ch.Column}, ch.AddCheck.GetColumns()...)
	var list []string
	for _, c := range added {
		if !slices.Contains(about, c.Name) {
			continue
		}
		value := "NULL"
		if c.Fill != nil {
			value = "'" + strings.ReplaceAll(*c.Fill, "'", "''") + "'"
		}
		f := catalogcache.SchemaOf([]*millracev1.Column{c})[0]
		if f.Declared.Kind == record.DeclaredChar {
			f.Declared = record.Declared{} // the value already fits, so no cast is needed
		}
		list = append(list, "CAST("+value+" AS "+f.TypeName()+") AS "+resolve.Quote(c.Name))
	}
	if len(list) == 0 {
		return resolve.Quote(table)
	}
	for _, c := range def.Columns {
		if !slices.ContainsFunc(added, func(a *millracev1.Column) bool { return a.Name == c.Name }) {
			list = append(list, resolve.Quote(c.Name))
		}
	}
	return "(SELECT " + strings.Join(list, ", ") + " FROM " + resolve.Quote(table) + ") AS " + resolve.Quote(table)
}

// verifyRows returns the condition's error if a row of from violates it.
func (al *Alterer) verifyRows(ctx context.Context, from string, p rowCondition) error {
	statements, err := parser.Parse("SELECT 1 FROM " + from + " WHERE " + p.violated + " LIMIT 1")
	if err != nil {
		return err
	}
	plan, l, err := al.reader.PlanRead(ctx, false, func(c sql.Catalog) (*plan.Plan, error) { return compile.PlanSelect(statements[0].(*syntax.Select), c) })
	if err != nil {
		return err
	}
	found := false
	err = al.reader.Run(ctx, plan, l, func(d *record.Delta) error {
		found = found || d.N > 0
		return nil
	})
	if err == nil && found {
		return p.err
	}
	return err
}

// columnChange converts a change to its catalog form. The DEFAULT of a new column is evaluated once, for all existing records.
func (al *Alterer) columnChange(ctx context.Context, def *millracev1.Stream, ch define.ColumnChange) (*internalv1.ColumnChange, error) {
	out := &internalv1.ColumnChange{Column: ch.Column, Lenient: ch.Lenient}
	switch {
	case ch.Add != nil:
		if ch.Fill != nil {
			l, err := al.reader.Layout(ctx, ch.Fill)
			if err != nil {
				return nil, err
			}
			err = al.reader.Run(ctx, ch.Fill, l, func(d *record.Delta) error {
				if d.N > 0 && !d.Cols[0].Null(0) {
					text := string(record.AppendText(nil, &d.Cols[0], 0))
					ch.Add.Fill = &text
				}
				return nil
			})
			if err != nil {
				return nil, err
			}
		}
		// Some errors only the codec can detect, such as a protobuf message without a field for the column.
		next, err := formats.NewSchema(def, func(s *millracev1.Schema) error {
			s.Columns, s.Checks = []*millracev1.Column{ch.Add}, nil
			return nil
		})
		if err == nil {
			next.Key, next.PrimaryKey, next.WatermarkColumn = "", nil, ""
			_, err = datagen.NewDecoder(next, nil)
		}
		if err != nil {
			return nil, err
		}
		out.What = &internalv1.ColumnChange_Add{Add: ch.Add}
	case ch.Become != nil:
		out.What = &internalv1.ColumnChange_Become{Become: ch.Become.Name}
	case ch.Drop:
		out.What = &internalv1.ColumnChange_Drop{Drop: true}
	case ch.AddCheck != nil:
		out.What = &internalv1.ColumnChange_AddCheck{AddCheck: ch.AddCheck}
	case ch.DropCheck:
		out.What = &internalv1.ColumnChange_DropCheck{DropCheck: true}
	case ch.Identity != nil:
		out.What = &internalv1.ColumnChange_SetIdentity{SetIdentity: *ch.Identity}
	case ch.JSON != nil:
		out.What = &internalv1.ColumnChange_SetJson{SetJson: *ch.JSON}
	case ch.Rename != "":
		out.What = &internalv1.ColumnChange_Rename{Rename: ch.Rename}
	case ch.Default != nil:
		out.What = &internalv1.ColumnChange_SetDefault{SetDefault: *ch.Default}
	case ch.NotNull != nil:
		out.What = &internalv1.ColumnChange_SetNotNull{SetNotNull: *ch.NotNull}
	case ch.MaxAhead != nil:
		out.What = &internalv1.ColumnChange_SetMaxAheadUs{SetMaxAheadUs: *ch.MaxAhead}
	case ch.QuietAfter != nil:
		out.What = &internalv1.ColumnChange_SetQuietAfterUs{SetQuietAfterUs: *ch.QuietAfter}
	case ch.Declared != nil:
		out.What = &internalv1.ColumnChange_SetDeclared{SetDeclared: *ch.Declared}
	default:
		return nil, fault.SQL(fault.Unsupported, "0A000", "this kind of column change is not supported")
	}
	return out, nil
}

// alter proposes a change of columns after any other change of the table has finished, and waits until the rows are rebuilt.
func (al *Alterer) alter(ctx context.Context, cmd *internalv1.AlterColumns) (notices []string, err error) {
	ctx, cancel := retry.WithinDeadline(ctx, al.tx.Timeout())
	defer cancel()
	if err := al.subjects.refreshAvro(ctx, cmd, ""); err != nil {
		return nil, err
	}
	res, err := retry.Call(ctx, retry.Promptly, func(int) (*internalv1.CommandResult, bool, error) {
		cmd.Unaffected = al.unaffected(al.catalog.Snapshot(), cmd.Name, cmd.Changes)
		res, err := al.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_AlterColumns{AlterColumns: cmd}})
		return res, fault.HasReason(err, catalog.ReasonBeingReplaced), err
	})
	if err != nil || res.ObjectId == 0 {
		return result.Notices(res), err
	}
	swapped := uint64(0)
	err = al.catalog.Await(ctx, func(c *catalogcache.Snapshot) (bool, error) {
		v := c.Views[ids.StreamID(res.ObjectId)]
		switch {
		case v == nil && c.Streams[ids.StreamID(res.ObjectId)] == nil:
			return false, fault.SQL(fault.NotFound, "42P01", "%q was dropped concurrently", cmd.Name)
		case v == nil || v.Replaces == 0:
			swapped = v.GetSwapIndex()
			return true, nil
		}
		return false, nil
	})
	if err != nil {
		return nil, fault.Wrap(fault.KindOf(err), err, "the rows of %q are still being rebuilt with the new columns; the change continues in the background (see SHOW VIEWS)", cmd.Name)
	}
	return result.Notices(res), al.tx.AwaitEffect(ctx, swapped)
}
