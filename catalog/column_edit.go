package catalog

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// columnEdit applies the changes of one ALTER statement.
type columnEdit struct {
	st      *internalv1.ClusterState // only read
	cmd     header
	of      object
	stream  *streamv1.Stream
	key     []string // a primary key that was added later
	notices []string
	changed bool
	rebuild bool // the table's rows must be rebuilt
	pins    bool // the plans of existing views do not fit the new columns

	unaffected map[uint64]bool // views that read the relation, but none of the dropped or renamed columns
}

func (e *columnEdit) skip(what, name, why string) error {
	e.notices = append(e.notices, what+" "+quote(name)+" of relation "+quote(e.of.name)+" "+why+", skipping")
	return nil
}

func (e *columnEdit) change(next *millracev1.Schema, ch *internalv1.ColumnChange) error {
	if ch.GetAddCheck() != nil || ch.GetDropCheck() {
		return e.changeCheck(next, ch)
	}
	if set, ok := ch.What.(*internalv1.ColumnChange_SetMaxAheadUs); ok {
		if e.stream.WatermarkColumn == "" {
			return fault.SQL(fault.Invalid, "22023", "%s %q has no WATERMARK", kindWord(e.of.kind), e.of.name)
		}
		if next.MaxAheadUs != set.SetMaxAheadUs {
			next.MaxAheadUs, next.CreatedTick, e.changed = set.SetMaxAheadUs, e.cmd.Tick, true
		}
		return nil
	}
	if isOption(ch) {
		return nil
	}
	at := slices.IndexFunc(next.Columns, func(c *millracev1.Column) bool { return c.Name == ch.Column })
	if add := ch.GetAdd(); add != nil {
		switch {
		case at >= 0 && ch.Lenient:
			return e.skip("column", ch.Column, "already exists")
		case at >= 0:
			return fault.SQL(fault.Exists, sqlDuplicateColumn, "column %q of relation %q already exists", ch.Column, e.of.name)
		}
		add = proto.CloneOf(add)
		add.Number = 0
		e.changed, e.rebuild = true, true
		next.Columns = append(next.Columns, add)
		return nil
	}
	switch {
	case at < 0 && ch.Lenient:
		return e.skip("column", ch.Column, "does not exist")
	case at < 0:
		return fault.SQL(fault.NotFound, sqlUndefinedColumn, "column %q of relation %q does not exist", OneLine(ch.Column), e.of.name)
	}
	e.changed = true
	return e.changeColumn(next, at, ch)
}

// changeColumn applies a change to the column at an index.
func (e *columnEdit) changeColumn(next *millracev1.Schema, at int, ch *internalv1.ColumnChange) error {
	checked := func(c *millracev1.Check) bool { return slices.Contains(c.Columns, ch.Column) }
	switch what := ch.What.(type) {
	case *internalv1.ColumnChange_Drop:
		e.rebuild = true
		if err := e.checkUnused(ch.Column); err != nil {
			return err
		}
		if len(next.Columns) == 1 {
			return fault.SQL(fault.Unsupported, "0A000", "%q must keep its only column, %q", e.of.name, ch.Column)
		}
		next.Columns = slices.Delete(next.Columns, at, at+1)
		next.Checks = slices.DeleteFunc(next.Checks, checked)
	case *internalv1.ColumnChange_Rename:
		e.rebuild = true
		switch {
		case slices.ContainsFunc(next.Columns, func(c *millracev1.Column) bool { return c.Name == what.Rename }):
			return fault.SQL(fault.Exists, sqlDuplicateColumn, "column %q of relation %q already exists", what.Rename, e.of.name)
		case slices.ContainsFunc(next.Checks, checked):
			return fault.SQL(fault.Unsupported, "0A000", "column %q of %q is used in a CHECK constraint; drop the constraint, rename the column, and add the constraint again", ch.Column, e.of.name)
		}
		next.Columns[at].Name, e.pins = what.Rename, true
		return e.checkUnused(ch.Column)
	case *internalv1.ColumnChange_Convert:
		return e.convertColumn(next.Columns[at], what.Convert)
	case *internalv1.ColumnChange_SetDefault:
		next.Columns[at].Default = what.SetDefault
	case *internalv1.ColumnChange_SetNotNull:
		if !what.SetNotNull && (slices.Contains(e.stream.PrimaryKey, ch.Column) || slices.Contains(e.key, ch.Column)) {
			return fault.SQL(fault.Invalid, sqlBadTable, "column %q is in a primary key", ch.Column)
		}
		next.Columns[at].NotNull = what.SetNotNull
	case *internalv1.ColumnChange_SetDeclared:
		next.Columns[at].Declared = what.SetDeclared
	case *internalv1.ColumnChange_SetIdentity:
		next.Columns[at].Identity = what.SetIdentity
	case *internalv1.ColumnChange_Become:
		return e.replaceColumn(next, at, what.Become)
	case *internalv1.ColumnChange_SetJson:
		next.Columns[at].Json = what.SetJson
	default:
		return fault.New(fault.Internal, "unknown kind of change for column %q", ch.Column)
	}
	return nil
}

// convertColumn gives a column a type that holds all its values. Readers convert the existing records.
func (e *columnEdit) convertColumn(column, to *millracev1.Column) error {
	if err := cmp.Or(e.checkNotKey(column.Name), checkNotInForeignKey(e.st, e.of.log, column, to)); err != nil {
		return err
	}
	e.rebuild, e.pins = true, true
	column.Type, column.Declared, column.UserType = to.Type, to.Declared, ""
	return nil
}

// replaceColumn replaces a column with one that was computed from it, as ALTER TYPE ... USING does.
func (e *columnEdit) replaceColumn(next *millracev1.Schema, at int, made string) error {
	e.rebuild = true
	old := next.Columns[at]
	from := slices.IndexFunc(next.Columns, func(c *millracev1.Column) bool { return c.Name == made })
	if from < 0 {
		return fault.SQL(fault.NotFound, sqlUndefinedColumn, "column %q of relation %q does not exist", OneLine(made), e.of.name)
	}
	if err := cmp.Or(e.checkUnused(old.Name), checkNotInForeignKey(e.st, e.of.log, old, next.Columns[from])); err != nil {
		return err
	}
	taken := proto.CloneOf(next.Columns[from])
	taken.Name, taken.Generated, taken.NotNull, taken.Default = old.Name, "", old.NotNull, old.Default
	next.Columns[at] = taken
	next.Columns = slices.Delete(next.Columns, from, from+1)
	return nil
}

// checkNotInForeignKey rejects a change of type for a column of a foreign key.
func checkNotInForeignKey(st *internalv1.ClusterState, log uint64, old, now *millracev1.Column) error {
	if now.Type == old.Type {
		return nil
	}
	inKey := func(name, table string) error {
		return fault.SQL(fault.Unsupported, "0A000", "column %q is used in foreign key %q of table %q; drop the foreign key, change the types, and add it again", old.Name, name, table)
	}
	g := depgraph.Of(st)
	for _, e := range g.To(log, depgraph.ForeignKey) {
		if slices.Contains(e.Columns, old.Name) {
			return inKey(e.From.Name, g.Node(e.Dependent).Name)
		}
	}
	if at := streamIndex(st, log); at >= 0 {
		for _, r := range st.Streams[at].References {
			if slices.Contains(r.Columns, old.Name) {
				return inKey(r.Name, st.Streams[at].Stream.Name)
			}
		}
	}
	return nil
}

func (e *columnEdit) changeCheck(next *millracev1.Schema, ch *internalv1.ColumnChange) error {
	at := slices.IndexFunc(next.Checks, func(c *millracev1.Check) bool { return c.Name == ch.Column })
	add := ch.GetAddCheck()
	switch {
	case add != nil && at >= 0:
		return fault.SQL(fault.Exists, "42710", "constraint %q for relation %q already exists", ch.Column, e.of.name)
	case add != nil && slices.ContainsFunc(add.Columns, func(name string) bool {
		return !slices.ContainsFunc(next.Columns, func(c *millracev1.Column) bool { return c.Name == name })
	}):
		return fault.SQL(fault.NotFound, sqlUndefinedColumn, "a column of constraint %q was dropped concurrently", ch.Column)
	case add != nil:
		next.Checks = append(next.Checks, proto.CloneOf(add))
	case at >= 0:
		next.Checks = slices.Delete(next.Checks, at, at+1)
	case ch.Lenient:
		return e.skip("constraint", ch.Column, "does not exist")
	default:
		return fault.SQL(fault.NotFound, "42704", "constraint %q of relation %q does not exist", OneLine(ch.Column), e.of.name)
	}
	e.changed = true
	return nil
}

func (e *columnEdit) checkNotKey(column string) error {
	if s := e.stream; column == s.Key || column == s.WatermarkColumn || slices.Contains(s.PrimaryKey, column) {
		return fault.SQL(fault.Unsupported, "0A000", "column %q is the key or the event time of %q and cannot be changed; create a new object and copy the rows", column, e.of.name)
	}
	return nil
}

// checkUnused rejects dropping or renaming a column that another object may refer to by name.
func (e *columnEdit) checkUnused(column string) error {
	if err := e.checkNotKey(column); err != nil {
		return err
	}
	g := depgraph.Of(e.st)
	users := describe(slices.DeleteFunc(g.Readers(e.of.id), func(n depgraph.Node) bool {
		if n.Class == depgraph.ChangeStream {
			return !slices.Contains(g.From(n.ID, depgraph.Changes)[0].Columns, column)
		}
		if n.ReplacedBy != 0 && e.cmd.has(alteredColumnsPinPlans) { // nothing reads its later ticks
			e.pins = true
			return true
		}
		return n.Class == depgraph.Stream || n.Class == depgraph.Queue || e.unaffected[n.ID] // a stream over a topic has its own columns, and a queue follows them
	}))
	if len(users) > 0 {
		return fault.SQL(fault.Conflict, sqlDependents, "cannot drop or rename column %q of %q because other objects read it: %s; drop them first",
			column, e.of.name, strings.Join(users, ", ")).WithReason(ReasonDependents)
	}
	return nil
}
