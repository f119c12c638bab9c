package project

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/sql/syntax"
)

// alteration is the difference between an existing stream or table and the desired one.
type alteration struct {
	*migration
	object
	have, want *sql.Object
	late       bool // the new views are in use, so data may be removed
}

func (m *migration) alteration(o object) *alteration {
	return &alteration{m, o, m.box.catalog().ByName[o.name], m.desired.ByName[o.name], m.switched != nil}
}

// alterRelation changes the options, columns and constraints of a stream or table, as far as the current phase allows.
func (m *migration) alterRelation(ctx context.Context, o object) error {
	if o.implicit {
		return m.alteration(o).setRetention(ctx)
	}
	if m.sources[o.key()] == nil { // rules have asked for it, and accept it as it is
		return nil
	}
	if a := m.alteration(o); a.fixedDifference() != "" {
		return m.dropFirst(o, a.fixedDifference()+" cannot be altered", a.have.ID)
	}
	for _, step := range []func(*alteration, context.Context) error{
		(*alteration).dropColumns, (*alteration).setMessage, (*alteration).changeColumns, (*alteration).changeConstraints, (*alteration).setOptions, (*alteration).setDelay,
		(*alteration).setRetention,
	} {
		if err := step(m.alteration(o), ctx); err != nil {
			return err
		}
	}
	return nil
}

// alter adds one ALTER statement, unless it has no actions.
func (a *alteration) alter(ctx context.Context, actions []string, losses ...string) error {
	if len(actions) == 0 {
		return nil
	}
	if err := a.add(ctx, a.object, "ALTER "+reference(a.desired.Snapshot, a.object)+" "+strings.Join(actions, ", ")); err != nil {
		return err
	}
	if c := a.note(a.object, actionAlter, actions...); a.have.Stream.Id < a.current.State.NextObjectId {
		c.losses = append(c.losses, losses...)
	}
	return nil
}

// alterableOptions has the options that ALTER can set, apart from the retention, and the value that restores the default. An option without such a
// value stays as it is if the project does not state it.
var alterableOptions = map[string]string{
	syntax.OptionMaxAhead: syntax.LiteralText(syntax.MaxAheadText(syntax.DefaultMaxAhead)), syntax.OptionQuietAfter: "'none'",
	syntax.OptionIdle: syntax.LiteralText(syntax.DurationText(syntax.DefaultIdle)), syntax.OptionMaxBehind: "'none'",
	syntax.OptionPartitions: "", syntax.OptionSubject: "", syntax.OptionLocalRetention: "", syntax.OptionArchive: "", syntax.OptionSealAfter: "",
	"reading": "", "time_unit": "", "date_order": "",
}

func optionsOf(o *sql.Object) map[string]string {
	out := map[string]string{}
	for _, option := range deparse.Options(o) {
		if name, value, _ := strings.Cut(option, " = "); name != syntax.OptionRetention && name != syntax.OptionRetentionBytes {
			out[name] = value
		}
	}
	return out
}

func primaryKey(o *sql.Object) []string {
	columns, _ := o.PrimaryKey()
	return sql.ColumnNames(o.Columns, columns)
}

// fixedDifference names a difference that no ALTER can remove, or returns "".
func (a *alteration) fixedDifference() string {
	have, want := optionsOf(a.have), optionsOf(a.want)
	for _, name := range append(slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(have))...) {
		_, alterable := alterableOptions[name]
		if name == syntax.OptionIdle || name == syntax.OptionMaxBehind {
			alterable = a.canChangeTimeRules()
		} else if name == syntax.OptionDescriptor || name == syntax.OptionMessage {
			alterable = a.have.Stream.Log == 0
		}
		if !alterable && have[name] != want[name] {
			return "its option " + name
		}
	}
	was, is := a.have.Stream, a.want.Stream
	if was.WatermarkColumn != is.WatermarkColumn || was.WatermarkDelayUs != is.WatermarkDelayUs && !a.canChangeDelay() {
		return "its watermark"
	}
	if key := primaryKey(a.have); len(key) > 0 && !a.have.HasAddedKey() && !slices.Equal(key, primaryKey(a.want)) {
		return "its primary key"
	}
	for _, name := range append([]string{was.Key, was.WatermarkColumn}, was.PrimaryKey...) {
		if c, d := column(a.have, name), column(a.want, name); c != nil && (d == nil || c.Type != d.Type || !sameSQL(c.Generated, d.Generated)) {
			return fmt.Sprintf("its column %q", name)
		}
	}
	return ""
}

// column returns a visible column, or nil.
func column(o *sql.Object, name string) *millracev1.Column {
	if at := o.Columns.Index(name); at >= 0 && !o.Hides(at) {
		return o.Stream.Columns[at]
	}
	return nil
}

// dropColumns drops the columns that are not desired, and those that must be added again because they cannot be altered.
func (a *alteration) dropColumns(ctx context.Context) error {
	var actions, losses []string
	for _, f := range a.have.Columns {
		was, is := column(a.have, f.Name), column(a.want, f.Name)
		switch {
		case was == nil, is == nil && (a.project.Keep || !a.late && !a.obstacles.earlyColumns[a.name]):
			continue
		case is != nil && sameSQL(was.Generated, is.Generated) && (a.kind == syntax.ObjectTable || was.Type == is.Type || a.holdsAll(f.Name)):
			continue
		}
		switch readers := a.box.ddl().ColumnReaders(a.have, f.Name); {
		case len(readers) == 0:
		case a.late && !a.obstacles.earlyColumns[a.name]: // a new view selects all columns, or a sink writes them
			a.obstacles.earlyColumns[a.name] = true
			return &obstacle{}
		default:
			return a.dropFirst(a.object, fmt.Sprintf("its column %q is dropped", f.Name), readers...)
		}
		actions, a.dropsFrom = append(actions, "DROP COLUMN "+syntax.NameText(f.Name)), append(a.dropsFrom, a.have.ID)
		if was.Generated == "" || is != nil && is.Generated == "" {
			losses = append(losses, fmt.Sprintf("the values of column %q", f.Name))
		}
	}
	return a.alter(ctx, actions, losses...)
}

// setMessage gives a protobuf stream or table its desired message, which its new columns need.
func (a *alteration) setMessage(ctx context.Context) error {
	have, want := optionsOf(a.have), optionsOf(a.want)
	if have[syntax.OptionDescriptor] == want[syntax.OptionDescriptor] && have[syntax.OptionMessage] == want[syntax.OptionMessage] {
		return nil
	}
	var options []string
	for _, name := range []string{syntax.OptionSubject, syntax.OptionMessage, syntax.OptionDescriptor} {
		if want[name] != "" {
			options = append(options, name+" = "+want[name])
		}
	}
	if err := a.add(ctx, a.object, "ALTER "+reference(a.desired.Snapshot, a.object)+" SET ("+strings.Join(options, ", ")+")"); err != nil {
		return err
	}
	a.note(a.object, actionAlter, "use the new version of message "+a.want.Stream.Message)
	return nil
}

func (a *alteration) changeColumns(ctx context.Context) error {
	var actions, losses []string
	var readers []uint64 // of the columns that change their type
	for _, f := range a.want.Columns {
		was, is := column(a.have, f.Name), column(a.want, f.Name)
		if is == nil {
			continue
		}
		if was == nil {
			actions = append(actions, "ADD COLUMN "+columnText(a.desired.Snapshot, a.want, f))
			continue
		}
		changes := columnChanges(was, is, slices.Contains(primaryKey(a.want), f.Name))
		if to := columnType(a.desired.Snapshot, is, f); to != columnType(a.desired.Snapshot, was, a.have.Columns[a.have.Columns.Index(f.Name)]) {
			rewrites := was.Type != is.Type && !a.holdsAll(f.Name)
			if rewrites {
				to += " USING " + syntax.NameText(f.Name) + "::" + to
			}
			changes = slices.Insert(changes, 0, "TYPE "+to)
			readers, a.dropsFrom = append(readers, a.box.ddl().ColumnReaders(a.have, f.Name)...), append(a.dropsFrom, a.have.ID)
			// A narrower integer or text type is validated. Other types round.
			if rewrites || was.Type == is.Type && is.Declared != "" && f.Type.Elem() != record.Row && f.Type != record.BigInt && f.Type != record.Text && !keepsDigits(a.have.Columns[a.have.Columns.Index(f.Name)], f) {
				losses = append(losses, fmt.Sprintf("the precision of column %q, if its new type rounds values", f.Name))
			}
		}
		for _, change := range changes {
			actions = append(actions, "ALTER COLUMN "+syntax.NameText(f.Name)+" "+change)
		}
	}
	err := a.alter(ctx, actions, losses...)
	if len(readers) > 0 && (fault.HasReason(err, catalog.ReasonDependents) || fault.KindOf(err) == fault.Unsupported) {
		return a.dropFirst(a.object, "a column changes its type", readers...)
	}
	return err
}

// holdsAll reports whether the desired type of a stream's column holds all values of its current one, so that ALTER can keep the records.
func (a *alteration) holdsAll(name string) bool {
	s := a.have.Stream
	return a.kind == syntax.ObjectStream && s.Log == 0 && s.Source == nil && column(a.have, name).Generated == "" &&
		formats.HoldsAll(a.have.Columns[a.have.Columns.Index(name)], a.want.Columns[a.want.Columns.Index(name)])
}

// keepsDigits reports whether a new declaration of a column's type has at least the fractional digits of the old one.
func keepsDigits(was, is record.Field) bool {
	from, to := was.Declared, is.Declared
	if from.Kind == record.DeclaredNumeric { // a value with too many digits before the point is an error
		return to.Scale >= from.Scale
	}
	return from.Kind == to.Kind && to.Size >= from.Size && to.Scale == from.Scale &&
		slices.Contains([]record.DeclaredKind{record.DeclaredTimestamp, record.DeclaredTimestampTZ, record.DeclaredTime}, to.Kind)
}

// otherOrder returns the columns of a relation in the sandbox, if an INSERT without a column list would fill others than the project says.
func (m *migration) otherOrder(o object) string {
	a := m.alteration(o)
	have, want := sql.ColumnNames(a.have.Columns, a.have.VisibleColumns()), sql.ColumnNames(a.want.Columns, a.want.VisibleColumns())
	if slices.Equal(have[:min(len(have), len(want))], want) {
		return ""
	}
	return syntax.NameList(have)
}

// compareOrder reports the relations whose columns will be in another order than the project's, because ALTER can only append a column.
func (m *migration) compareOrder(context.Context) error {
	for _, o := range m.wanted {
		if !o.hasLog() || o.implicit || m.sources[o.key()] == nil || derivesColumns(m.sources[o.key()].parsed) {
			continue
		}
		if order := m.otherOrder(o); order != "" {
			m.differences = append(m.differences, &change{object: o, action: ActionDiffers, details: []string{
				"the order of its columns in the cluster is (" + order + "), which SELECT * and INSERT without a column list follow; use that order in the project",
			}})
		}
	}
	return nil
}

// derivesColumns reports whether a definition takes its columns from a schema, and so cannot state their order.
func derivesColumns(s syntax.Statement) bool {
	switch s := s.(type) {
	case *syntax.CreateStream:
		return len(s.Columns) == 0
	case *syntax.CreateTable:
		return len(s.Columns) == 0 && len(s.Likes) == 0
	}
	return false
}

// columnChanges returns the actions of ALTER COLUMN other than TYPE.
func columnChanges(was, is *millracev1.Column, inKey bool) (out []string) {
	identity := map[millracev1.Identity]string{
		millracev1.Identity_IDENTITY_ALWAYS: "ALWAYS", millracev1.Identity_IDENTITY_BY_DEFAULT: "BY DEFAULT", millracev1.Identity_IDENTITY_SERIAL: "BY DEFAULT",
	}
	add := func(needed bool, action string) {
		if needed {
			out = append(out, action)
		}
	}
	from, to := identity[was.Identity], identity[is.Identity]
	add(from != to && from != "", "DROP IDENTITY")
	add(from == "" && was.Default != "" && (is.Default == "" || to != ""), "DROP DEFAULT")
	add(to == "" && is.Default != "" && !sameSQL(was.Default, is.Default), "SET DEFAULT "+syntax.ShownDefault(is.Default))
	add(!inKey && is.NotNull && !was.NotNull, "SET NOT NULL")
	add(!inKey && was.NotNull && !is.NotNull, "DROP NOT NULL")
	add(from != to && to != "", "ADD GENERATED "+to+" AS IDENTITY")
	return out
}

// constraints returns the constraints of a table as SQL, by name.
func constraints(o *sql.Object) map[string]string {
	out := map[string]string{}
	for _, c := range o.Stream.Checks {
		out[c.Name] = "CHECK (" + c.Expression + ")"
	}
	for _, u := range o.Uniques {
		if !u.Bare {
			out[u.Name] = deparse.UniqueText(o, &u)
		}
	}
	for _, r := range o.References {
		out[r.Name] = deparse.ReferenceText(o, &r)
	}
	if _, name := o.PrimaryKey(); name != "" {
		out[name] = "PRIMARY KEY (" + syntax.NameList(primaryKey(o)) + ")"
	}
	return out
}

// constraintActions returns the actions for the foreign keys to add, or for all other differences of the constraints.
func (a *alteration) constraintActions(foreignKeys bool) (actions []string) {
	have, want := constraints(a.have), constraints(a.want)
	if slices.Equal(primaryKey(a.have), primaryKey(a.want)) { // its name does not matter
		_, was := a.have.PrimaryKey()
		_, is := a.want.PrimaryKey()
		delete(have, was)
		delete(want, is)
	}
	for _, name := range slices.Sorted(maps.Keys(have)) {
		if !sameSQL(have[name], want[name]) && isForeignKey(want[name]) == foreignKeys {
			actions = append(actions, "DROP CONSTRAINT "+syntax.NameText(name))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if !sameSQL(have[name], want[name]) && isForeignKey(want[name]) == foreignKeys {
			actions = append(actions, "ADD CONSTRAINT "+syntax.NameText(name)+" "+want[name])
		}
	}
	return actions
}

func isForeignKey(constraint string) bool { return strings.HasPrefix(constraint, "FOREIGN KEY") }

func (a *alteration) changeConstraints(ctx context.Context) error {
	return a.alter(ctx, a.constraintActions(false))
}

// addForeignKeys runs when all tables exist.
func (m *migration) addForeignKeys(ctx context.Context, o object) error {
	if o.kind != syntax.ObjectTable {
		return nil
	}
	a := m.alteration(o)
	return a.alter(ctx, a.constraintActions(true))
}

// canChangeDelay reports whether ALTER can give the stream the watermark delay of the project.
func (a *alteration) canChangeDelay() bool {
	s := a.have.Stream
	return a.canChangeTimeRules() && (a.want.Stream.WatermarkDelayUs > 0 || formats.OriginalDelay(s) == 0)
}

func (a *alteration) canChangeTimeRules() bool {
	return a.have.Stream.Source == nil
}

func (a *alteration) setDelay(ctx context.Context) error {
	s := a.want.Stream
	if a.have.Stream.WatermarkDelayUs == s.WatermarkDelayUs {
		return nil
	}
	return a.alter(ctx, []string{"SET " + deparse.WatermarkText(s)})
}

func (a *alteration) setOptions(ctx context.Context) error {
	have, want := optionsOf(a.have), optionsOf(a.want)
	have[syntax.OptionPartitions], want[syntax.OptionPartitions] = strconv.Itoa(a.box.catalog().Width(a.have)), a.stated(syntax.OptionPartitions)
	if chosen := a.box.catalog().Streams[ids.StreamID(a.have.Stream.Id)].GetWidening().GetChosenPartitions(); chosen != 0 && want[syntax.OptionPartitions] == strconv.Itoa(int(chosen)) {
		delete(want, syntax.OptionPartitions) // the cluster has widened the table since
	}
	have["reading"], want["reading"] = strconv.Itoa(record.ReadingVersion(a.have.Stream.Reading)), a.stated("reading")
	for _, name := range slices.Sorted(maps.Keys(alterableOptions)) {
		// The sandbox does not widen a relation, so the difference is still there in the last phase.
		if value := cmp.Or(want[name], alterableOptions[name]); have[name] != want[name] && value != "" && (name != syntax.OptionPartitions || !a.late) {
			if err := a.alter(ctx, []string{"SET (" + name + " = " + value + ")"}); err != nil {
				return err
			}
		}
	}
	return nil
}

// stated returns the value of an option in the relation's statement, or "".
func (a *alteration) stated(name string) string {
	parsed := a.sources[a.key()].parsed
	if table, ok := parsed.(*syntax.CreateTable); ok {
		parsed = &table.CreateStream
	}
	option, _ := parsed.(*syntax.CreateStream).Option(name)
	return option.Value
}

// setRetention extends a retention at once, but shortens it only when the new views have read their input.
func (a *alteration) setRetention(ctx context.Context) error {
	was, is := a.have.Stream, a.want.Stream
	for _, r := range []struct {
		option, text string
		have, want   int64
	}{
		{syntax.OptionRetention, syntax.LiteralText(periodText(is.RetentionUs)), (was.RetentionUs + 999) / 1000, (is.RetentionUs + 999) / 1000},
		{syntax.OptionRetentionBytes, strconv.FormatInt(is.RetentionBytes, 10), was.RetentionBytes, is.RetentionBytes},
	} {
		var losses []string
		if r.want == 0 {
			r.text = "0"
		} else if r.have == 0 || r.want < r.have {
			losses = []string{"the records beyond its new " + r.option}
		}
		if r.have != r.want && was.Log == 0 && (losses == nil || a.late) {
			if err := a.alter(ctx, []string{"SET (" + r.option + " = " + r.text + ")"}, losses...); err != nil {
				return err
			}
		}
	}
	return nil
}
