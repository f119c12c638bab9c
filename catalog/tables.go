package catalog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// RowsOf returns the view that holds the current rows of the table with a log, or nil.
func RowsOf(st *internalv1.ClusterState, log uint64) *internalv1.ViewDef {
	for _, v := range st.Views {
		if v.Table == log && v.Replaces == 0 && v.ReplacedBy == 0 {
			return v
		}
	}
	return nil
}

// createTable creates a table's log and its rows.
func createTable(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.CreateTable) error {
	if c.Log == nil || c.Log.Stream == nil || len(c.Log.Stream.PrimaryKey) == 0 {
		return fault.New(fault.Invalid, "the table has no definition or no primary key")
	}
	displaceBuiltInAlert(w, cmd, res, c.Log.Stream.Name)
	log, done, err := newObject(w, cmd, res, kindTable, c.Log.Stream.Name, proto.Size(c.Log), c.IfNotExists)
	if done {
		return err
	}
	withholdDefaults(w.st, w.privileges, cmd, c.Log.Stream.Name)
	rows := w.ids.take()
	res.ObjectId = rows
	def := proto.CloneOf(c.Log)
	def.Stream.Id, def.CreatedTick = log, cmd.Tick
	allowAltitudes(cmd, def.Stream.Reading, def.Stream.Columns)
	shortenReals(cmd, def.Stream.Reading, def.Stream.Columns)
	def.Uniques, def.References = nil, nil // added below
	width := newWidth(w.st, def)
	if err := CheckWidth(w.st, def.Stream.Name, width); err != nil {
		return err
	}
	def.Stream.Topic = placeTable(w.st, cmd, def, width)
	if err := checkConnector(w.st, def.Stream.Name, def.Connector); err != nil {
		return err
	}
	if by := def.Connector; by.GetCapture() != "" {
		by.Capture = captureID(w.st, by.Capture, log)
	}
	if name := def.KeyName; name != "" {
		if def.KeyName = ""; relationNamed(w.st, schemaPrefix(w.st, def.Stream.Name)+name) {
			return fault.SQL(fault.Exists, sqlDuplicate, "relation %q already exists", OneLine(name))
		}
		def.KeyName = name
	}
	before := depgraph.Of(w.st)
	w.st.Streams = append(slices.Clip(w.st.Streams), def)
	w.st.Views = append(slices.Clip(w.st.Views), &internalv1.ViewDef{
		Id: rows, Name: def.Stream.Name, Sql: def.Sql, Columns: def.Stream.Columns, CreatedTick: cmd.Tick, Table: log, Partitions: StoredWidth(w.st, width),
		Slots: rowSlots(w.st, def.Stream),
	})
	if err := addKeys(w, res, log, c.Log.Uniques, c.Log.References); err != nil {
		return err
	}
	res.ObjectId = rows // addKeys has reported the IDs of its indexes
	return cmp.Or(addColumnSequences(w, cmd, log, c.Sequences), checkNamesResolve(w.st, cmd, before, log))
}

// vacuumTable requests the compaction of a table's log. The request is stored, so that a new primary continues it.
func vacuumTable(w *workingState, cmd header, c *internalv1.VacuumTable) error {
	at := streamIndex(w.st, c.Log)
	if at < 0 {
		return fault.New(fault.NotFound, "the table has been dropped")
	}
	def := editStream(w.st.Streams[at])
	def.VacuumTick = max(def.VacuumTick, cmd.Tick)
	setStream(w, at, def)
	return nil
}
