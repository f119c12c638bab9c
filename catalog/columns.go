package catalog

import (
	"cmp"
	"hash/fnv"
	"io"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// A stream's records keep the schema with which they were appended (see record.NewSchema). A table's rows have a fixed layout, so a change of columns
// builds new rows beside the old ones, and SwapView gives them the name. The old rows remain while a materialized view reads them.

const (
	sqlDuplicateColumn = "42701"
	sqlUndefinedColumn = "42703"
	maxSchemas         = 1000 // per stream or table
)

func (a *application) alterColumns(c *internalv1.AlterColumns) error {
	o, err := a.toAlter(c.Name, c.Kind, c.IfExists)
	if err != nil || o.id == 0 {
		return err
	}
	if o.kind != kindStream && o.kind != kindTable {
		return fault.SQL(fault.Invalid, sqlWrongObjectType, "cannot alter the columns of %q: it is %s, so its query defines them", c.Name, aKind(o.kind))
	}
	log := o.id
	if o.kind == kindTable {
		log = o.log
	}
	at := slices.IndexFunc(a.st.Streams, func(s *internalv1.StreamDef) bool { return s.Stream.Id == log })
	old := a.st.Streams[at].Stream
	if old.Source != nil {
		return fault.SQL(fault.Unsupported, "0A000", "the columns of stream %q are defined by its source", c.Name)
	}
	if def := a.st.Streams[at]; def.ChangelogOf != 0 {
		return errChangeStream(def, "alter")
	}
	if err := cmp.Or(checkColumnsAlterable(old, c), a.checkRowsComputable(log)); err != nil {
		return err
	}
	e := &columnEdit{a: a, of: o, stream: old, key: addedKey(a.st.Streams[at]).GetColumns(), unaffected: a.unchangedViews(c.Unaffected)}
	next, err := formats.NewSchema(old, func(next *millracev1.Schema) error {
		for _, ch := range c.Changes {
			if err := e.change(next, ch); err != nil {
				return err
			}
		}
		if c.Reading != nil {
			e.changed, next.Reading = true, proto.CloneOf(c.Reading)
			if c.Reading.Version <= record.ReadingExact {
				next.Reading = nil
			}
		}
		a.allowAltitudes(next.Reading, next.Columns)
		return nil
	})
	if e.quietAfter != nil && err == nil { // this option does not affect decoding, so it needs no new schema
		if !e.changed {
			next = proto.CloneOf(old)
		}
		next.QuietAfterUs = *e.quietAfter
	}
	switch {
	case err != nil:
		return err
	case !e.changed && next.QuietAfterUs == old.QuietAfterUs:
		a.setNotices(e.notices)
		return nil
	case len(next.Schemas) > maxSchemas || proto.Size(next) > maxDefinition:
		return fault.New(fault.Exhausted, "%s %q has reached the limit of column changes; create a new one and copy the rows", kindWord(o.kind), c.Name)
	}
	if err := a.checkDeliveryTimes(old, next, c.Changes); err != nil {
		return err
	}
	before, def := a.graph(), editStream(a.st.Streams[at])
	uniques := def.Uniques
	def.Stream = next
	if next.MaxAheadUs != old.MaxAheadUs && a.cmd.Version > release03 {
		def.MaxAheadSince = a.st.NextObjectId
	}
	for _, ch := range c.Changes {
		if ch.GetRename() != "" || ch.GetDrop() {
			a.moveColumnGrants(c.Name, ch.Column, ch.GetRename())
		}
		if ch.GetRename() != "" {
			if err := a.renameInKeys(def, ch.Column, ch.GetRename()); err != nil {
				return err
			}
		}
		if ch.GetDrop() {
			if err := a.dropKeysOf(def, ch.Column); err != nil {
				return err
			}
		}
	}
	def.Uniques = withConditions(def.Uniques, c.Conditions)
	def.LaterFunctions = keptLaterFunctions(def, old, c.Changes)
	def.JsonbColumns = keptJSONBColumns(def, c.Changes)
	moveComments(def.Comments, c.Changes)
	if err := a.moveSequences(log, c.Changes); err != nil {
		return err
	}
	a.setStream(at, def)
	if err := cmp.Or(a.addColumnSequences(log, c.Sequences), a.checkNamesResolve(before, log), a.retypeReaders(o, next.Columns, c.Retyping)); err != nil {
		return err
	}
	a.setNotices(e.notices)
	a.res.ObjectId, a.changed = o.id, true
	if o.kind == kindStream {
		a.pinReferences(o, old.Columns, next.Columns)
		a.renameInPolicies(c.Unaffected)
		return nil
	}
	if !e.rebuild {
		v := a.editView(a.view(o.id))
		v.Columns, v.Schema = next.Columns, next.Schema
		return nil
	}
	rows := &internalv1.ViewDef{
		Partitions: StoredWidth(a.st, StreamWidth(a.st, def.Stream)),
		Id:         a.st.NextObjectId, Name: o.name, Sql: def.Sql, Columns: next.Columns, CreatedTick: a.cmd.Tick, Table: log, Replaces: o.id, Schema: next.Schema,
	}
	for _, r := range c.Unaffected { // the current rows keep the old names until the swap
		if r.Renamed != nil {
			rows.RenamedPolicies = append(rows.RenamedPolicies, proto.CloneOf(r))
		}
	}
	rows.Indexes = slices.DeleteFunc(indexesAfter(a.st.Views[a.view(o.id)], rows, c.Changes), func(ix *internalv1.IndexDef) bool {
		of := func(u *internalv1.UniqueDef) bool { return u.Index == ix.Id }
		return slices.ContainsFunc(uniques, of) && !slices.ContainsFunc(def.Uniques, of) // the index's predicate used a dropped column
	})
	a.st.NextObjectId++
	a.st.Views = append(slices.Clip(a.st.Views), rows)
	a.res.ObjectId = rows.Id
	return nil
}

// amendColumns adds a schema to a stream or table that differs only in defaults and declarations, so that a table keeps its rows.
func (a *application) amendColumns(at int, change func([]*millracev1.Column)) error {
	old := a.st.Streams[at]
	// While ALTER TABLE builds new rows, the current ones have other columns than the log.
	if rows := RowsOf(a.st, old.Stream.Id); rows != nil && Pending(a.st, rows.Id) != nil && rows.Schema != old.Stream.Schema && a.cmd.Version > release03 {
		return beingReplaced(objectOf(rows), "change its sequences and types")
	}
	next, err := formats.NewSchema(old.Stream, func(s *millracev1.Schema) error {
		change(s.Columns)
		return nil
	})
	if err != nil {
		return err
	}
	def := editStream(old)
	def.Stream = next
	a.setStream(at, def)
	for i, v := range a.st.Views {
		if v.Table == next.Id && v.ReplacedBy == 0 {
			rows := a.editView(i)
			rows.Columns, rows.Schema = next.Columns, next.Schema
		}
	}
	return nil
}

// withConditions returns the unique indexes with new predicates. Each predicate has the name of its index.
func withConditions(uniques []*internalv1.UniqueDef, conditions []*millracev1.Check) []*internalv1.UniqueDef {
	out := slices.Clone(uniques)
	for i, u := range out {
		if at := slices.IndexFunc(conditions, func(is *millracev1.Check) bool { return is.Name == u.Name }); at >= 0 {
			out[i] = proto.CloneOf(u)
			out[i].Where = proto.CloneOf(conditions[at])
			out[i].Where.Name = ""
		}
	}
	return out
}

// checkColumnsAlterable rejects a change to the columns of a raw stream or of a stream over a topic. Neither has schemas.
func checkColumnsAlterable(s *millracev1.Stream, c *internalv1.AlterColumns) error {
	about := func(ch *internalv1.ColumnChange) bool {
		_, quiet := ch.What.(*internalv1.ColumnChange_SetQuietAfterUs)
		return !quiet
	}
	switch {
	case s.Log == 0 && s.Format != formats.Raw || c.Reading == nil && !slices.ContainsFunc(c.Changes, about):
		return nil
	case s.Log != 0:
		return fault.SQL(fault.Unsupported, "0A000", "cannot alter the columns of stream %q, which reads a topic; drop the stream and create it with other columns (the topic keeps the records)", c.Name)
	}
	return fault.SQL(fault.Unsupported, "0A000", "stream %q has format raw and a single column; to read its records with other columns, run CREATE STREAM ... WITH (topic = %s, format = 'json')",
		c.Name, "'"+strings.ReplaceAll(s.Name, "'", "''")+"'")
}

// columnEdit applies the changes of one ALTER statement.
type columnEdit struct {
	a       *application
	of      object
	stream  *millracev1.Stream
	key     []string // a primary key that was added later
	notices []string
	changed bool
	rebuild bool // the table's rows must be rebuilt

	unaffected map[uint64]bool // views that read the relation, but none of the dropped or renamed columns

	quietAfter *int64 // microseconds; nil if unchanged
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
			next.MaxAheadUs, next.CreatedTick, e.changed = set.SetMaxAheadUs, e.a.cmd.Tick, true
		}
		return nil
	}
	if set, ok := ch.What.(*internalv1.ColumnChange_SetQuietAfterUs); ok {
		e.quietAfter = &set.SetQuietAfterUs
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
		next.Columns[at].Name = what.Rename
		return e.checkUnused(ch.Column)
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

// replaceColumn replaces a column with one that was computed from it, as ALTER TYPE ... USING does.
func (e *columnEdit) replaceColumn(next *millracev1.Schema, at int, made string) error {
	e.rebuild = true
	old := next.Columns[at]
	from := slices.IndexFunc(next.Columns, func(c *millracev1.Column) bool { return c.Name == made })
	if from < 0 {
		return fault.SQL(fault.NotFound, sqlUndefinedColumn, "column %q of relation %q does not exist", OneLine(made), e.of.name)
	}
	if err := cmp.Or(e.checkUnused(old.Name), e.a.checkNotInForeignKey(e.of.log, old, next.Columns[from])); err != nil {
		return err
	}
	taken := proto.CloneOf(next.Columns[from])
	taken.Name, taken.Generated, taken.NotNull, taken.Default = old.Name, "", old.NotNull, old.Default
	next.Columns[at] = taken
	next.Columns = slices.Delete(next.Columns, from, from+1)
	return nil
}

// checkNotInForeignKey rejects a change of type for a column of a foreign key.
func (a *application) checkNotInForeignKey(log uint64, old, now *millracev1.Column) error {
	if now.Type == old.Type {
		return nil
	}
	inKey := func(name, table string) error {
		return fault.SQL(fault.Unsupported, "0A000", "column %q is used in foreign key %q of table %q; drop the foreign key, change the types, and add it again", old.Name, name, table)
	}
	g := a.graph()
	for _, e := range g.To(log, depgraph.ForeignKey) {
		if slices.Contains(e.Columns, old.Name) {
			return inKey(e.From.Name, g.Node(e.Dependent).Name)
		}
	}
	if at := a.stream(log); at >= 0 {
		for _, r := range a.st.Streams[at].References {
			if slices.Contains(r.Columns, old.Name) {
				return inKey(r.Name, a.st.Streams[at].Stream.Name)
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

// checkUnused rejects dropping or renaming a column that another object may refer to by name.
func (e *columnEdit) checkUnused(column string) error {
	s := e.stream
	if column == s.Key || column == s.WatermarkColumn || slices.Contains(s.PrimaryKey, column) {
		return fault.SQL(fault.Unsupported, "0A000", "column %q is the key or the event time of %q and cannot be changed; create a new object and copy the rows", column, e.of.name)
	}
	g := e.a.graph()
	users := describe(slices.DeleteFunc(g.Readers(e.of.id), func(n depgraph.Node) bool {
		if n.Class == depgraph.ChangeStream {
			return !slices.Contains(g.From(n.ID, depgraph.Changes)[0].Columns, column)
		}
		return n.Class == depgraph.Stream || n.Class == depgraph.Queue || e.unaffected[n.ID] // a stream over a topic has its own columns, and a queue follows them
	}))
	if len(users) > 0 {
		return fault.SQL(fault.Conflict, sqlDependents, "cannot drop or rename column %q of %q because other objects read it: %s; drop them first",
			column, e.of.name, strings.Join(users, ", ")).WithReason(ReasonDependents)
	}
	return nil
}

// DigestOf returns a hash of a view's text.
func DigestOf(text string) uint64 {
	h := fnv.New64a()
	io.WriteString(h, text)
	return h.Sum64()
}

// unchangedViews reports for each view whether its text is still the one that the proposer examined.
func (a *application) unchangedViews(views []*internalv1.ViewText) map[uint64]bool {
	out := make(map[uint64]bool, len(views))
	for _, v := range views {
		out[v.Object] = DigestOf(a.viewText(v.Object)) == v.Digest
	}
	return out
}

// viewText returns the statement of a materialized or plain view, or "" for any other object.
func (a *application) viewText(id uint64) string {
	if at := a.view(id); at >= 0 {
		return a.st.Views[at].Sql
	}
	if at := a.plainView(id); at >= 0 {
		return a.st.PlainViews[at].Sql
	}
	return ""
}

// takeNumbers allocates the next values of an identity column or a sequence.
func (a *application) takeNumbers(c *internalv1.TakeNumbers) error {
	if at := a.sequence(c.Log); at >= 0 {
		return a.takeSequence(at, c.Count)
	}
	at := slices.IndexFunc(a.st.Streams, func(s *internalv1.StreamDef) bool { return s.Stream.Id == c.Log })
	if at < 0 || a.st.Streams[at].NextNumber == 0 {
		return fault.SQL(fault.NotFound, sqlUndefined, "the table was dropped concurrently, or has no identity column")
	}
	old := a.st.Streams[at]
	if old.NextNumber > math.MaxInt64-int64(c.Count) {
		return fault.SQL(fault.Exhausted, "2200H", "the identity column of %q has reached its maximum value", old.Stream.Name)
	}
	a.res.FirstNumber = old.NextNumber
	def := editStream(old)
	def.NextNumber += int64(c.Count)
	a.setStream(at, def)
	return nil
}

// setNumbers sets the next value of an identity column or a sequence.
func (a *application) setNumbers(c *internalv1.SetNumbers) error {
	if at := a.sequence(c.Log); at >= 0 {
		return a.setSequence(at, c.Next, c.Taken)
	}
	at := slices.IndexFunc(a.st.Streams, func(s *internalv1.StreamDef) bool { return s.Stream.Id == c.Log })
	if at < 0 || a.st.Streams[at].NextNumber == 0 || c.Next < 1 {
		return fault.SQL(fault.NotFound, sqlUndefined, "the table was dropped concurrently, or has no identity column")
	}
	def := editStream(a.st.Streams[at])
	def.NextNumber = c.Next
	def.NumbersSet++
	a.setStream(at, def)
	a.changed = true
	return nil
}

// moveReaders points the texts of views at a table's new rows. Plain views then read the new rows. Materialized views have a plan, and continue to read
// the old ones.
func (a *application) moveReaders(old object, to *internalv1.ViewDef) {
	a.pinReferences(old, a.st.Views[a.view(old.id)].Columns, to.Columns)
	a.renameInPolicies(to.RenamedPolicies)
	moved := func(reads []*internalv1.Former) []*internalv1.Former {
		out := slices.Clone(reads)
		for i, f := range out {
			if f.Object == old.id {
				out[i] = proto.CloneOf(f)
				out[i].Object = to.Id
			}
		}
		return out
	}
	for i, v := range a.st.Views {
		if slices.ContainsFunc(v.Reads, func(f *internalv1.Former) bool { return f.Object == old.id }) {
			a.editView(i).Reads = moved(v.Reads)
		}
	}
	naming := textsNaming(a.graph(), old.id)
	for i, v := range a.st.PlainViews {
		if naming[v.Id] {
			def := a.editPlainView(i)
			def.Reads = moved(v.Reads)
			depgraph.Redirect(def, old.id, to.Id)
		}
	}
}

// allowAltitudes lets the records of a new schema have altitudes in GeoJSON, once all nodes decode them.
func (a *application) allowAltitudes(reading *millracev1.Reading, columns []*millracev1.Column) {
	if a.cmd.Version > release03 && reading != nil && record.HasGeometry(columns) {
		reading.Altitudes = true
	}
}
