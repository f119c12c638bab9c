package catalog

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// An alert is a view; see ViewDef.alert. Receivers and silences are not relations, and have their own namespaces.

// Limits on alerts, receivers and silences.
const (
	maxReceivers = 100
	maxSilences  = 1000     // active ones
	maxAlertText = 64 << 10 // bytes of a receiver, a silence or an alert's options
)

const sqlNoObject = "42704"

// checkAlert validates the alert options of a view. done means that the command would recreate the built-in alert, and is skipped.
func checkAlert(st *internalv1.ClusterState, res *internalv1.CommandResult, v *internalv1.ViewDef) (done bool, err error) {
	switch {
	case v.Alert == nil:
		return false, nil
	case v.Alert.BuiltIn && st.HadBuiltIn:
		res.Notice = "the built-in alert already exists"
		return true, nil
	}
	return false, checkNotify(st, v.Name, v.Alert)
}

// displaceBuiltInAlert drops the built-in alert if a user wants its name, because users did not choose that name. The alert is not recreated.
func displaceBuiltInAlert(w *workingState, cmd header, res *internalv1.CommandResult, name string) {
	if !slices.ContainsFunc(w.st.Views, func(v *internalv1.ViewDef) bool { return v.Alert != nil && v.Name == name }) { // cheaper than findObject
		return
	}
	o, ok, _ := findObject(w.st, name)
	if !ok || o.kind != kindAlert || !w.st.Views[viewIndex(w.st, o.id)].Alert.BuiltIn || len(depgraph.Of(w.st).Readers(o.id)) > 0 {
		return
	}
	g, drop := depgraph.Of(w.st), dropSet{o.id: true}
	if cmd.has(displacedAlertsDropHiddenViews) {
		addHiddenViews(w.st, cmd, g, drop)
	} else { // its topic and the versions that it has replaced remain
		drop.add(slices.DeleteFunc(g.Dependents(depgraph.Owns, o.id), func(n depgraph.Node) bool { return n.Class == depgraph.Lane || n.ReplacedBy != 0 }))
	}
	changed := w.changed
	_ = removeObjects(w, cmd, res, g, drop, false) // it fails only for tables, sequences, types and functions
	w.changed = changed                            // the alert stays if the rest of the command changes nothing
}

// checkNotify validates an alert's options, and rejects receivers that do not exist.
func checkNotify(st *internalv1.ClusterState, alert string, def *internalv1.AlertDef) error {
	if proto.Size(def) > maxAlertText {
		return fault.New(fault.TooLarge, "the options of alert %q have %d bytes, but the limit is %d", alert, proto.Size(def), maxAlertText)
	}
	if def.Prometheus && def.Records > 0 {
		return fault.SQL(fault.Unsupported, "0A000", "alert %q comes from Prometheus rules, whose instances cannot be traced; omit the option records", alert)
	}
	for _, name := range def.Notify {
		if receiverIndex(st.Receivers, name) < 0 {
			return fault.SQL(fault.NotFound, sqlNoObject, "receiver %q does not exist; create it with CREATE RECEIVER, or list the receivers with SHOW RECEIVERS", OneLine(name))
		}
	}
	return nil
}

// UpdatesAlertInPlace reports whether a new definition of an alert changes only its settings, so that the alert keeps running.
func UpdatesAlertInPlace(was, def *internalv1.ViewDef) bool {
	return was.Alert != nil && bytes.Equal(was.Plan, def.Plan) && slices.Equal(depgraph.InputsOf(was), depgraph.InputsOf(def)) &&
		was.StartNow == def.StartNow && was.HistoryUs == def.HistoryUs
}

// updateAlertInPlace replaces only the settings of an alert whose query is unchanged, and reports whether it did. Firing instances are then not notified
// again.
func updateAlertInPlace(w *workingState, res *internalv1.CommandResult, old object, def *internalv1.ViewDef) bool {
	at := viewIndex(w.st, old.id)
	if !UpdatesAlertInPlace(w.st.Views[at], def) {
		return false
	}
	v := w.editView(at)
	v.Sql, v.Alert, v.Reads = def.Sql, proto.CloneOf(def.Alert), nil
	// As with any replacement, a pending one is canceled.
	dropPending(w, old.id)
	res.ObjectId = old.id
	return true
}

func alterAlert(w *workingState, res *internalv1.CommandResult, c *internalv1.AlterAlert) error {
	o, err := objectToAlter(w.st, res, c.Name, kindAlert, c.IfExists)
	if err != nil || o.id == 0 {
		return err
	}
	def := proto.CloneOf(w.st.Views[viewIndex(w.st, o.id)].Alert)
	if c.SetNotify {
		def.Notify, def.NotifyAll = slices.Clone(c.Notify), c.NotifyAll
	}
	if c.Severity != nil {
		def.Severity = *c.Severity
	}
	if c.Summary != nil {
		def.Summary = *c.Summary
	}
	if c.Records != nil {
		def.Records = *c.Records
	}
	if err := checkNotify(w.st, c.Name, def); err != nil {
		return err
	}
	w.editView(viewIndex(w.st, o.id)).Alert = def
	res.ObjectId = o.id
	return nil
}
