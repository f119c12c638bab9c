package alerts

import (
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/service/notify"
)

// checkInput reports whether the alert's input has just become incomplete. It is called before the rows of a tick are published.
func (f *alertFollower) checkInput(tick ids.Tick) (changed bool, err error) {
	warning := f.rows.svc.Applied.Snapshot().IncompleteWarning(f.def.view.Id)
	if (warning != "") == (f.incomplete != nil) {
		return false, nil
	}
	if warning == "" { // the rows at hand may be from before the rebuild, and must not resolve anything
		return false, errReadAgain
	}
	labels := []notify.Field{{Name: notify.IncompleteLabel, Value: "true"}}
	f.incomplete = &notify.Instance{
		Key: notify.MakeKey(labels), Labels: labels, State: notify.Firing, Fired: time.UnixMicro(int64(tick)), Summary: notify.IncompleteSummary(warning),
	}
	for _, s := range f.silences {
		if s.holds == nil && s.until.After(f.incomplete.Silenced) {
			f.incomplete.Silenced = s.until
		}
	}
	return true, nil
}
