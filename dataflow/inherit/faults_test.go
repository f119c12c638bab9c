package inherit_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/mistakes"
)

// planted returns a mistake that a check of TestRandomChanges must catch. In to, MISTAKE is true in the process that has it.
func planted(name, file, from, to string) mistakes.Mistake {
	to = strings.ReplaceAll(to, "MISTAKE", fmt.Sprintf("mistake(%q)", name))
	return mistakes.Mistake{Name: name, Edits: mistakes.In(file, from, to), Caught: []string{"rows", "same-rows"}}
}

var deliberateFaults = []mistakes.Mistake{
	planted("a filter is not part of a description", "describe.go",
		"case plan.OpFilter:", "case plan.OpFilter:\nif MISTAKE {\nbreak\n}"),
	planted("an outer join is described like an inner one", "describe.go",
		"digest(j.Kind, j.NullsEqual,", "digest(map[bool]any{false: j.Kind}[MISTAKE], j.NullsEqual,"),
	planted("a new aggregate is not backfilled", "compare.go",
		"needsInput = n.old == nil || n.fill != nil", "needsInput = n.old == nil || n.fill != nil && !MISTAKE"),
	planted("a kept grouping does not emit its groups", "result.go",
		"Replay: c.needed[n] && feed == nil,", "Replay: c.needed[n] && feed == nil && !MISTAKE,"),
	planted("a loss is not reported", "result.go",
		"if c.Incomplete(object) &&", "if c.Incomplete(object) && !MISTAKE &&"),
	planted("other rows are reported as the same", "result.go",
		"&& last.rows.id() == c.was.rows.id()", "&& (last.rows.id() == c.was.rows.id() || MISTAKE)"),
	planted("groups that a new condition excludes are copied", "convert.go",
		"if k.Groups != nil && err == nil {", "if k.Groups != nil && err == nil && !MISTAKE {"),
	planted("held rows are not copied", "convert.go",
		"if len(c.times) == 0 {", "if len(c.times) == 0 || MISTAKE {"),
	planted("a longer top-N is restored from a shorter one", "stored.go",
		"top.Limit <= before.Limit", "(top.Limit <= before.Limit || MISTAKE)"),
	planted("late feeds are sent in both phases", "transfer.go",
		"feed.Late == late {", "feed.Late == late || feed.Late && MISTAKE {"),
	planted("a wider copy leaves all keys in their partitions", "widen.go",
		"if len(share.Hashed) == 0 {", "if len(share.Hashed) == 0 || MISTAKE {"),
	planted("a recomputation copies the selected keys too", "copy_keys.go",
		"case wanted, e.Content", "case wanted || MISTAKE, e.Content"),
}

func TestMistakesMatchTheCode(t *testing.T) { mistakes.Verify(t, deliberateFaults) }

// TestDeliberateFaults runs TestRandomChanges with each mistake.
func TestDeliberateFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("rebuilds the package; run make faults")
	}
	bin, check := mistakes.Build(t, "inherit", deliberateFaults), regexp.MustCompile(`: \[([a-z-]+)\] `)
	for _, f := range deliberateFaults {
		t.Run(f.Name, func(t *testing.T) {
			caughtBy, out := mistakes.Run(t, bin, f.Name, func(out []byte) string {
				if m := check.FindSubmatch(out); m != nil {
					return string(m[1])
				}
				return ""
			}, "-test.run=^TestRandomChanges$")
			f.Judge(t, caughtBy, out)
		})
	}
}
