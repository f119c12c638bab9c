package progress

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/millrace/millrace/internal/mistakes"
)

// deliberateFaults are mistakes put into the code on purpose, to see that a check of the simulation finds each.
var deliberateFaults = []mistakes.Mistake{
	{Name: "a tick done before all sources have it", Edits: mistakes.In(
		"frontier.go", "for i := range f.Sources {", `for i := range f.Sources {
		if i > 0 && mistake("a tick done before all sources have it") {
			least = max(least, f.Sources[i].Complete())
			continue
		}`,
	), Caught: []string{"whole", "done"}},
	{Name: "a closed tick counted though its rows are under way", Edits: mistakes.In(
		"frontier.go", "s.received >= s.lastData &&", `(s.received >= s.lastData || mistake("a closed tick counted though its rows are under way")) &&`,
	), Caught: []string{"whole", "done"}},
	{Name: "a tick taken again after a crash", Edits: mistakes.In(
		"group.go", "t == nil || st.Tick <= t.Done {", `t == nil || st.Tick <= t.Done && !mistake("a tick taken again after a crash") {`,
	), Caught: []string{"twice"}},
	{Name: "a piece of the history taken again", Edits: mistakes.In(
		"group.go", "st.Tick <= g.shape.Created && !g.shape.Derived &&",
		`st.Tick <= g.shape.Created && !mistake("a piece of the history taken again") && !g.shape.Derived &&`,
	), Caught: []string{"twice"}},
	{Name: "positions of rows that still wait", Edits: mistakes.In(
		"target.go", "g.stopped || len(t.queue) > 0 && t.queue[0].Tick <= g.shape.Created",
		`g.stopped || len(t.queue) > 0 && t.queue[0].Tick <= g.shape.Created && !mistake("positions of rows that still wait")`,
	), Caught: []string{"levels", "twice", "whole"}},
	{Name: "positions stored ahead of their tick", Edits: mistakes.In(
		"group.go", "in.pending[n].tick <= tick {", `(in.pending[n].tick <= tick || mistake("positions stored ahead of their tick")) {`,
	), Caught: []string{"marks", "whole"}},
	{Name: "an output taken up in the middle of a tick", Edits: mistakes.In(
		"group.go", "g.broken || g.sources[source].part", `g.broken || g.sources[source].part && !mistake("an output taken up in the middle of a tick")`,
	), Caught: []string{"twice", "whole"}},
	{Name: "nothing pushed early", Edits: mistakes.In(
		"target.go", "g.queued <= g.window/4 {", `g.queued <= g.window/4 || mistake("nothing pushed early") {`,
	), Caught: []string{"stalled"}},
	{Name: "credit kept for what is done", Edits: mistakes.In(
		"group.go", "if bytes == 0 {", `if bytes == 0 || mistake("credit kept for what is done") {`,
	), Caught: []string{"credit", "stalled"}},
	{Name: "credit given back for an older feed", Edits: mistakes.In(
		"group.go", "if p.feed == in.feed {", `if p.feed == in.feed || mistake("credit given back for an older feed") {`,
	), Caught: []string{"credit"}},
	{Name: "idleness judged after the tick's records", Edits: mistakes.In(
		"group.go", "g.events.Step(next-1, g.steps)", `g.steps
		if !mistake("idleness judged after the tick's records") {
			g.steps = g.events.Step(next-1, g.steps)
		}`,
	), Caught: []string{"marks"}},
	{Name: "a temporal join's left side first", Edits: mistakes.In(
		"target.go", "if !g.levels {", `if !g.levels || mistake("a temporal join's left side first") {`,
	), Caught: []string{"levels"}},
	{Name: "what came during the work forgotten", Edits: mistakes.In(
		"target.go", "&& !g.stopped && g.ready(t)", `&& !g.stopped && g.ready(t) && !mistake("what came during the work forgotten")`,
	), Caught: []string{"stalled"}},
	{Name: "nobody woken for the next level", Seed: 8490, Edits: mistakes.In(
		"group.go", "if complete == g.complete {", `if complete == g.complete || mistake("nobody woken for the next level") {`,
	), Caught: []string{"stalled"}},
	{Name: "done, though rows wait", Edits: mistakes.In(
		"target.go", "t.Done < g.shape.Created || g.ready(t) {", `t.Done < g.shape.Created || g.ready(t) && !mistake("done, though rows wait") {`,
	), Caught: []string{"done", "stalled"}},
	{Name: "an idle target's place forgotten", Edits: mistakes.In(
		"target.go", "t.Done = max(t.Done, g.front.Done)", `if !mistake("an idle target's place forgotten") {
		t.Done = max(t.Done, g.front.Done)
	}`,
	), Caught: []string{"behind", "stalled"}},
	{Name: "a tick done without a partition that was added", Edits: mistakes.In(
		"group.go", "g.front.Limit = tick", `if !mistake("a tick done without a partition that was added") {
		g.front.Limit = tick
	}`,
	), Caught: []string{"whole", "done", "marks"}},
	{Name: "an added partition counted from the beginning", Edits: mistakes.In(
		"watermark.go", "tick <= s.addedAfter {", `tick <= s.addedAfter && !mistake("an added partition counted from the beginning") {`,
	), Caught: []string{"marks"}},
	{Name: "nobody woken for the watermark", Edits: mistakes.In(
		"group.go", "all := len(g.steps) != steps ||", `all := len(g.steps) != steps && !mistake("nobody woken for the watermark") ||`,
	), Caught: []string{"stalled"}},
}

func TestMistakesMatchTheCode(t *testing.T) { mistakes.Verify(t, deliberateFaults) }

// TestDeliberateFaults runs the simulation with each fault until a check catches it.
func TestDeliberateFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("rebuilds the package; run make faults")
	}
	bin := mistakes.Build(t, "progress", deliberateFaults)
	for _, f := range deliberateFaults {
		t.Run(f.Name, func(t *testing.T) {
			check, out := mistakes.Run(t, bin, f.Name, caught, "-test.run=^TestSimulation$", fmt.Sprint("-sim.rounds=", 20000), fmt.Sprint("-sim.base=", max(f.Seed, 1)))
			f.Judge(t, check, out)
		})
	}
}

var caughtBy = regexp.MustCompile(`step \d+: \[([a-z-]+)\]`)

// caught returns the name of the check that found something.
func caught(out []byte) string {
	if m := caughtBy.FindSubmatch(out); m != nil {
		return string(m[1])
	}
	return ""
}
