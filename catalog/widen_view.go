package catalog

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A materialized view is widened by replacing it with a copy that has the same plan and more partitions. The two have the same rows and the same
// changes, so the views above them are not rebuilt: they keep their plans and their state, and only read from the copy.

// ReasonCannotWiden means that a view keeps its width, because a wider copy could have different rows or would disturb a reader.
const ReasonCannotWiden = "CANNOT_WIDEN"

// maxCancelReason bounds ViewDef.NotWidened, in bytes.
const maxCancelReason = 2048

// CannotWiden returns the error that rejects the widening of a view.
func CannotWiden(name, why string) error {
	return fault.SQL(fault.Unsupported, "0A000", "cannot change the partitions of materialized view %q: %s", name, why).WithReason(ReasonCannotWiden)
}

// TopicObstacle is why a view with a Kafka topic keeps its width: the topic stores each row's changes in the row's partition.
const TopicObstacle = "Kafka clients read it as a topic, whose keys cannot move to other partitions; delete the topic first with kafka-topics"

func errHasTopic(name string) error { return CannotWiden(name, TopicObstacle) }

// IsWiderCopy reports whether a view is a pending replacement that WidenView has added. def may be nil.
func IsWiderCopy(def *internalv1.ViewDef) bool {
	return def.GetWidening() != nil && def.Replaces != 0 && def.Table == 0
}

// PlannedTick returns the tick whose stream columns a view's plan refers to.
func PlannedTick(def *internalv1.ViewDef) uint64 {
	return cmp.Or(def.Inheritance.GetPlannedTick(), def.Widening.GetPlannedTick(), def.CreatedTick)
}

func widenView(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.WidenView) error {
	objs := objects(w.st)
	at := slices.IndexFunc(objs, func(o object) bool { return o.id == c.Id && o.kind == kindView && !o.hidden() })
	if at < 0 {
		return fault.SQL(fault.Conflict, sqlInUse, "the view was dropped or replaced concurrently; run the statement again").WithReason(ReasonBeingReplaced)
	}
	old := w.st.Views[viewIndex(w.st, c.Id)]
	have, width, pending := ViewWidth(w.st, old), int(c.Partitions), Pending(w.st, c.Id)
	switch {
	case IsWiderCopy(pending) && ViewWidth(w.st, pending) == width: // a repeated statement
		res.ObjectId = pending.Id
		return nil
	case old.Pause != nil:
		return fault.SQL(fault.Conflict, "55000", "materialized view %q is paused; resume it before you change its partitions", old.Name)
	case pending != nil:
		return beingReplaced(objs[at], "change its partitions")
	case width <= have || width%have != 0:
		return fault.SQL(fault.Invalid, "22023", "materialized view %q has %d partitions, and %d is not a higher multiple of that", old.Name, have, width)
	case changelogIndex(w.st, c.Id) >= 0:
		return errHasTopic(old.Name)
	case len(objs) >= maxObjects:
		return fault.New(fault.Exhausted, "the limit of %d streams, tables and views has been reached; drop some first", maxObjects)
	}
	if err := cmp.Or(CheckWidth(w.st, old.Name, width), checkInheritance(w.st, cmd, old, c.Inheritance)); err != nil {
		return err
	}
	// The replacement of an input has already provided for its readers, and does not know of the copy.
	for _, id := range depgraph.InputsOf(old) {
		if Pending(w.st, id) != nil {
			return beingReplaced(viewObject(w.st, id), "change the partitions of "+quote(old.Name))
		}
	}
	res.ObjectId = addReplacement(w, cmd, widerCopy(w.st, old, c), c.Id, 0).Id
	w.editView(viewIndex(w.st, c.Id)).NotWidened = ""
	return nil
}

// widerCopy returns the definition of the view that WidenView adds.
func widerCopy(st *internalv1.ClusterState, old *internalv1.ViewDef, c *internalv1.WidenView) *internalv1.ViewDef {
	def := proto.CloneOf(old)
	def.Partitions, def.SwapIndex, def.FirstTick, def.NotWidened = StoredWidth(st, int(c.Partitions)), 0, 0, ""
	def.Inheritance, def.ChosenPartitions = c.Inheritance, 0
	if c.Automatic {
		def.ChosenPartitions = cmp.Or(old.ChosenPartitions, uint32(ViewWidth(st, old)))
	}
	def.Widening = &internalv1.ViewWidening{From: old.Id, PlannedTick: PlannedTick(old), Watermarks: c.Watermarks}
	if old.StartNow {
		def.StartTick = cmp.Or(old.StartTick, old.CreatedTick)
	}
	for _, in := range def.Inputs {
		// A row of the copy must be in a partition that is congruent to its old one, because the readers rely on that.
		if at := viewIndex(st, in.View); at >= 0 && int(in.Fold)%ViewWidth(st, old) == 0 {
			in.Fold = uint32(ViewWidth(st, st.Views[at]))
		}
	}
	for _, id := range depgraph.InputsOf(old) {
		if rows := widerRows(st, id); rows != nil {
			redirectInput(st, def, id, rows)
		}
	}
	return def
}

// widerRows returns the rows that have replaced those of a table without changing its columns, or nil. Reading them lets the old rows be dropped.
func widerRows(st *internalv1.ClusterState, id uint64) (newest *internalv1.ViewDef) {
	at := viewIndex(st, id)
	if at < 0 || st.Views[at].Table == 0 {
		return nil
	}
	old := st.Views[at]
	for _, v := range st.Views {
		if v.Table == old.Table && v.Schema == old.Schema && v.Id > id && v.Replaces == 0 && v.ReplacedBy == 0 {
			return v
		}
	}
	return nil
}

// redirectInput makes a definition, which the caller may modify, read another view in place of an input.
func redirectInput(st *internalv1.ClusterState, def *internalv1.ViewDef, from uint64, to *internalv1.ViewDef) {
	at := slices.IndexFunc(def.Inputs, func(in *internalv1.ViewInput) bool { return in.View == from })
	if at < 0 {
		at = len(def.Inputs)
		def.Inputs = append(def.Inputs, &internalv1.ViewInput{Planned: from, Fold: uint32(ViewWidth(st, st.Views[viewIndex(st, from)]))})
	}
	def.Inputs[at].View, def.Inputs[at].CreatedTick = to.Id, to.CreatedTick
	depgraph.Redirect(def, from, to.Id)
	for _, r := range def.CheckedReads {
		if r.Object == from {
			r.Object = to.Id
		}
	}
}

// swapWidened gives the wider copy of a view its name and its readers. The two were equal at a tick, so that is the copy's first.
func swapWidened(w *workingState, cmd header, pending *internalv1.ViewDef, equal uint64) error {
	old := w.st.Views[viewIndex(w.st, pending.Replaces)]
	switch {
	case equal < pending.CreatedTick: // the copy has restarted since the comparison
		return nil
	case changelogIndex(w.st, old.Id) >= 0:
		return errHasTopic(old.Name)
	}
	redirectReaders(w, old, pending)
	for _, n := range depgraph.Of(w.st).Readers(old.Id) {
		if n.IsMaterialized() && n.ReplacedBy == 0 {
			redirectInput(w.st, w.editView(viewIndex(w.st, n.ID)), old.Id, pending)
		}
	}
	swapNames(w, cmd, pending)
	def, old := w.editView(viewIndex(w.st, pending.Id)), w.st.Views[viewIndex(w.st, old.Id)]
	def.FirstTick, def.Comments, def.Reads = equal, old.Comments, old.Reads
	return nil
}

func cancelWidening(w *workingState, c *internalv1.CancelWidening) error {
	if at := viewIndex(w.st, c.Id); at >= 0 && IsWiderCopy(w.st.Views[at]) {
		old := w.st.Views[at].Replaces
		dropPending(w, old)
		w.editView(viewIndex(w.st, old)).NotWidened = strings.ToValidUTF8(c.Reason[:min(len(c.Reason), maxCancelReason)], "")
	}
	return nil
}
