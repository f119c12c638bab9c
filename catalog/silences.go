package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// activeSilences returns the silences that have not expired. Expired ones stay in the state until the next change, so readers must check the time.
func activeSilences(defs []*internalv1.SilenceDef, nowUs uint64) []*internalv1.SilenceDef {
	return slices.DeleteFunc(slices.Clone(defs), func(s *internalv1.SilenceDef) bool { return s.UntilUs <= int64(nowUs) })
}

func createSilence(st *internalv1.ClusterState, silences list[*internalv1.SilenceDef], ids objectIDs, cmd header, res *internalv1.CommandResult, c *internalv1.CreateSilence) error {
	o, ok := objectNamed(objects(st), c.Def.GetAlert())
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
	active := activeSilences(silences.all(), cmd.TimeUs)
	if len(active) >= maxSilences {
		return fault.New(fault.Exhausted, "the limit of %d silences has been reached; drop some first", maxSilences)
	}
	def := proto.CloneOf(c.Def)
	def.Id, def.FromUs, def.UntilUs = ids.take(), int64(cmd.TimeUs), int64(cmd.TimeUs)+c.ForUs
	silences.replaceAll(append(active, def))
	res.ObjectId = def.Id
	return nil
}

func dropSilence(silences list[*internalv1.SilenceDef], cmd header, c *internalv1.DropSilence) error {
	active := activeSilences(silences.all(), cmd.TimeUs)
	at := slices.IndexFunc(active, func(s *internalv1.SilenceDef) bool { return s.Id == c.Id })
	switch {
	case at < 0 && c.IfExists:
		return nil
	case at < 0:
		return fault.SQL(fault.NotFound, sqlNoObject, "silence %d does not exist or has expired; SHOW SILENCES lists the active silences", c.Id)
	}
	silences.replaceAll(slices.Delete(active, at, at+1))
	return nil
}

// renameSilences updates the silences of a renamed alert.
func renameSilences(w *workingState, alert, to string) {
	w.st.Silences = slices.Clone(w.st.Silences)
	for i, s := range w.st.Silences {
		if s.Alert == alert {
			def := proto.CloneOf(s)
			def.Alert = to
			w.st.Silences[i] = def
		}
	}
}
