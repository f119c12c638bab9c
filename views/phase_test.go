package views

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/fault"
)

func TestPhases(t *testing.T) {
	for _, c := range []struct {
		name                         string
		inherits, backfills, patches bool
		want                         []phase
	}{
		{"stored state", false, false, false, []phase{phaseLive}},
		{"a new view", false, true, false, []phase{phaseBackfilling, phaseLive}},
		{"a replacement", true, true, false, []phase{phaseInheriting, phaseBackfilling, phaseLive}},
		{"stored state from before a patch", false, false, true, []phase{phaseBeforePatch, phaseLive}},
		{"lost state of a patched view", false, true, true, []phase{phaseBackfilling, phaseBeforePatch, phaseLive}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var tg target
			tg.phase.start(c.inherits, c.backfills, c.patches)
			for i, want := range c.want {
				// Only the current phase can end, and a refused transition changes nothing.
				for other := range phaseLive + 1 {
					if other == want && want != phaseLive {
						continue
					}
					if err := tg.phase.finish(other); fault.KindOf(err) != fault.Internal || err == nil {
						t.Fatalf("finishing %q in %q: error %v", other, want, err)
					}
				}
				if got := tg.phase.get(); got != want {
					t.Fatalf("the phase is %q, want %q", got, want)
				}
				remaining := c.want[i:]
				if tg.backfilling() != slices.Contains(remaining, phaseBackfilling) || tg.needsPatch() != slices.Contains(remaining, phaseBeforePatch) {
					t.Errorf("in %q: backfilling is %v, and needsPatch is %v", want, tg.backfilling(), tg.needsPatch())
				}
				if want != phaseLive {
					if err := tg.phase.finish(want); err != nil {
						t.Fatal(err)
					}
				}
			}
		})
	}
}
