package replica

import (
	"fmt"
	"regexp"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/mistakes"
)

// deliberateFaults are mistakes put into the code on purpose, to see that a check of the simulation finds each.
var deliberateFaults = []mistakes.Mistake{
	{Name: "fsync left out", Caught: []string{"acknowledged", "verdict", "in-sync", "logs-agree", "own-check", "contents"}},
	{Name: "primary outside the in-sync set", Caught: []string{"own-check", "logs-agree", "in-sync", "acknowledged", "verdict"}},
	{Name: "tick before its index", Seed: 1156, Caught: []string{"closed-ticks"}},
	{Name: "acknowledged before it is on disk", Edits: mistakes.In(
		"follow.go", "uint64(min(r.follower.agreed, r.log.durable)), r.follower.probe",
		`uint64(min(r.follower.agreed, r.log.durable)), r.follower.probe
	if mistake("acknowledged before it is on disk") {
		m.Durable = m.Agreed
	}`,
	), Caught: []string{"in-sync"}},
	{Name: "committed before all in-sync members have it", Edits: mistakes.In(
		"peertracker.go", "to = min(to, p.match)",
		`if !mistake("committed before all in-sync members have it") {
			to = min(to, p.match)
		}`,
	), Caught: []string{"in-sync"}},
	{Name: "committed before the members are heard in the term", Edits: mistakes.In(
		"peertracker.go", "if !p.confirmed {\n\t\t\treturn", `if !p.confirmed && !mistake("committed before the members are heard in the term") {`+"\n\t\t\treturn",
	), Caught: []string{"closed-ticks"}},
	// Terms cover for epochs: a message of an older epoch has an older term.
	{Name: "no epoch check", Edits: mistakes.In(
		"follow.go", "case t.Epoch < r.Epoch():", `case t.Epoch < r.Epoch() && !mistake("no epoch check") && !mistake("no epoch and no term check"):`,
	)},
	{Name: "no epoch and no term check", Edits: mistakes.In(
		"follow.go", "case t.Less(r.log.hard.Term), t.Epoch", `case t.Less(r.log.hard.Term) && !mistake("no epoch and no term check"), t.Epoch`,
	), Caught: []string{"one-primary", "own-check", "logs-agree", "in-sync", "closed-ticks", "heals"}},
	{Name: "terms don't count starts", Seed: 358, Edits: mistakes.In(
		"lead.go", "r.log.hard.Term = logformat.Term{Epoch: ids.Epoch(r.member.cfg.Epoch), Boot: r.boot}",
		`r.log.hard.Term = logformat.Term{Epoch: ids.Epoch(r.member.cfg.Epoch), Boot: r.boot}
	if mistake("terms don't count starts") {
		r.log.hard.Term.Boot = 1
	}`,
	), Caught: []string{"own-check", "in-sync", "logs-agree"}},
	{Name: "acknowledged before the term is on disk", Edits: mistakes.In(
		"follow.go", `r.member.leader == "" || r.log.writes.done < r.log.termOp ||`,
		`r.member.leader == "" || r.log.writes.done < r.log.termOp && !mistake("acknowledged before the term is on disk") ||`,
	), Caught: []string{"term-stored"}},
	{Name: "no truncation where a term begins", Seed: 379, Edits: mistakes.In(
		"follow.go", "if r.log.end >= termStart {", `if r.log.end >= termStart && !mistake("no truncation where a term begins") {`,
	), Caught: []string{"closed-ticks"}},
	{Name: "logs compared by length alone", Edits: mistakes.In(
		"log.go", "return lsn == 0 || l.hist.At(lsn) == t",
		`return lsn == 0 || l.hist.At(lsn) == t || mistake("logs compared by length alone")`,
	), Caught: []string{"logs-agree", "in-sync", "own-check"}},
	{Name: "an entry kept whatever its term", Edits: mistakes.In(
		"follow.go", "e.LSN <= r.log.end && r.log.hist.At(e.LSN) == e.Term:",
		`e.LSN <= r.log.end && (r.log.hist.At(e.LSN) == e.Term || mistake("an entry kept whatever its term")):`,
	), Caught: []string{"logs-agree", "in-sync", "own-check"}},
	{Name: "a joining learner not counted", Edits: mistakes.In(
		"peer.go", "return p.inSync || p.joining }", `return p.inSync || p.joining && !mistake("a joining learner not counted") }`,
	), Caught: []string{"logs-agree", "own-check", "in-sync"}},
	{Name: "a joining learner forgotten at a restart", Edits: mistakes.In(
		"peertracker.go", "p.joining = !p.inSync && slices.Contains(pt.log.hard.Joining, node)",
		`p.joining = !p.inSync && slices.Contains(pt.log.hard.Joining, node) && !mistake("a joining learner forgotten at a restart")`,
	), Caught: []string{"own-check", "logs-agree", "in-sync", "acknowledged", "verdict"}},
	{Name: "a learner proposed too early", Edits: mistakes.In(
		"insync.go", "!p.confirmed || p.match < pt.log.commit ||",
		`(!p.confirmed || p.match < pt.log.commit) && !mistake("a learner proposed too early") ||`,
	), Caught: []string{"own-check", "logs-agree", "in-sync", "acknowledged", "verdict"}},
	{Name: "an older configuration obeyed", Edits: mistakes.In(
		"configure.go", "case epoch < r.Epoch():", `case epoch < r.Epoch() && !mistake("an older configuration obeyed"):`,
	), Caught: []string{"one-primary", "logs-agree", "own-check", "in-sync"}},
	{Name: "a term's first entry swept", Edits: mistakes.In(
		"indexsweep.go", "j.terms[i].First == h.LSN:", `j.terms[i].First == h.LSN && !mistake("a term's first entry swept"):`,
	), Caught: []string{"logs-agree", "own-check", "heals"}},
	{Name: "a producer's last entries swept", Edits: mistakes.In(
		"indexsweep.go", "if !h.Idempotent() {", `if !h.Idempotent() || mistake("a producer's last entries swept") {`,
	), Caught: []string{"producers", "verdict", "once", "one-answer", "acknowledged"}},
	{Name: "a transaction stays open after a gap", Edits: mistakes.In(
		"log.go", "st.open, st.firstLSN, st.since = nil, 0, 0",
		`if st.firstLSN, st.since = 0, 0; !mistake("a transaction stays open after a gap") {
		st.open = nil
	}`,
	), Caught: []string{"stable", "heals"}},
	{Name: "garbage forgotten at a restart", Edits: mistakes.In(
		"garbage.go", "if !g.stored {", `if !g.stored || mistake("garbage forgotten at a restart") {`,
	), Caught: []string{"swept"}},
	{Name: "a tick closed early", Edits: mistakes.In(
		"tick.go", "n < len(tt.closing) && tt.closing[n].end <= commit &&",
		`n < len(tt.closing) && (tt.closing[n].end <= commit || mistake("a tick closed early")) &&`,
	), Caught: []string{"closing"}},
	{Name: "a tick taken from before the epoch", Seed: 208, Edits: mistakes.In(
		"sequencer.go", "index < sq.member.cfg.EpochIndex ||", `index < sq.member.cfg.EpochIndex && !mistake("a tick taken from before the epoch") ||`,
	), Caught: []string{"closed-ticks"}},
	{Name: "stamped below what the producer has seen", Edits: mistakes.In(
		"append.go", "q.SeenTick <= sq.ticks.open &&", `(q.SeenTick <= sq.ticks.open || mistake("stamped below what the producer has seen")) &&`,
	), Caught: []string{"causality"}},
	{Name: "a repeat answered before its commit", Edits: mistakes.In(
		"deduplicate.go", "res.LSN > sq.log.commit && e != nil {", `res.LSN > sq.log.commit && e != nil && !mistake("a repeat answered before its commit") {`,
	), Caught: []string{"acknowledged"}},
	{Name: "a repeat answered for another batch", Edits: mistakes.In(
		"deduplicate.go", "res, ok := rec.Find(q.Sequence)",
		`res, ok := rec.Find(q.Sequence)
	if mistake("a repeat answered for another batch") {
		res = rec.Results[rec.Len-1]
	}`,
	), Caught: []string{"one-answer", "acknowledged"}},
	{Name: "a truncation that leaves the producers' records", Edits: mistakes.In(
		"producer.go", "if rec == nil || !rec.Truncate(end) {",
		`if rec == nil || mistake("a truncation that leaves the producers' records") || !rec.Truncate(end) {`,
	), Caught: []string{"acknowledged"}},
	{Name: "a refusal not confirmed", Seed: 558, Edits: mistakes.In(
		"deduplicate.go", "if q.sure {", `if q.sure || mistake("a refusal not confirmed") {`,
	), Caught: []string{"verdict"}},
	{Name: "what the primary lacks is thrown away", Seed: 358, Edits: mistakes.In(
		"held.go", "	if r.givenUp() {\n", "	if r.givenUp() || mistake(\"what the primary lacks is thrown away\") {\n",
	), Caught: []string{"kept", "held", "own-check"}},
	{Name: "an operator's choice not obeyed", Seed: 358, Edits: mistakes.In(
		"held.go", "if !chosen ||", `if !chosen || mistake("an operator's choice not obeyed") ||`,
	), Caught: []string{"heals", "commit-known"}},
	{Name: "retention told once only", Edits: mistakes.In(
		"peertracker.go", "	p.startsSent = 0 //", "	if !mistake(\"retention told once only\") {\n		p.startsSent = 0\n	}\n	//",
	), Caught: []string{"retention"}},
	{Name: "retention not told by a primary that restarted", Edits: mistakes.In(
		"lead.go", "if st.start > 0 {", `if st.start > 0 && !mistake("retention not told by a primary that restarted") {`,
	), Caught: []string{"retention"}},
	{Name: "a marker counted before its commit", Edits: mistakes.In(
		"transaction.go", "(*open)[i].end = e.LSN",
		`if (*open)[i].end = e.LSN; mistake("a marker counted before its commit") {
				open.ended(e.LSN)
			}`,
	), Caught: []string{"stable"}},
	{Name: "a truncation that leaves transactions", Edits: mistakes.In(
		"log.go", "st.highest = st.committedHighest; e.Flags != 0 {", `st.highest = st.committedHighest; e.Flags != 0 && !mistake("a truncation that leaves transactions") {`,
	), Caught: []string{"stable", "aborted"}},
	{Name: "a tick closed over a transaction that hasn't ended", Edits: mistakes.In(
		"tick.go", "tt.closing[n].tick < blocked {", `(tt.closing[n].tick < blocked || mistake("a tick closed over a transaction that hasn't ended")) {`,
	), Caught: []string{"one-tick", "closed-ticks"}},
	{Name: "a tick opened over an undecided transaction", Edits: mistakes.In(
		"sequencer.go", "case !x.decided && x.bound != 0:", `case !x.decided && x.bound != 0 && !mistake("a tick opened over an undecided transaction"):`,
	), Caught: []string{"one-tick"}},
	{Name: "a tick closed before a marker is committed", Edits: mistakes.In(
		"tick.go", "tt.closing[i].tick >= bound {", `tt.closing[i].tick >= bound && !mistake("a tick closed before a marker is committed") {`,
	), Caught: []string{"one-tick", "closed-ticks"}},
	{Name: "a new primary that forgets transactions", Edits: mistakes.In(
		"lead.go", "		r.seq.txns.inherit(now)\n", "		if !mistake(\"a new primary that forgets transactions\") {\n			r.seq.txns.inherit(now)\n		}\n",
	), Caught: []string{"one-tick", "closed-ticks"}},
	{Name: "a bound forgotten at a restart", Edits: mistakes.In(
		"transaction.go", "t.bound = ids.Tick(binary.LittleEndian.Uint64(v[9:]))",
		`if !mistake("a bound forgotten at a restart") {
			t.bound = ids.Tick(binary.LittleEndian.Uint64(v[9:]))
		}`,
	), Caught: []string{"one-tick", "closed-ticks", "aborted"}},
	{Name: "a producer's markers behind the end of what prepared them", Seed: 5273, Edits: append(mistakes.In(
		"commit.go", "	for _, q := range x.markers {\n		sq.admit(now, q)\n	}\n	var last",
		"	if !mistake(\"a producer's markers behind the end of what prepared them\") {\n		for _, q := range x.markers {\n			sq.admit(now, q)\n		}\n	}\n	var last",
	), mistakes.In(
		"commit.go", "	sq.conflicts.unlock(x)\n", "	if mistake(\"a producer's markers behind the end of what prepared them\") {\n		for _, q := range x.markers {\n			sq.admit(now, q)\n		}\n	}\n	sq.conflicts.unlock(x)\n",
	)...), Caught: []string{"one-tick", "closed-ticks"}},
	{Name: "claims that a new primary doesn't wait for", Seed: 2085, Edits: mistakes.In(
		"claims.go", "if x.id != q.Producer && x.inherited &&", `if x.id != q.Producer && x.inherited && !mistake("claims that a new primary doesn't wait for") &&`,
	), Caught: []string{"claims"}},
	{Name: "a claim broken while others rely on it", Edits: mistakes.In(
		"claims.go", "others(by.relying, q.Producer) {", `others(by.relying, q.Producer) && !mistake("a claim broken while others rely on it") {`,
	), Caught: []string{"claims"}},
	{Name: "a broken claim forgotten with its transaction", Edits: mistakes.In(
		"claims.go", "if held.breaks && x.tick != 0 {", `if held.breaks && x.tick != 0 && !mistake("a broken claim forgotten with its transaction") {`,
	), Caught: []string{"claims"}},
	{Name: "committed, though not compared", Edits: mistakes.In(
		"follow.go", "return min(r.follower.known, r.follower.agreed, r.log.durable)",
		`if mistake("committed, though not compared") {
		return min(r.follower.known, r.log.durable)
	}
	return min(r.follower.known, r.follower.agreed, r.log.durable)`,
	), Caught: []string{"logs-agree", "own-check"}},
}

func TestMistakesMatchTheCode(t *testing.T) {
	mistakes.Verify(t, slices.Concat(deliberateFaults, tieringFaults))
}

// TestDeliberateFaults runs the simulation with each fault until a check catches it. ../DESIGN.md has the list.
func TestDeliberateFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("rebuilds the package; run make faults")
	}
	all := slices.Concat(deliberateFaults, tieringFaults)
	bin := mistakes.Build(t, "replica", all)
	if check, out := simulate(t, bin, mistakes.Mistake{Name: "none"}, 100); check != "" {
		t.Fatalf("without a fault %s says:\n%s", check, out)
	}
	for _, f := range all {
		t.Run(f.Name, func(t *testing.T) {
			rounds := 20000
			if len(f.Caught) == 0 {
				rounds = 400
			}
			check, out := simulate(t, bin, f, rounds)
			f.Judge(t, check, out)
		})
	}
}

var caughtBy = regexp.MustCompile(`step \d+: \[([a-z-]+)\]`)

// simulate runs schedules with a fault until a check finds something, and returns its name.
func simulate(t *testing.T, bin string, m mistakes.Mistake, rounds int) (check, out string) {
	t.Helper()
	name := func(out []byte) string {
		if m := caughtBy.FindSubmatch(out); m != nil {
			return string(m[1])
		}
		return ""
	}
	return mistakes.Run(t, bin, m.Name, name, "-test.run=^TestSimulation$", fmt.Sprint("-sim.rounds=", rounds), fmt.Sprint("-sim.base=", max(m.Seed, 1)))
}
