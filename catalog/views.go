package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

const sqlInUse = "55006"

// ReasonBeingReplaced means that a view cannot be used because it is being replaced, or has just been replaced.
const ReasonBeingReplaced = "BEING_REPLACED"

// viewIndex returns the index of the view with an ID, or -1.
func viewIndex(st *internalv1.ClusterState, id uint64) int {
	return indexByID(st.Views, id, (*internalv1.ViewDef).GetId)
}

// viewObject returns the view, alert or table with an ID, which must exist.
func viewObject(st *internalv1.ClusterState, id uint64) object {
	return objectOf(st.Views[viewIndex(st, id)])
}

// viewText returns the statement of a materialized or plain view, or "" for any other object.
func viewText(st *internalv1.ClusterState, id uint64) string {
	if at := viewIndex(st, id); at >= 0 {
		return st.Views[at].Sql
	}
	if at := plainViewIndex(st, id); at >= 0 {
		return st.PlainViews[at].Sql
	}
	return ""
}

// viewColumns returns the columns of a materialized or plain view, or nil for another object.
func viewColumns(st *internalv1.ClusterState, id uint64) []*millracev1.Column {
	if at := viewIndex(st, id); at >= 0 {
		return st.Views[at].Columns
	}
	if at := plainViewIndex(st, id); at >= 0 {
		return st.PlainViews[at].Columns
	}
	return nil
}

func createView(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.CreateView) error {
	if c.Def == nil {
		return fault.New(fault.Invalid, "the view has no definition")
	}
	if err := CheckWidth(w.st, c.Def.Name, int(c.Def.Partitions)); err != nil {
		return err
	}
	if done, err := checkAlert(w.st, res, c.Def); done || err != nil {
		return err
	}
	if c.Def.Alert == nil {
		displaceBuiltInAlert(w, cmd, res, c.Def.Name)
	}
	if c.Replace {
		if done, err := replaceView(w, cmd, res, c); done {
			return err
		}
	}
	id, done, err := newObject(w, cmd, res, kindView, c.Def.Name, proto.Size(c.Def), c.IfNotExists)
	if done {
		return err
	}
	if c.Def.Alert.GetBuiltIn() {
		withoutDefaults(w, cmd, c.Def.Name)
	}
	withholdDefaults(w.st, w.privileges, cmd, c.Def.Name, depgraph.InputsOf(c.Def)...)
	if err := checkReads(w.st, viewKind(c.Def), c.Def.Name, nil, depgraph.InputsOf(c.Def)); err != nil {
		return err
	}
	def := proto.CloneOf(c.Def)
	def.Id, def.CreatedTick, def.Slots = id, cmd.Tick, placeView(w.st, cmd, def)
	if cmd.has(keylessPartitionByID) {
		def.KeylessPartition = uint32(id % uint64(ViewWidth(w.st, def)))
	}
	w.st.Views = append(slices.Clip(w.st.Views), def)
	w.st.HadBuiltIn = w.st.HadBuiltIn || def.Alert.GetBuiltIn()
	return nil
}

// restartView makes a view start again from its inputs, unless it has restarted since the proposer looked.
func restartView(w *workingState, cmd header, c *internalv1.RestartView) error {
	at := slices.IndexFunc(w.st.Views, func(v *internalv1.ViewDef) bool { return v.Id == c.Id })
	if at < 0 || w.st.Views[at].CreatedTick != c.CreatedTick || cmd.Tick <= c.CreatedTick {
		return nil
	}
	if was := w.st.Views[at]; was.Replaces == 0 && (c.IfPending || was.Inheritance.GetIrreproducible() || IsPatch(was)) { // it would lose its state
		return nil
	}
	if err := checkRowsComputable(w.st, cmd, w.st.Views[at].Table); err != nil {
		return err
	}
	def := proto.CloneOf(w.st.Views[at])
	def.CreatedTick, def.Incomplete, def.AsideKeys = cmd.Tick, "", nil
	w.st.Views = slices.Clone(w.st.Views)
	w.st.Views[at] = def
	w.changed = true
	restartWithGroup(w, def)
	return nil
}

// ViewByID returns the definition of a materialized view, or of a table's rows, or nil.
func ViewByID(st *internalv1.ClusterState, id uint64) *internalv1.ViewDef {
	if at := viewIndex(st, id); at >= 0 {
		return st.Views[at]
	}
	return nil
}
