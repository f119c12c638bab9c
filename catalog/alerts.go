package catalog

import (
	"bytes"
	"slices"
	"strings"
	"unicode/utf8"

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
func (a *application) checkAlert(v *internalv1.ViewDef) (done bool, err error) {
	switch {
	case v.Alert == nil:
		return false, nil
	case v.Alert.BuiltIn && a.st.HadBuiltIn:
		a.res.Notice = "the built-in alert already exists"
		return true, nil
	}
	return false, a.checkNotify(v.Name, v.Alert)
}

// displaceBuiltInAlert drops the built-in alert if a user wants its name, because users did not choose that name. The alert is not recreated.
func (a *application) displaceBuiltInAlert(name string) {
	if !slices.ContainsFunc(a.st.Views, func(v *internalv1.ViewDef) bool { return v.Alert != nil && v.Name == name }) { // cheaper than findObject
		return
	}
	o, ok, _ := findObject(a.st, name)
	if !ok || o.kind != kindAlert || !a.st.Views[a.view(o.id)].Alert.BuiltIn || len(a.graph().Readers(o.id)) > 0 {
		return
	}
	g, drop := a.graph(), dropSet{o.id: true}
	if a.cmd.Version > release03 {
		a.addHidden(g, drop)
	} else { // earlier releases left its topic and the versions that it had replaced
		drop.add(slices.DeleteFunc(g.Dependents(depgraph.Owns, o.id), func(n depgraph.Node) bool { return n.Class == depgraph.Lane || n.ReplacedBy != 0 }))
	}
	changed := a.changed
	_ = a.remove(g, drop, false) // it fails only for tables, sequences, types and functions
	a.changed = changed          // the alert stays if the rest of the command changes nothing
}

// checkNotify validates an alert's options, and rejects receivers that do not exist.
func (a *application) checkNotify(alert string, def *internalv1.AlertDef) error {
	if proto.Size(def) > maxAlertText {
		return fault.New(fault.TooLarge, "the options of alert %q have %d bytes, but the limit is %d", alert, proto.Size(def), maxAlertText)
	}
	for _, name := range def.Notify {
		if a.receiver(name) < 0 {
			return fault.SQL(fault.NotFound, sqlNoObject, "receiver %q does not exist; create it with CREATE RECEIVER, or list the receivers with SHOW RECEIVERS", OneLine(name))
		}
	}
	return nil
}

// updateAlertInPlace replaces only the settings of an alert whose query is unchanged, and reports whether it did. Firing instances are then not notified
// again.
func (a *application) updateAlertInPlace(old object, def *internalv1.ViewDef) bool {
	at := a.view(old.id)
	was := a.st.Views[at]
	if !bytes.Equal(was.Plan, def.Plan) || !slices.Equal(depgraph.InputsOf(was), depgraph.InputsOf(def)) || was.StartNow != def.StartNow || was.HistoryUs != def.HistoryUs {
		return false
	}
	v := a.editView(at)
	v.Sql, v.Alert, v.Reads = def.Sql, proto.CloneOf(def.Alert), nil
	// As with any replacement, a pending one is canceled.
	a.dropPending(old.id)
	a.res.ObjectId = old.id
	return true
}

func (a *application) alterAlert(c *internalv1.AlterAlert) error {
	o, err := a.toAlter(c.Name, kindAlert, c.IfExists)
	if err != nil || o.id == 0 {
		return err
	}
	def := proto.CloneOf(a.st.Views[a.view(o.id)].Alert)
	if c.SetNotify {
		def.Notify, def.NotifyAll = slices.Clone(c.Notify), c.NotifyAll
	}
	if c.Severity != nil {
		def.Severity = *c.Severity
	}
	if c.Summary != nil {
		def.Summary = *c.Summary
	}
	if err := a.checkNotify(c.Name, def); err != nil {
		return err
	}
	a.editView(a.view(o.id)).Alert = def
	a.res.ObjectId = o.id
	return nil
}

// receiver returns the index of the named receiver, or -1.
func (a *application) receiver(name string) int {
	return slices.IndexFunc(a.st.Receivers, func(r *internalv1.ReceiverDef) bool { return r.Name == name })
}

func (a *application) createReceiver(c *internalv1.CreateReceiver) error {
	name := c.Def.GetName()
	if name == "" || len(name) > MaxName || !utf8.ValidString(name) {
		return fault.SQL(fault.Invalid, sqlInvalidName, "invalid name %q: use 1 to %d bytes of UTF-8", OneLine(name), MaxName)
	}
	at := a.receiver(name)
	switch {
	case at >= 0 && c.IfNotExists:
		a.res.ObjectId, a.res.Notice = a.st.Receivers[at].Id, "receiver "+quote(name)+" already exists, skipping"
		return nil
	case at >= 0 && !c.Replace:
		return fault.SQL(fault.Exists, "42710", "receiver %q already exists", name)
	case at < 0 && len(a.st.Receivers) >= maxReceivers:
		return fault.New(fault.Exhausted, "the limit of %d receivers has been reached; drop some first", maxReceivers)
	case proto.Size(c.Def) > maxAlertText:
		return fault.New(fault.TooLarge, "the definition of receiver %q has %d bytes, but the limit is %d", name, proto.Size(c.Def), maxAlertText)
	}
	def := proto.CloneOf(c.Def)
	a.st.Receivers = slices.Clone(a.st.Receivers)
	if at >= 0 {
		def.Id = a.st.Receivers[at].Id
		a.st.Receivers[at] = def
	} else {
		def.Id = a.st.NextObjectId
		a.st.NextObjectId++
		a.st.Receivers = append(a.st.Receivers, def)
	}
	a.res.ObjectId, a.changed = def.Id, true
	return nil
}

// dropReceiver requires CASCADE for a receiver that alerts name, because those alerts might then notify nobody.
func (a *application) dropReceiver(c *internalv1.DropReceiver) error {
	at := a.receiver(c.Name)
	switch {
	case at < 0 && c.IfExists:
		a.res.Notice = "receiver " + quote(OneLine(c.Name)) + " does not exist, skipping"
		return nil
	case at < 0:
		return fault.SQL(fault.NotFound, sqlNoObject, "receiver %q does not exist", OneLine(c.Name))
	}
	var users []string
	for _, n := range a.graph().Dependents(depgraph.Option, a.st.Receivers[at].Id) {
		if n.ReplacedBy == 0 && !slices.Contains(users, quote(n.Name)) {
			users = append(users, quote(n.Name))
		}
		if c.Cascade || n.ReplacedBy != 0 && a.cmd.Version >= release04 { // a replaced alert is invisible, so it must not block the DROP
			def := a.editView(a.view(n.ID)).Alert
			def.Notify = without(def.Notify, c.Name)
		}
	}
	if len(users) > 0 && !c.Cascade {
		return fault.SQL(fault.Conflict, sqlDependents, "cannot drop receiver %q because alerts notify it: %s; run ALTER ALERT ... SET (notify = '...') first, or use CASCADE",
			c.Name, strings.Join(users, ", ")).WithReason(ReasonDependents)
	}
	if len(users) > 0 {
		a.res.Notice = "the receiver is no longer notified by alert " + strings.Join(users, ", ")
	}
	a.st.Receivers = slices.Delete(slices.Clone(a.st.Receivers), at, at+1)
	a.changed = true
	return nil
}

// activeSilences returns the silences that have not expired. Expired ones stay in the state until the next change, so readers must check the time.
func (a *application) activeSilences() []*internalv1.SilenceDef {
	return slices.DeleteFunc(slices.Clone(a.st.Silences), func(s *internalv1.SilenceDef) bool { return s.UntilUs <= int64(a.cmd.TimeUs) })
}

func (a *application) createSilence(c *internalv1.CreateSilence) error {
	o, ok := objectNamed(objects(a.st), c.Def.GetAlert())
	switch {
	case c.Def == nil || c.ForUs <= 0:
		return fault.New(fault.Invalid, "a silence requires an alert and an end time")
	case !ok:
		return fault.SQL(fault.NotFound, sqlUndefined, "alert %q does not exist", OneLine(c.Def.Alert))
	case o.kind != kindAlert:
		return fault.SQL(fault.Invalid, sqlWrongObjectType, "%q is %s, not an alert", o.name, aKind(o.kind))
	case proto.Size(c.Def) > maxAlertText:
		return fault.New(fault.TooLarge, "the silence has %d bytes, but the limit is %d", proto.Size(c.Def), maxAlertText)
	}
	silences := a.activeSilences()
	if len(silences) >= maxSilences {
		return fault.New(fault.Exhausted, "the limit of %d silences has been reached; drop some first", maxSilences)
	}
	def := proto.CloneOf(c.Def)
	def.Id, def.FromUs, def.UntilUs = a.st.NextObjectId, int64(a.cmd.TimeUs), int64(a.cmd.TimeUs)+c.ForUs
	a.st.NextObjectId++
	a.st.Silences = append(silences, def)
	a.res.ObjectId, a.changed = def.Id, true
	return nil
}

func (a *application) dropSilence(c *internalv1.DropSilence) error {
	silences := a.activeSilences()
	at := slices.IndexFunc(silences, func(s *internalv1.SilenceDef) bool { return s.Id == c.Id })
	switch {
	case at < 0 && c.IfExists:
		return nil
	case at < 0:
		return fault.SQL(fault.NotFound, sqlNoObject, "silence %d does not exist or has expired; SHOW SILENCES lists the active silences", c.Id)
	}
	a.st.Silences = slices.Delete(silences, at, at+1)
	a.changed = true
	return nil
}

// renameSilences updates the silences of a renamed alert.
func (a *application) renameSilences(alert, to string) {
	a.st.Silences = slices.Clone(a.st.Silences)
	for i, s := range a.st.Silences {
		if s.Alert == alert {
			def := proto.CloneOf(s)
			def.Alert = to
			a.st.Silences[i] = def
		}
	}
}
