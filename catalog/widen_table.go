package catalog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/ring"
)

// A table is widened in steps: its log is fenced, switches to the new width, and has the rows that move copied to its new partitions. Then its rows
// are rebuilt as for a change of columns. "Widening a table" in partition/DESIGN.md has the protocol and its invariants.

// IsFenced reports whether a table's log accepts no appends, because it is about to be widened.
func IsFenced(def *internalv1.StreamDef) bool {
	return def.GetWidening().GetPhase() == internalv1.TableWidening_PHASE_FENCED
}

// CopiesRows reports whether a table's log has been widened, and its new partitions may still lack rows.
func CopiesRows(def *internalv1.StreamDef) bool {
	return def.GetWidening().GetPhase() == internalv1.TableWidening_PHASE_COPYING
}

// IsWidening reports whether a table's log is fenced or copies rows.
func IsWidening(def *internalv1.StreamDef) bool { return IsFenced(def) || CopiesRows(def) }

// WidenedLayout returns the layout that a table's log has or will have after its current widening.
func WidenedLayout(st *internalv1.ClusterState, def *internalv1.StreamDef) ring.Topic {
	return Layout(st, def.Stream).Widened(int(def.Widening.To), max(CurrentPartitions(st), int(def.Widening.To)), 0)
}

// MovedKeys returns a function that reports whether a key has left partition p of a table's log by a tick, so that its records there are obsolete. The
// result is nil if the table had not been widened by then.
func MovedKeys(log *streamv1.Stream, p ids.PartitionID, tick ids.Tick) func(key []byte) bool {
	if len(log.GetTopic().GetExtents()) == 0 || len(log.PrimaryKey) == 0 {
		return nil
	}
	layout := ring.TopicOf(log.Topic)
	first, width := layout.WidthAt(0), layout.WidthAt(tick)
	if first == width {
		return nil
	}
	slot, _ := layout.Partition(p, 0)
	return func(key []byte) bool {
		// A row that a client of an earlier release put into the wrong partition is not copied, so it must stay.
		home := int(ring.Partition(key, width))
		return home != slot && home%first == slot%first
	}
}

func widenTable(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.WidenTable) error {
	at := streamIndex(w.st, c.Log)
	if at < 0 || len(w.st.Streams[at].Stream.PrimaryKey) == 0 {
		return fault.SQL(fault.NotFound, sqlUndefined, "the table was dropped concurrently")
	}
	old := w.st.Streams[at]
	def := editStream(old)
	if def.Widening = proto.CloneOf(old.Widening); def.Widening == nil {
		def.Widening = &internalv1.TableWidening{}
	}
	var err error
	switch current := def.Widening.Attempt == c.Attempt; {
	case c.Step == internalv1.WidenTable_STEP_FENCE:
		err = fenceTable(w.st, cmd, res, def, int(c.Partitions))
	case c.Step == internalv1.WidenTable_STEP_LIFT && current && IsFenced(def):
		def.Widening.Phase = internalv1.TableWidening_PHASE_UNSPECIFIED
	case c.Step == internalv1.WidenTable_STEP_SWITCH && current && IsFenced(def):
		switchTable(w.st, cmd, def, c)
	case c.Step == internalv1.WidenTable_STEP_FINISH && current && CopiesRows(def):
		err = finishWidening(w, cmd, res, def, c.LastTick)
	default: // another step came first; the proposer sees that in the state
		return nil
	}
	if err == nil {
		setStream(w, at, def)
	}
	return err
}

// fenceTable begins to widen a table.
func fenceTable(st *internalv1.ClusterState, cmd header, res *internalv1.CommandResult, def *internalv1.StreamDef, width int) error {
	name := def.Stream.Name
	o, err := objectToAlter(st, res, name, kindTable, false)
	switch have := StreamWidth(st, def.Stream); {
	case err != nil:
		return err
	case IsWidening(def):
		return beingWidened(name)
	case def.Internal && def.Temporary == nil:
		return fault.SQL(fault.Unsupported, "0A000", "table %q is internal and cannot be widened", name)
	case width <= have || width%have != 0:
		return fault.SQL(fault.Invalid, "22023", "table %q has %d partitions, and %d is not a higher multiple of that", name, have, width)
	default:
		wide := def.Widening
		wide.Phase, wide.Attempt, wide.From, wide.To = internalv1.TableWidening_PHASE_FENCED, cmd.Index, uint32(have), uint32(width)
		res.ObjectId = o.id
		return CheckWidth(st, name, width)
	}
}

// switchTable gives a fenced log its new width.
func switchTable(st *internalv1.ClusterState, cmd header, def *internalv1.StreamDef, c *internalv1.WidenTable) {
	w, s, last := def.Widening, def.Stream, c.LastTick
	// Existing rows must be older than the new partitions, or their backfill would ignore keys that had not been copied by then.
	after := max(cmd.Tick, last, w.CopiedTick, 1)
	for _, v := range st.Views {
		if v.Table == s.Id {
			after = max(after, v.CreatedTick)
		}
	}
	if s.Topic == nil {
		s.Topic = &millracev1.Topic{Partitions: w.From, ClusterPartitions: w.From}
	}
	s.Topic.Extents = ring.TopicOf(s.Topic).Widened(int(w.To), CurrentPartitions(st), ids.Tick(after)).Extents
	s.Topic.Partitions = w.To
	if w.ChosenPartitions = cmp.Or(w.ChosenPartitions, w.From); !c.Automatic {
		w.ChosenPartitions = 0
	}
	w.Phase, w.LastOldTick = internalv1.TableWidening_PHASE_COPYING, max(last, w.LastOldTick)
}

// finishWidening starts to build the table's rows at the log's width. last is the highest tick of a copy.
func finishWidening(w *workingState, cmd header, res *internalv1.CommandResult, def *internalv1.StreamDef, last uint64) error {
	if cmd.Tick < last || ids.Tick(cmd.Tick) <= ring.TopicOf(def.Stream.Topic).WidenedAfter() {
		return fault.New(fault.Unavailable, "the cluster has not issued a tick since the rows of table %q were copied; retry", def.Stream.Name)
	}
	old := RowsOf(w.st, def.Stream.Id)
	if old == nil {
		return fault.New(fault.Internal, "table %q has no rows", def.Stream.Name)
	}
	rows := &internalv1.ViewDef{
		Id: w.ids.take(), Name: old.Name, Sql: old.Sql, Columns: old.Columns, CreatedTick: cmd.Tick, Table: old.Table, Replaces: old.Id,
		Schema: old.Schema, Indexes: old.Indexes, HistoryUs: old.HistoryUs, Partitions: StoredWidth(w.st, int(def.Widening.To)),
		Slots: rowSlots(w.st, def.Stream), Widening: &internalv1.ViewWidening{From: old.Id},
	}
	w.st.Views = append(slices.Clip(w.st.Views), rows)
	res.ObjectId = rows.Id
	def.Widening.Phase, def.Widening.CopiedTick = internalv1.TableWidening_PHASE_UNSPECIFIED, cmd.Tick
	return nil
}

// checkRowsComputable rejects a command that would compute a table's rows from its log at the command's tick, while rows have yet to be copied then.
func checkRowsComputable(st *internalv1.ClusterState, cmd header, log uint64) error {
	at := streamIndex(st, log)
	if at < 0 {
		return nil
	}
	if def := st.Streams[at]; IsWidening(def) || cmd.Tick < def.Widening.GetCopiedTick() {
		return beingWidened(def.Stream.Name)
	}
	return nil
}

func beingWidened(table string) error {
	return fault.SQL(fault.Conflict, sqlInUse, "table %q is being widened; change it after that has finished", table).WithReason(ReasonBeingReplaced)
}
