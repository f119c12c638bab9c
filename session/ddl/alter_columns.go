package ddl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datagen"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/syntax"
)

// alterColumns runs ALTER ... ADD, DROP and ALTER COLUMN, and the actions on constraints. It returns when all of them are in effect.
func (al *Alterer) alterColumns(ctx context.Context, st *syntax.AlterColumns, out result.Output) (string, error) {
	tag := "ALTER TABLE"
	if st.Kind == syntax.ObjectStream {
		tag = "ALTER STREAM"
	}
	if err := cmp.Or(al.tx.BeginDDL(tag), al.auth.CheckNotInternal(ctx, st.Name)); err != nil {
		return "", err
	}
	var warnings []string
	var outdated []*sql.Object
	before := al.catalog.Snapshot()
	res, err := al.changeDefinition(ctx, st.Name, func() (job *internalv1.StartJob, err error) {
		job, outdated, err = al.planAlter(ctx, st)
		warnings = al.retypingWarnings(job)
		return job, err
	})
	if err == nil && len(outdated) == 0 && slices.ContainsFunc(st.Actions, func(a syntax.ColumnAction) bool { return a.What == syntax.ActionType }) {
		outdated = al.unconvertedViews(al.catalog.Snapshot(), st)
	}
	if err == nil {
		err = al.views.replaceConverted(ctx, outdated, out)
	}
	if err != nil {
		return "", err
	}
	warnings = append(warnings, messageWarnings(before.ByName[st.Name], al.catalog.Snapshot().ByName[st.Name])...)
	for _, text := range slices.Concat(warnings, al.revertWarnings(before, al.catalog.Snapshot(), st.Name), before.AddedColumnWarnings(before.ByName[st.Name], al.catalog.Snapshot().ByName[st.Name])) {
		if err := out.Notice("01000", text); err != nil {
			return "", err
		}
	}
	for _, name := range res.Dropped {
		if err := out.Notice("00000", fmt.Sprintf("drop cascades to %q", al.catalog.Snapshot().ShortName(name))); err != nil {
			return "", err
		}
	}
	al.temp.forget(res.Dropped)
	for _, notice := range result.Notices(res) {
		state := "00000"
		if strings.HasSuffix(notice, "already exists, skipping") {
			state = "42701"
		}
		if err := out.Notice(state, notice); err != nil {
			return "", err
		}
	}
	return tag, al.tx.EndDDL(tag, out)
}

// planAlter validates an ALTER against the current catalog, and returns its job and the views to replace afterwards.
func (al *Alterer) planAlter(ctx context.Context, st *syntax.AlterColumns) (_ *internalv1.StartJob, outdated []*sql.Object, _ error) {
	a := &alteration{cmd: &internalv1.AlterColumns{Name: st.Name, IfExists: st.IfExists}}
	if st.Kind == syntax.ObjectStream {
		a.cmd.Kind = internalv1.ObjectKind_OBJECT_KIND_STREAM
	}
	var message *messageVersion
	changes, err := resolve.Plan(ctx, al.names, func(c sql.Catalog) (changes []define.ColumnChange, err error) {
		var rest *syntax.AlterColumns
		if rest, a.keys, err = define.SplitKeys(st, al.catalog.Snapshot().ShortName(st.Name), c); err != nil {
			return nil, err
		}
		if o, ok := c.Lookup(st.Name); ok && o.Stream.GetFormat() == formats.Protobuf {
			if message, err = al.subjects.requestedMessage(ctx, st, o.Stream); err == nil && message != nil {
				rest, err = withRenamedFields(rest, o.Stream, message.Message)
			}
			if err != nil {
				return nil, err
			}
		}
		rest.ConvertsOnRead = al.retypesReadColumn(st)
		if a.table, changes, err = define.PlanAlter(rest, c); err == nil {
			a.cmd.Reading, err = define.ChangedReading(rest, a.table)
		}
		return changes, err
	})
	if a.keys != nil && a.table == nil && st.IfExists && fault.KindOf(err) == fault.NotFound { // the catalog words the notice
		return singleStep(internalv1.Job_KIND_ALTER_TABLE, nil, "alter table", alterCommand(a.cmd)), nil, nil
	}
	if err != nil {
		return nil, nil, err
	}
	subject := optionValue(st, syntax.OptionSubject)
	if subject != "" {
		if err := al.subjects.refreshAvro(ctx, a.cmd, subject); err != nil {
			return nil, nil, err
		}
	}
	if err := al.names.QualifyDefaults(ctx, changes); err != nil {
		return nil, nil, err
	}
	c := al.catalog.Snapshot()
	if a.readers, err = al.readersOfColumns(c, st.Name, changes); err != nil {
		return nil, nil, err
	}
	for _, ch := range changes {
		change, err := al.columnChange(ctx, a.table.Stream, ch)
		if err != nil {
			return nil, nil, err
		}
		a.actions = append(a.actions, action{ch, change})
	}
	if a.table.Stream.Format == formats.Protobuf {
		if err := al.subjects.planMessage(ctx, a, message, subject); err != nil {
			return nil, nil, err
		}
	}
	if slices.ContainsFunc(changes, func(ch define.ColumnChange) bool { return strings.HasPrefix(ch.Convert.GetType(), record.Row.String()) }) {
		if err := al.subjects.cluster.RequireUpgrade("adding fields to a STRUCT column"); err != nil {
			return nil, nil, err
		}
	}
	if err := a.stageColumns(); err != nil {
		return nil, nil, err
	}
	if a.keys.Adds() {
		if a.added, err = al.addedKeys(c, a); err != nil {
			return nil, nil, err
		}
	}
	outdated, err = al.checkConversion(ctx, c, a)
	return a.plan(c), outdated, err
}

// addedKeys validates the UNIQUE constraints and foreign keys of an ALTER against the table as its other actions will leave it.
func (al *Alterer) addedKeys(c *catalogcache.Snapshot, a *alteration) (*internalv1.ChangeConstraints, error) {
	if len(a.actions)+len(a.keys.Drop) > 0 {
		others := a.plan(c).Plan
		al.listUnaffected(c, others)
		after, _, err := catalog.Rehearse(c.State, others)
		if err == nil {
			c, err = catalogcache.New(after, c, c.Time)
		}
		if err != nil {
			return nil, err
		}
	}
	o, keys, err := a.keys.Added(c) // SplitKeys has checked the privileges
	if err != nil {
		return nil, err
	}
	added := &internalv1.ChangeConstraints{Log: o.Stream.Id}
	added.AddUniques, added.AddReferences = catalogcache.KeyDefs(keys, o.Stream.Columns)
	return added, cmp.Or(checkReferencedTables(c, keys), al.temp.checkForeignKeys(o.Name, al.temp.onCommit[o.Name], keys))
}

// checkReferencedTables rejects a foreign key to an internal table, whose rows the cluster could then no longer replace or delete.
func checkReferencedTables(c *catalogcache.Snapshot, keys *define.DeclaredKeys) error {
	for _, r := range keys.References {
		if o := c.ByName[r.To]; c.Internal(o) && !c.IsTemporary(o) {
			return fault.SQL(fault.Conflict, "42501", "a foreign key cannot reference table %q, which is internal", r.To)
		}
	}
	return nil
}

// columnChange converts a change to its catalog form. The DEFAULT of a new column is evaluated once, for all existing records.
func (al *Alterer) columnChange(ctx context.Context, def *streamv1.Stream, ch define.ColumnChange) (*internalv1.ColumnChange, error) {
	out := &internalv1.ColumnChange{Column: ch.Column, Lenient: ch.Lenient}
	switch {
	case ch.Add != nil:
		if ch.Fill != nil {
			l, err := al.reader.Snapshot(ctx, ch.Fill)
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
		if err := checkEncodable(def, ch.Add); err != nil && def.Format != formats.Protobuf { // see planMessage
			return nil, err
		}
		out.What = &internalv1.ColumnChange_Add{Add: ch.Add}
	case ch.Become != nil:
		if err := checkEncodable(def, ch.Become); err != nil {
			return nil, err
		}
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
	case ch.WatermarkDelay != nil:
		out.What = &internalv1.ColumnChange_SetWatermarkDelayUs{SetWatermarkDelayUs: *ch.WatermarkDelay}
	case ch.Idle != nil:
		out.What = &internalv1.ColumnChange_SetIdleUs{SetIdleUs: *ch.Idle}
	case ch.MaxBehind != nil:
		out.What = &internalv1.ColumnChange_SetMaxBehindUs{SetMaxBehindUs: *ch.MaxBehind}
	case ch.Convert != nil:
		if err := checkEncodable(def, ch.Convert); err != nil && def.Format != formats.Protobuf {
			return nil, err
		}
		out.What = &internalv1.ColumnChange_Convert{Convert: ch.Convert}
	case ch.QuietAfter != nil:
		out.What = &internalv1.ColumnChange_SetQuietAfterUs{SetQuietAfterUs: *ch.QuietAfter}
	case ch.Declared != nil:
		out.What = &internalv1.ColumnChange_SetDeclared{SetDeclared: *ch.Declared}
	default:
		return nil, fault.SQL(fault.Unsupported, "0A000", "this kind of column change is not supported")
	}
	return out, nil
}

// checkEncodable returns the errors that only the codec can detect, such as a protobuf message without a field for a new column.
func checkEncodable(def *streamv1.Stream, col *millracev1.Column) error {
	next, err := formats.NewSchema(def, func(s *millracev1.Schema) error {
		s.Columns, s.Checks = []*millracev1.Column{proto.CloneOf(col)}, nil
		return nil
	})
	if err == nil {
		next.Key, next.PrimaryKey, next.WatermarkColumn = "", nil, ""
		_, err = datagen.NewDecoder(next, nil)
	}
	return err
}
