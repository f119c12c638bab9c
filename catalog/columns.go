package catalog

import (
	"cmp"
	"hash/fnv"
	"io"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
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

func alterColumns(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.AlterColumns) error {
	o, err := objectToAlter(w.st, res, c.Name, c.Kind, c.IfExists)
	if err != nil || o.id == 0 {
		return err
	}
	at, err := logToAlter(w.st, cmd, o, c)
	if err != nil {
		return err
	}
	old := w.st.Streams[at].Stream
	e := &columnEdit{st: w.st, cmd: cmd, of: o, stream: old, key: addedKey(w.st.Streams[at]).GetColumns(), unaffected: unchangedViews(w.st, c.Unaffected)}
	next, err := alteredStream(w, cmd, e, c)
	switch {
	case err != nil:
		return err
	case next == old:
		setNotices(res, e.notices)
		return nil
	case len(next.Schemas) > maxSchemas || proto.Size(next) > maxDefinition:
		return fault.New(fault.Exhausted, "%s %q has reached the limit of column changes; create a new one and copy the rows", kindWord(o.kind), c.Name)
	}
	if err := checkDeliveryTimes(w.st, old, next, c.Changes); err != nil {
		return err
	}
	before, def := depgraph.Of(w.st), editStream(w.st.Streams[at])
	uniques := def.Uniques
	def.Stream = next
	if next.MaxAheadUs != old.MaxAheadUs && cmd.has(maxAheadChangesAreRecorded) {
		def.MaxAheadSince = w.st.NextObjectId
	}
	if err := followColumnChanges(w, cmd, res, def, old, c); err != nil {
		return err
	}
	setStream(w, at, def)
	if err := cmp.Or(addColumnSequences(w, cmd, old.Id, c.Sequences), checkNamesResolve(w.st, cmd, before, old.Id), retypeReaders(w, cmd, o, next.Columns, c.Retyping)); err != nil {
		return err
	}
	setNotices(res, e.notices)
	res.ObjectId, w.changed = o.id, true
	if o.kind == kindStream {
		pinReferences(w, o, old.Columns, next.Columns)
		renameInTexts(w, c.Unaffected)
		return nil
	}
	if !e.rebuild {
		v := w.editView(viewIndex(w.st, o.id))
		v.Columns, v.Schema = next.Columns, next.Schema
		return nil
	}
	res.ObjectId = addReplacementRows(w, cmd, o, def, uniques, c)
	return nil
}

// logToAlter returns the index in st.Streams of the log whose columns a command changes, or the reason why they cannot be changed.
func logToAlter(st *internalv1.ClusterState, cmd header, o object, c *internalv1.AlterColumns) (int, error) {
	if o.kind != kindStream && o.kind != kindTable {
		return 0, fault.SQL(fault.Invalid, sqlWrongObjectType, "cannot alter the columns of %q: it is %s, so its query defines them", c.Name, aKind(o.kind))
	}
	log := o.id
	if o.kind == kindTable {
		log = o.log
	}
	at := streamIndex(st, log)
	old := st.Streams[at].Stream
	if old.Source != nil {
		return 0, fault.SQL(fault.Unsupported, "0A000", "the columns of stream %q are defined by its source", c.Name)
	}
	if def := st.Streams[at]; def.ChangelogOf != 0 {
		return 0, errChangeStream(def, "alter")
	}
	return at, cmp.Or(checkColumnsAlterable(old, c), checkRowsComputable(st, cmd, log))
}

// alteredStream returns the edited stream with the command's columns and options, or that stream itself if nothing changes.
func alteredStream(w *workingState, cmd header, e *columnEdit, c *internalv1.AlterColumns) (*streamv1.Stream, error) {
	old := e.stream
	next, err := formats.NewSchema(old, func(next *millracev1.Schema) error {
		for _, ch := range c.Changes {
			if err := e.change(next, ch); err != nil {
				return err
			}
		}
		if c.Reading != nil {
			e.changed, next.Reading = true, proto.CloneOf(c.Reading)
			if record.ReadsExactly(c.Reading) && !c.Reading.ProtobufDefaults {
				next.Reading = nil
			}
		}
		if c.Message != "" {
			e.changed, next.DescriptorSet, next.Message = true, c.DescriptorSet, c.Message
		}
		updateReading(cmd, old, next)
		if e.pins && e.of.kind == kindStream && cmd.has(alteredColumnsPinPlans) {
			next.CreatedTick = cmd.Tick
			return pinPlans(w, cmd, old)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if !e.changed {
		next = old
	} else if c.Subject != "" {
		next.Avro = cmp.Or(next.Avro, &millracev1.Avro{})
		next.Avro.Subject = c.Subject
	}
	return withOptions(next, cmd.Tick, c.Changes)
}

// followColumnChanges updates the grants, keys, comments and sequences that refer to the changed columns. def already has the new columns.
func followColumnChanges(w *workingState, cmd header, res *internalv1.CommandResult, def *internalv1.StreamDef, old *streamv1.Stream, c *internalv1.AlterColumns) error {
	for _, ch := range c.Changes {
		if ch.GetRename() != "" || ch.GetDrop() {
			moveColumnGrants(w.st, w.privileges, c.Name, ch.Column, ch.GetRename())
		}
		if ch.GetRename() != "" {
			if err := renameInKeys(w, def, ch.Column, ch.GetRename()); err != nil {
				return err
			}
		}
		if ch.GetDrop() {
			if err := dropKeysOf(w, def, ch.Column); err != nil {
				return err
			}
		}
	}
	def.Uniques = withConditions(def.Uniques, c.Conditions)
	def.LaterFunctions = keptLaterFunctions(def, old, c.Changes)
	moveComments(def.Comments, c.Changes)
	return moveSequences(w, cmd, res, old.Id, c.Changes)
}

// addReplacementRows adds the rows that replace those of table o once they are built, and returns their ID. uniques are the table's unique
// indexes before the change.
func addReplacementRows(w *workingState, cmd header, o object, def *internalv1.StreamDef, uniques []*internalv1.UniqueDef, c *internalv1.AlterColumns) uint64 {
	next := def.Stream
	rows := &internalv1.ViewDef{
		Partitions: StoredWidth(w.st, StreamWidth(w.st, def.Stream)), Slots: rowSlots(w.st, def.Stream),
		Id: w.ids.take(), Name: o.name, Sql: def.Sql, Columns: next.Columns, CreatedTick: cmd.Tick, Table: o.log, Replaces: o.id, Schema: next.Schema,
	}
	for _, r := range c.Unaffected { // the current rows keep the old names until the swap
		if r.Renamed != nil || r.Sql != "" {
			rows.RenamedPolicies = append(rows.RenamedPolicies, proto.CloneOf(r))
		}
	}
	rows.Indexes = slices.DeleteFunc(indexesAfter(w.st.Views[viewIndex(w.st, o.id)], rows, c.Changes), func(ix *internalv1.IndexDef) bool {
		of := func(u *internalv1.UniqueDef) bool { return u.Index == ix.Id }
		return slices.ContainsFunc(uniques, of) && !slices.ContainsFunc(def.Uniques, of) // the index's predicate used a dropped column
	})
	w.st.Views = append(slices.Clip(w.st.Views), rows)
	return rows.Id
}

// pinPlans makes the views that read a stream keep its current columns, even if they restart. See formats.SchemaAsOf.
func pinPlans(w *workingState, cmd header, s *streamv1.Stream) error {
	for i, v := range w.st.Views {
		if !slices.Contains(depgraph.InputsOf(v), s.Id) {
			continue
		}
		tick := min(PlannedTick(v), cmd.Tick-1)
		if formats.SchemaAsOf(s, tick).Schema != formats.SchemaAsOf(s, PlannedTick(v)).Schema { // no tick has passed since the previous change
			return errReplanTypes(s.Name)
		}
		inheritanceOf(w.editView(i)).PlannedTick = tick
	}
	return nil
}

// renameInTexts gives the views and policies that use a renamed column their new texts.
func renameInTexts(w *workingState, readers []*internalv1.ViewText) {
	for _, r := range readers {
		switch plain := plainViewIndex(w.st, r.Object); {
		case r.Renamed == nil && r.Sql == "" || DigestOf(viewText(w.st, r.Object)) != r.Digest:
		case r.Renamed != nil:
			def := w.editPlainView(plain)
			def.Sql, def.Policy.Using, def.Policy.Check = r.Renamed.Sql, r.Renamed.Policy.GetUsing(), r.Renamed.Policy.GetCheck()
		case plain >= 0:
			w.editPlainView(plain).Sql = r.Sql
		default:
			w.editView(viewIndex(w.st, r.Object)).Sql = r.Sql
		}
	}
}

// amendColumns adds a schema to a stream or table that differs only in defaults and declarations.
func amendColumns(w *workingState, cmd header, at int, change func([]*millracev1.Column)) error {
	return amendSchema(w, cmd, at, func(s *millracev1.Schema) { change(s.Columns) })
}

// amendSchema adds a schema to a stream or table that keeps its columns and their types, so that a table keeps its rows.
func amendSchema(w *workingState, cmd header, at int, change func(*millracev1.Schema)) error {
	old := w.st.Streams[at]
	// While ALTER TABLE builds new rows, the current ones have other columns than the log.
	if rows := RowsOf(w.st, old.Stream.Id); rows != nil && Pending(w.st, rows.Id) != nil && rows.Schema != old.Stream.Schema && cmd.has(rebuildsBlockAmendments) {
		return beingReplaced(objectOf(rows), "change its sequences and types")
	}
	next, err := formats.NewSchema(old.Stream, func(s *millracev1.Schema) error {
		change(s)
		return nil
	})
	if err != nil {
		return err
	}
	def := editStream(old)
	def.Stream = next
	setStream(w, at, def)
	for i, v := range w.st.Views {
		if v.Table == next.Id && v.ReplacedBy == 0 {
			rows := w.editView(i)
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
func checkColumnsAlterable(s *streamv1.Stream, c *internalv1.AlterColumns) error {
	about := func(ch *internalv1.ColumnChange) bool { return !isOption(ch) }
	switch {
	case s.Log == 0 && s.Format != formats.Raw || c.Reading == nil && !slices.ContainsFunc(c.Changes, about):
		return nil
	case s.Log != 0:
		return fault.SQL(fault.Unsupported, "0A000", "cannot alter the columns of stream %q, which reads a topic; drop the stream and create it with other columns (the topic keeps the records)", c.Name)
	}
	return fault.SQL(fault.Unsupported, "0A000", "stream %q has format raw and a single column; to read its records with other columns, run CREATE STREAM ... WITH (topic = %s, format = 'json')",
		c.Name, "'"+strings.ReplaceAll(s.Name, "'", "''")+"'")
}

// DigestOf returns a hash of a view's text.
func DigestOf(text string) uint64 {
	h := fnv.New64a()
	io.WriteString(h, text)
	return h.Sum64()
}

// unchangedViews reports for each view whether its text is still the one that the proposer examined.
func unchangedViews(st *internalv1.ClusterState, views []*internalv1.ViewText) map[uint64]bool {
	out := make(map[uint64]bool, len(views))
	for _, v := range views {
		out[v.Object] = DigestOf(viewText(st, v.Object)) == v.Digest
	}
	return out
}

// moveReaders points the texts of views at a table's new rows. Plain views then read the new rows. Materialized views have a plan, and continue to read
// the old ones. It returns the result of textsNaming.
func moveReaders(w *workingState, old object, to *internalv1.ViewDef) (naming map[uint64]bool) {
	naming = pinReferences(w, old, w.st.Views[viewIndex(w.st, old.id)].Columns, to.Columns)
	renameInTexts(w, to.RenamedPolicies)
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
	for i, v := range w.st.Views {
		if slices.ContainsFunc(v.Reads, func(f *internalv1.Former) bool { return f.Object == old.id }) {
			w.editView(i).Reads = moved(v.Reads)
		}
	}
	for i, v := range w.st.PlainViews {
		if naming[v.Id] {
			def := w.editPlainView(i)
			def.Reads = moved(v.Reads)
			depgraph.Redirect(def, old.id, to.Id)
		}
	}
	return naming
}

// updateReading applies the current rules for altitudes and REAL to the next schema of a stream or table.
func updateReading(cmd header, old *streamv1.Stream, next *millracev1.Schema) {
	allowAltitudes(cmd, next.Reading, next.Columns)
	// In a table, an UPDATE of another column would change an old REAL but not the indexes over it.
	if len(old.PrimaryKey) == 0 || !record.HasReal(old.Columns) {
		shortenReals(cmd, next.Reading, next.Columns)
	}
}

// allowAltitudes lets the records of a new schema have altitudes in GeoJSON, once all nodes decode them.
func allowAltitudes(cmd header, reading *millracev1.Reading, columns []*millracev1.Column) {
	if cmd.has(geoJSONAltitudes) && reading != nil && record.HasGeometry(columns) {
		reading.Altitudes = true
	}
}

// shortenReals gives each REAL in the records of a new schema one value, once all nodes decode them that way.
func shortenReals(cmd header, reading *millracev1.Reading, columns []*millracev1.Column) {
	if cmd.has(shortestReals) && reading != nil && record.HasReal(columns) {
		reading.ShortestReals = true
	}
}
