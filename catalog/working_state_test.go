package catalog

import (
	"strings"
	"testing"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// The published list has spare capacity, which an append or an insertion in place would overwrite.
func TestListCopiesOnWrite(t *testing.T) {
	t.Parallel()
	type secrets = list[*internalv1.SecretDef]
	for want, change := range map[string]func(secrets){
		"x b":   func(l secrets) { l.put(0, &internalv1.SecretDef{Name: "x"}) },
		"a b x": func(l secrets) { l.put(-1, &internalv1.SecretDef{Name: "x"}) },
		"a x b": func(l secrets) { l.insert(1, &internalv1.SecretDef{Name: "x"}) },
		"b":     func(l secrets) { l.remove(0) },
		"a x":   func(l secrets) { l.edit(1).Name = "x" },
	} {
		names := func(defs []*internalv1.SecretDef) string {
			var out []string
			for _, def := range defs {
				out = append(out, def.GetName())
			}
			return strings.Join(out, " ")
		}
		array := []*internalv1.SecretDef{{Name: "a"}, {Name: "b"}, {Name: "spare"}}
		w := newWorkingState(&internalv1.ClusterState{Secrets: array[:2]})
		change(listOf(w, &w.st.Secrets))
		if got := names(w.st.Secrets); got != want || !w.changed || names(array) != "a b spare" {
			t.Errorf("got %q, want %q; changed: %v; the published array has %q", got, want, w.changed, names(array))
		}
	}
}
