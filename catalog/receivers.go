package catalog

import (
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// receiverIndex returns the index of the named receiver, or -1.
func receiverIndex(defs []*internalv1.ReceiverDef, name string) int {
	return slices.IndexFunc(defs, func(r *internalv1.ReceiverDef) bool { return r.Name == name })
}

func createReceiver(receivers list[*internalv1.ReceiverDef], ids objectIDs, res *internalv1.CommandResult, c *internalv1.CreateReceiver) error {
	name := c.Def.GetName()
	if name == "" || len(name) > MaxName || !utf8.ValidString(name) {
		return fault.SQL(fault.Invalid, sqlInvalidName, "invalid name %q: use 1 to %d bytes of UTF-8", OneLine(name), MaxName)
	}
	at := receiverIndex(receivers.all(), name)
	switch {
	case at >= 0 && c.IfNotExists:
		res.ObjectId, res.Notice = receivers.all()[at].Id, "receiver "+quote(name)+" already exists, skipping"
		return nil
	case at >= 0 && !c.Replace:
		return fault.SQL(fault.Exists, "42710", "receiver %q already exists", name)
	case at < 0 && len(receivers.all()) >= maxReceivers:
		return fault.New(fault.Exhausted, "the limit of %d receivers has been reached; drop some first", maxReceivers)
	case proto.Size(c.Def) > maxAlertText:
		return fault.New(fault.TooLarge, "the definition of receiver %q has %d bytes, but the limit is %d", name, proto.Size(c.Def), maxAlertText)
	}
	def := proto.CloneOf(c.Def)
	if at >= 0 {
		def.Id = receivers.all()[at].Id
	} else {
		def.Id = ids.take()
	}
	receivers.put(at, def)
	res.ObjectId = def.Id
	return nil
}

// dropReceiver requires CASCADE for a receiver that alerts name, because those alerts might then notify nobody.
func dropReceiver(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.DropReceiver) error {
	at := receiverIndex(w.st.Receivers, c.Name)
	switch {
	case at < 0 && c.IfExists:
		res.Notice = "receiver " + quote(OneLine(c.Name)) + " does not exist, skipping"
		return nil
	case at < 0:
		return fault.SQL(fault.NotFound, sqlNoObject, "receiver %q does not exist", OneLine(c.Name))
	}
	var users []string
	for _, n := range depgraph.Of(w.st).Dependents(depgraph.Option, w.st.Receivers[at].Id) {
		if n.ReplacedBy == 0 && !slices.Contains(users, quote(n.Name)) {
			users = append(users, quote(n.Name))
		}
		if c.Cascade || n.ReplacedBy != 0 && cmd.has(replacedAlertsReleaseReceivers) { // a replaced alert is invisible, so it must not block the DROP
			def := w.editView(viewIndex(w.st, n.ID)).Alert
			def.Notify = without(def.Notify, c.Name)
		}
	}
	if len(users) > 0 && !c.Cascade {
		return fault.SQL(fault.Conflict, sqlDependents, "cannot drop receiver %q because alerts notify it: %s; run ALTER ALERT ... SET (notify = '...') first, or use CASCADE",
			c.Name, strings.Join(users, ", ")).WithReason(ReasonDependents)
	}
	if len(users) > 0 {
		res.Notice = "the receiver is no longer notified by alert " + strings.Join(users, ", ")
	}
	listOf(w, &w.st.Receivers).remove(at)
	return nil
}
