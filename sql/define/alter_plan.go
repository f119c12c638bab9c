package define

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/syntax"
)

// ColumnChange is one change to a column, a CHECK constraint or an option of a stream or table.
type ColumnChange struct {
	Column   string
	Lenient  bool // IF EXISTS or IF NOT EXISTS
	Add      *millracev1.Column
	Fill     *plan.Plan // of Add with a DEFAULT: computes the value for all existing rows
	Later    bool       `json:",omitempty"` // of Add: existing rows get different values, from an UPDATE after the column is added
	Drop     bool
	Cascade  bool    `json:",omitempty"` // of Drop: dependent objects are dropped too
	Default  *string // empty: none
	NotNull  *bool
	Declared *string
	Narrower *Narrower `json:",omitempty"` // of Declared: existing values may not fit
	JSON     *bool     `json:",omitempty"` // whether the type is called JSON
	Rename   string
	// Become is a column that is computed from this one, and then replaces it; this converts the values to a new type.
	Become     *millracev1.Column  `json:",omitempty"`
	Conditions []*millracev1.Check `json:",omitempty"` // of Become: the new conditions of unique indexes, by the indexes' names
	// Column is the name of a CHECK constraint.
	AddCheck  *millracev1.Check
	Kept      bool `json:",omitempty"` // of AddCheck: the constraint existed before, so all rows satisfy it
	DropCheck bool
	// Identity is how INSERT numbers the rows in the column, by Sequence; 0: not any more.
	Identity *millracev1.Identity `json:",omitempty"`
	Sequence *ColumnSequence      `json:",omitempty"`
	// MaxAhead is of the stream, in microseconds; 0: no bound.
	MaxAhead *int64
	// WatermarkDelay, Idle and MaxBehind are of the stream, in microseconds.
	WatermarkDelay  *int64
	Idle, MaxBehind *int64 `json:",omitempty"`
	// Convert has a type that holds all values of the column, whose existing records stay as they are.
	Convert *millracev1.Column `json:",omitempty"`
	// QuietAfter is of the stream, in microseconds; 0: never.
	QuietAfter *int64
}

// Narrower describes the values that a column's new type cannot hold.
type Narrower struct {
	Broken      string // a condition, true for a row that has such a value
	State, Text string // of the error
	Was         string // how the column was declared
}

// PlanAlter validates the actions of ALTER against a stream or table, and returns the object and the changes in the order in which to apply them. Errors
// include 42P01, 42809 (a view), 42703 (an unknown column), 42804 (a default of another type) and 0A000 (an unsupported change of type).
func PlanAlter(s *syntax.AlterColumns, c sql.Catalog) (*sql.Object, []ColumnChange, error) {
	obj, ok := c.Lookup(s.Name)
	switch {
	case !ok:
		return nil, nil, s.Src.Fail(s.From, syntax.StateNoRelation, syntax.Suggest(s.Name, c.Names()), "unknown stream or table %q", s.Name)
	case obj.Stream == nil:
		return nil, nil, s.Src.Fail(s.From, syntax.StateWrongObject, "", "cannot alter the columns of %q: it is %s, so its query defines them", obj.Name, obj.Kind.One())
	}
	for i := range s.Actions {
		of := []syntax.ColumnDef{s.Actions[i].ColumnDef}
		if err := bind.ResolveTypes(s.Src, of, c); err != nil {
			return obj, nil, err
		}
		if t := of[0].User; t != nil && t.IsDomain() && (t.NotNull || len(t.Checks) > 0) {
			return obj, nil, s.Src.Unsupported(s.Actions[i].At, "use the domain's base type and add a CHECK constraint to the column", "adding a column of domain %s, which has constraints, is not supported", t.Name)
		}
		s.Actions[i].ColumnDef = of[0]
	}
	changes, err := columnChanges(s, obj, c)
	return obj, changes, err
}

// passes is the order in which PostgreSQL carries the actions of one ALTER out, whatever order they were written in: so a DEFAULT can be
// given to a column that the same ALTER adds, and a column be dropped that another one of its name replaces.
var passes = map[string]int{
	syntax.ActionDrop: 0, syntax.ActionDropDefault: 0, syntax.ActionDropNotNull: 0, syntax.ActionDropCheck: 0, syntax.ActionType: 1, syntax.ActionAdd: 2, syntax.ActionSetDefault: 3, syntax.ActionSetNotNull: 4, syntax.ActionAddCheck: 5,
	syntax.ActionNoIdentity: 0, syntax.ActionAddIdentity: 4,
}

// alteration is an ALTER while it is checked, action by action, against the columns as those before it leave them.
type alteration struct {
	s       *syntax.AlterColumns
	catalog sql.Catalog
	obj     *sql.Object
	columns record.Schema
	checks  []*millracev1.Check
	added   []syntax.CheckDef
	typed   []string // columns that got another type
	out     []ColumnChange
}

func columnChanges(s *syntax.AlterColumns, obj *sql.Object, c sql.Catalog) ([]ColumnChange, error) {
	s, err := withComputed(s, obj)
	if err != nil {
		return nil, err
	}
	x := &alteration{s: s, obj: obj, catalog: c, columns: slices.Clone(obj.Columns), checks: slices.Clone(obj.Stream.Checks)}
	actions := slices.Clone(s.Actions)
	slices.SortStableFunc(actions, func(a, b syntax.ColumnAction) int { return passes[a.What] - passes[b.What] })
	for _, a := range actions {
		if err := x.action(a); err != nil {
			return nil, err
		}
	}
	if err := x.addChecks(); err != nil { // last: they may name any column that this ALTER adds
		return nil, err
	}
	if err := cmp.Or(x.options(), x.watermark()); err != nil {
		return nil, err
	}
	if len(x.columns) > syntax.MaxColumns {
		return nil, s.Src.Fail(s.From, syntax.StateTooManyColumns, "", "%s %q has more than %d columns", obj.Kind, obj.Name, syntax.MaxColumns)
	}
	return x.out, nil
}

func (x *alteration) action(a syntax.ColumnAction) error {
	ch := ColumnChange{Column: a.Name, Lenient: a.Lenient}
	at := x.columns.Index(a.Name)
	if !slices.Contains([]string{syntax.ActionAdd, syntax.ActionAddCheck, syntax.ActionDropCheck}, a.What) && at < 0 && !a.Lenient {
		return x.s.Src.Fail(a.At, syntax.StateNoColumn, syntax.Suggest(a.Name, syntax.NamesOf(x.columns)), "column %q of relation %q does not exist", a.Name, x.obj.Name)
	}
	if x.obj.Kind == syntax.ObjectStream && (a.NotNull || a.What == syntax.ActionSetNotNull || len(a.Checks) > 0) {
		return x.s.Src.Unsupported(a.At, "filter out unwanted records in queries instead", "constraints on streams are not supported")
	}
	if err := keepsGenerated(x.s, &a, x.obj); err != nil {
		return err
	}
	if a.What != syntax.ActionAdd || at < 0 { // the constraints of a column that is there already are skipped with it
		x.added = append(x.added, a.Checks...)
	}
	var err error
	yes, no, none := true, false, ""
	switch a.What {
	case syntax.ActionAddCheck:
		return nil
	case syntax.ActionAdd:
		err = x.add(a, &ch)
	case syntax.ActionDrop:
		if ch.Drop, ch.Cascade = true, a.Cascade; at >= 0 {
			x.columns = slices.Delete(x.columns, at, at+1)
			x.checks = slices.DeleteFunc(x.checks, func(c *millracev1.Check) bool { return slices.Contains(c.Columns, a.Name) })
		}
	case syntax.ActionDropCheck:
		ch.DropCheck = true
		x.checks = slices.DeleteFunc(x.checks, func(c *millracev1.Check) bool { return c.Name == a.Name })
	case syntax.ActionRename:
		ch.Rename = a.To
		x.out = append(x.out, x.rename(a, ch)...)
		return nil
	case syntax.ActionSetDefault:
		f := x.columns[at]
		text := convert.StoredExpression(x.s.Src, a.Expr)
		_, err = bind.Default(x.s.Src, a.Expr, syntax.ColumnDef{Name: f.Name, Type: f.Type, Limit: f.Declared})
		text = syntax.KeptDefault(text, f.Type, false) // which is right for all
		ch.Default = &text
	case syntax.ActionDropDefault:
		ch.Default = &none
	case syntax.ActionAddIdentity, syntax.ActionNoIdentity:
		var skip bool
		if skip, err = x.identity(&a, at, &ch); skip {
			return nil
		}
	case syntax.ActionSetNotNull:
		ch.NotNull = &yes
	case syntax.ActionDropNotNull:
		ch.NotNull = &no
	case syntax.ActionType:
		if x.convertsOnRead(&a, at) {
			x.typed, x.columns[at] = append(x.typed, a.Name), record.Field{Name: a.Name, Type: a.Type, Declared: a.Limit}
			ch.Convert, err = declaredColumn(&a.ColumnDef), x.checkDefault(&a)
			break
		}
		if x.converts(&a, at) {
			return x.convert(a, at)
		}
		stored := x.obj.Columns.Index(a.Name)
		if ch.Declared, ch.Narrower, err = x.retype(a, at); err == nil && a.JSON != x.obj.Stream.Columns[stored].Json {
			ch.Declared, ch.JSON = nil, &a.JSON
		}
	}
	x.out = append(x.out, ch)
	return err
}

// add adds a column, and computes what the rows that there are get in it.
func (x *alteration) add(a syntax.ColumnAction, ch *ColumnChange) error {
	ch.Add = declaredColumn(&a.ColumnDef)
	ch.Later = a.Def == syntax.RandomUUID
	if a.DefAt != (syntax.Span{}) {
		n, err := bind.Default(x.s.Src, a.DefAt, a.ColumnDef)
		if err != nil {
			return err
		}
		ch.Later = bind.IsVolatile(n)
	}
	if ch.Later && x.obj.Kind == syntax.ObjectStream {
		return x.s.Src.Unsupported(a.At, "add the column, and then SET DEFAULT", "adding a column whose default differs for each existing record is not supported")
	}
	if a.Identity != 0 {
		if x.obj.Kind != syntax.ObjectTable {
			return x.s.Src.Fail(a.At, syntax.StateNoRelation, "", "%q is not a table, so it cannot have an identity column", x.obj.Name)
		}
		seq, err := columnSequence(x.s.Src, &a.ColumnDef)
		if err != nil {
			return err
		}
		ch.Sequence, ch.Add.NotNull = &seq, true
	}
	ch.Later = ch.Later || a.Generated != "" || a.Identity != 0
	field := record.Field{Name: a.Name, Type: a.Type, Declared: a.Limit}
	if a.Def != "" && !ch.Later {
		one := &sql.Object{Kind: x.obj.Kind, Functions: x.s.Src.Functions(), Columns: record.Schema{field}, Stream: &streamv1.Stream{Columns: []*millracev1.Column{ch.Add}}}
		var err error
		if ch.Fill, err = dml.PlanDefaults(one, nil); err != nil {
			return err
		}
	}
	if x.columns.Index(a.Name) < 0 {
		x.columns = append(x.columns, field)
	}
	return nil
}

// identity lets INSERT number the rows in a column, or no more. skip: nothing is to be done.
func (x *alteration) identity(a *syntax.ColumnAction, at int, ch *ColumnChange) (skip bool, err error) {
	f, has := x.columns[at], millracev1.Identity_IDENTITY_UNSPECIFIED
	fail := func(state, format string) (bool, error) {
		return false, x.s.Src.Fail(a.At, state, "", format, a.Name, x.obj.Name)
	}
	i := x.obj.Columns.Index(a.Name)
	if x.obj.Kind != syntax.ObjectTable || i < 0 {
		return false, x.s.Src.Unsupported(a.At, "declare the identity column in CREATE TABLE", "an identity column is not supported here")
	}
	col := x.obj.Stream.Columns[i]
	if has = col.Identity; a.What == syntax.ActionNoIdentity {
		ch.Lenient, ch.Identity = false, new(millracev1.Identity)
		if has == 0 && !a.Lenient {
			return fail("55000", "column %q of relation %q is not an identity column")
		}
		return has == 0, nil
	}
	notNull := col.NotNull || slices.ContainsFunc(x.s.Actions, func(o syntax.ColumnAction) bool { return o.What == syntax.ActionSetNotNull && o.Name == a.Name })
	switch {
	case has != 0:
		return fail("55000", "column %q of relation %q is already an identity column")
	case col.Default != "":
		return fail("55000", "column %q of relation %q already has a default value")
	case !notNull:
		return fail("55000", "column %q of relation %q must be declared NOT NULL before identity can be added")
	case f.Type != record.BigInt:
		return false, x.s.Src.Fail(a.At, syntax.StateParameter, "", "identity column type must be smallint, integer, or bigint")
	}
	a.Limit = f.Declared
	seq, err := columnSequence(x.s.Src, &a.ColumnDef)
	ch.Identity, ch.Sequence = &a.Identity, &seq
	return false, err
}

// rename gives a column its new name in the CHECK constraints too that are about it: they are dropped before, and added behind.
func (x *alteration) rename(a syntax.ColumnAction, ch ColumnChange) []ColumnChange {
	var drop, add []ColumnChange
	for _, c := range x.checks {
		if !slices.Contains(c.Columns, a.Name) {
			continue
		}
		if is, err := renamedCheck(x.obj.ExpressionSource(c.Expression), c, x.obj.Bare(), x.columns, a.Name, a.To); err == nil { // else the catalog says that it stands in the way
			drop, add = append(drop, ColumnChange{Column: c.Name, DropCheck: true}), append(add, ColumnChange{Column: c.Name, AddCheck: is, Kept: true})
		}
	}
	return slices.Concat(drop, []ColumnChange{ch}, add)
}

// narrower tells which rows stand against a type that doesn't hold all values of the column's, but has them in the same way; nil: there is no telling.
func narrower(f record.Field, to record.Declared) *Narrower {
	n := &Narrower{Was: f.Declared.String()}
	col := syntax.NameText(f.Name)
	switch {
	case f.Type.IsArray():
		return nil
	case to.Kind == record.DeclaredInteger:
		n.Broken, n.State, n.Text = col+" NOT BETWEEN -2147483648 AND 2147483647", "22003", "integer out of range"
	case to.Kind == record.DeclaredSmallint:
		n.Broken, n.State, n.Text = col+" NOT BETWEEN -32768 AND 32767", "22003", "smallint out of range"
	case to.Kind == record.DeclaredVarchar && f.Declared.Kind != record.DeclaredEnum:
		n.Broken, n.State, n.Text = fmt.Sprintf("length(%s) > %d", col, to.Size), "22001", "value too long for type "+to.String()
	default:
		return nil
	}
	return n
}

// retype gives a column another type whose values are kept in the same way.
func (x *alteration) retype(a syntax.ColumnAction, at int) (*string, *Narrower, error) {
	if slices.Contains(x.typed, a.Name) {
		return nil, nil, x.s.Src.Unsupported(a.At, "", "cannot alter type of column %q twice", a.Name)
	}
	x.typed = append(x.typed, a.Name)
	f := x.columns[at]
	var less *Narrower
	if a.Type == f.Type && !a.Limit.Holds(f.Declared) && x.obj.Kind == syntax.ObjectTable {
		less = narrower(f, a.Limit)
	}
	// The records of a stream and the rows of a captured table cannot be rewritten, and need not be.
	follows := (x.obj.Connector != nil || x.obj.Kind == syntax.ObjectStream) && a.Limit.Widens(f.Declared)
	if a.Type != f.Type || less == nil && !a.Limit.Holds(f.Declared) && !follows {
		to := record.Field{Type: a.Type, Declared: a.Limit}
		return nil, nil, x.s.Src.Unsupported(a.At, "add a new column and fill it with UPDATE", "changing column %q from %s to %s is not supported, because the new type may not hold all values",
			a.Name, f.TypeName(), to.TypeName())
	}
	x.columns[at].Declared = a.Limit
	text := a.Limit.String()
	return &text, less, nil
}

func (x *alteration) addChecks() error {
	var names []string
	for _, check := range x.checks {
		names = append(names, check.Name)
	}
	for _, d := range x.added {
		check, err := checkDefinition(&d, x.s.Src, x.obj.Bare(), x.columns, names)
		if err != nil {
			return err
		}
		names = append(names, check.Name)
		x.out = append(x.out, ColumnChange{Column: check.Name, AddCheck: check})
	}
	return nil
}

// options are those of SET (...) that aren't about how records are read: see ChangedReading.
func (x *alteration) options() error {
	for _, o := range x.s.Options {
		switch o.Name {
		case syntax.OptionSubject, syntax.OptionProto, syntax.OptionDescriptor, syntax.OptionMessage:
			switch format := x.obj.Stream.Format; {
			case o.Name == syntax.OptionSubject && (format != formats.Avro && format != formats.Protobuf || o.Value == ""):
				return x.s.Src.Fail(o.At, syntax.StateParameter, "", "option subject requires a subject name and a stream or table with format avro or protobuf")
			case o.Name != syntax.OptionSubject && format != formats.Protobuf:
				return x.s.Src.Fail(o.At, syntax.StateParameter, "", "option %s requires a stream or table with format protobuf", o.Name)
			case x.obj.Stream.Log != 0:
				return x.s.Src.Unsupported(o.At, "drop the stream and create it again", "changing the %s of a stream that reads a topic is not supported", o.Name)
			}
		case syntax.OptionQuietAfter:
			us, err := x.s.Src.QuietAfter(o)
			if err != nil {
				return err
			}
			x.out = append(x.out, ColumnChange{QuietAfter: &us})
		case syntax.OptionMaxAhead, syntax.OptionMaxBehind, syntax.OptionIdle:
			if x.obj.Stream.WatermarkColumn == "" {
				return x.s.Src.Fail(o.At, syntax.StateParameter, "", "%s %q has no WATERMARK, which option %s requires", x.obj.Kind, x.obj.Name, o.Name)
			}
			var ch ColumnChange
			field, parse := &ch.MaxAhead, x.s.Src.MaxAhead
			if o.Name == syntax.OptionMaxBehind {
				field = &ch.MaxBehind
			} else if o.Name == syntax.OptionIdle {
				field, parse = &ch.Idle, x.s.Src.Idle
			}
			us, err := parse(o)
			if err != nil {
				return err
			}
			*field = &us
			x.out = append(x.out, ch)
		}
	}
	return nil
}

// watermark plans SET WATERMARK. The catalog checks the column.
func (x *alteration) watermark() (err error) {
	w, delay := x.s.Watermark, int64(0)
	switch {
	case w == nil:
		return nil
	case w.Again != w.Column:
		return errWatermarkExpression(x.s.Src, w)
	case w.Delay != "":
		delay, err = x.s.Src.Duration(w.DelayAt, w.Delay)
	}
	x.out = append(x.out, ColumnChange{Column: w.Column, WatermarkDelay: &delay})
	return err
}

// ChangedReading returns the decoding rules of obj after the statement, or nil if they do not change.
func ChangedReading(s *syntax.AlterColumns, obj *sql.Object) (*millracev1.Reading, error) {
	if len(s.Options) == 0 {
		return nil, nil
	}
	r, err := s.Src.Reading(obj.Stream.Reading, s.Options)
	switch {
	case err != nil || proto.Equal(r, obj.Stream.Reading):
		return nil, err
	case r == nil:
		return &millracev1.Reading{Version: record.ReadingExact}, nil
	}
	return r, nil
}

// withComputed lets ALTER drop the columns that were made for indexes with those that they are computed from, as PostgreSQL drops the indexes.
func withComputed(s *syntax.AlterColumns, obj *sql.Object) (*syntax.AlterColumns, error) {
	out := *s
	out.Actions = slices.Clone(s.Actions)
	for _, a := range s.Actions {
		if a.What != syntax.ActionDrop || obj.Stream == nil {
			continue
		}
		users, err := generatedFrom(obj, a.Name)
		if err != nil {
			return nil, err
		}
		for _, name := range users {
			if record.IsComputed(name) && !slices.ContainsFunc(out.Actions, func(o syntax.ColumnAction) bool { return o.What == syntax.ActionDrop && o.Name == name }) {
				out.Actions = append(out.Actions, syntax.ColumnAction{What: syntax.ActionDrop, ColumnDef: syntax.ColumnDef{Name: name, At: a.At}})
			}
		}
	}
	return &out, nil
}
