package catalog

import (
	"cmp"
	"regexp"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// maxUsedNames bounds ClusterState.UsedNames. The name that has been unchanged for the longest time is forgotten.
const maxUsedNames = 2048

// LastTickOfOtherMeaning returns the last tick at which a name belonged to another relation, or to another definition of a plain view, or 0.
func LastTickOfOtherMeaning(st *internalv1.ClusterState, name string) ids.Tick {
	return ids.Tick(usedName(st, name).GetTick())
}

func usedName(st *internalv1.ClusterState, name string) *internalv1.UsedName {
	if at := slices.IndexFunc(st.UsedNames, func(u *internalv1.UsedName) bool { return u.Name == name }); at >= 0 {
		return st.UsedNames[at]
	}
	return nil
}

// releaseName records that an object loses its name, if clients can subscribe to it.
func releaseName(w *workingState, o object) {
	if !o.hidden() && slices.Contains([]internalv1.ObjectKind{kindStream, kindTable, kindView, kindAlert, kindPlainView}, o.kind) {
		setUsedName(w, o.name, cmp.Or(o.log, o.id), usedName(w.st, o.name).GetTick())
	}
}

// claimName records that an object gets a name, if another one has had it.
func claimName(w *workingState, cmd header, name string, holder uint64) {
	if u := usedName(w.st, name); u != nil && u.Holder != holder {
		setUsedName(w, name, holder, cmd.Tick)
	}
}

func setUsedName(w *workingState, name string, holder, tick uint64) {
	if !stateHas(w.st, usedNamesAreRecorded) {
		return
	}
	kept := slices.DeleteFunc(slices.Clone(w.st.UsedNames), func(u *internalv1.UsedName) bool { return u.Name == name })
	w.st.UsedNames = append(kept[max(0, len(kept)-maxUsedNames+1):], &internalv1.UsedName{Name: name, Holder: holder, Tick: tick})
}

var createKeywords = regexp.MustCompile(`(?i)^\s*create\s+(or\s+replace\s+)?`)

// afterKeywords returns a definition without CREATE OR REPLACE.
func afterKeywords(definition string) string { return createKeywords.ReplaceAllString(definition, "") }
