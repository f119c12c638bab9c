package partition

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/mistakes"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/poll"
)

// TestRandomDamage damages three replicas that have sealed differently. A model knows which batches still have a good copy. Those must be
// repaired everywhere, also on a fourth replica that joins meanwhile, and salvage must give up exactly the others.
func TestRandomDamage(t *testing.T) {
	t.Parallel()
	first := firstSeed()
	for seed := first; seed < first+uint64(testsize.Pick(8, 300)) && !t.Failed(); seed++ {
		t.Run(fmt.Sprint("sim.base=", seed), func(t *testing.T) {
			c := newUncached(t, 4).startAll()
			run := damageRun{cluster: c, t: t, rng: rand.New(rand.NewPCG(seed, 0)), want: c.fillForSealing(damageBatches), goodOn: map[ids.Offset][]ids.NodeID{}}
			run.run()
		})
	}
}

// damageBatches is the number of batches in a damageRun. Each has two records.
const damageBatches = 24

type damageRun struct {
	*cluster
	t      *testing.T
	rng    *rand.Rand
	want   []string
	goodOn map[ids.Offset][]ids.NodeID // by batch
}

// check waits for a condition, and names it for TestDeliberateFaults.
func (r *damageRun) check(name string, cond func() error) {
	r.t.Helper()
	if err := (poll.Poller{Limit: 30 * time.Second, Min: 5 * time.Millisecond, Max: 5 * time.Millisecond}).Run(cond); err != nil {
		r.t.Fatalf("check [%s]: %v", name, err)
	}
}

func (r *damageRun) run() {
	for _, id := range r.order[:3] {
		r.nodes[id].expectContents(r.want)
		r.spoil(r.nodes[id])
	}
	var lost []ids.Offset
	for o := range ids.Offset(2 * damageBatches) {
		if len(r.goodOn[o&^1]) == 0 {
			lost = append(lost, o)
		}
	}
	r.restart(r.order[r.rng.IntN(3)])
	r.isolate("n3", true)
	if losses, _ := r.nodes["n2"].host.Repairer().Salvage(r.t.Context(), false); len(losses) > 0 {
		r.t.Fatalf("check [evidence]: %v were given up while a replica was unreachable", lostOffsets(losses))
	}
	r.isolate("n3", false)
	r.reassign(0, func(cfg *internalv1.PartitionConfig) { cfg.Replicas = append(cfg.Replicas, "n4") })
	if r.rng.IntN(2) == 0 {
		r.check("verified", func() error { return r.nodes["n4"].host.Repairer().VerifyLog(r.t.Context(), r.config(0)) })
		r.reassign(0, func(cfg *internalv1.PartitionConfig) { cfg.Replicas, cfg.InSync = []string{"n1", "n4"}, []string{"n1"} })
	}
	r.salvage(true, lost)
	r.salvage(false, lost)
	for _, id := range r.config(0).Replicas {
		r.check("contents", func() error { return r.compare(r.nodes[ids.NodeID(id)], lost) })
		r.check("resolved", func() error {
			if items, _ := r.nodes[ids.NodeID(id)].host.cfg.Damage.Items(); slices.ContainsFunc(items, func(it damage.Item) bool { return it.State.Open() }) {
				return fmt.Errorf("%s reports %v", id, items)
			}
			return nil
		})
	}
}

// spoil seals and damages random parts of a replica.
func (r *damageRun) spoil(n *node) {
	var muts []logformat.Mutation
	const end = 2 * damageBatches
	for from, to := ids.Offset(0), ids.Offset(0); from < end; from = to {
		to = min(from+2+2*ids.Offset(r.rng.IntN(5)), end)
		sealed, fileLost := r.rng.IntN(2) == 0, r.rng.IntN(3) == 0
		if sealed {
			poll.Until(r.t, "sealing", func() bool { return seal(n.host, from, to, math.MaxInt) == nil })
		}
		if sealed && fileLost {
			muts = append(muts, r.spoiled(n, storage.ColumnFileKey(0, 1, to), storage.LogKey(0, 1, 0), true))
		}
		for base := from; base < to; base += 2 {
			switch {
			case sealed && fileLost:
			case !sealed && r.rng.IntN(3) == 0:
				// Loading takes a log's offsets from its first and last keys, which only SalvageStore restores.
				muts = append(muts, r.spoiled(n, storage.LogKey(0, 1, base), storage.LogKey(0, 1, (base+2)%end), base > 0 && base < end-2))
			default:
				r.goodOn[base] = append(r.goodOn[base], n.id)
			}
		}
	}
	overwrite(r.t, n.store, muts...)
}

// spoiled returns a mutation that flips a bit of a value, truncates it, replaces it by another one, or deletes it.
func (r *damageRun) spoiled(n *node, key, other []byte, mayDelete bool) logformat.Mutation {
	value, _ := n.store.Load(nil, key)
	switch how := r.rng.IntN(5); {
	case how == 0 && mayDelete:
		value = nil
	case how == 1:
		value = value[:len(value)/2]
	case how == 2:
		value, _ = n.store.Load(nil, other)
	case how == 3:
		value[15] ^= 1
	default:
		value[len(value)-1] ^= 1
	}
	return logformat.Mutation{Key: key, Value: value}
}

func (r *damageRun) salvage(dryRun bool, want []ids.Offset) {
	listed := map[ids.Offset]bool{}
	for _, i := range r.rng.Perm(len(r.order)) {
		r.check("salvaged", func() error {
			losses, err := r.nodes[r.order[i]].host.Repairer().Salvage(r.t.Context(), dryRun)
			for _, o := range lostOffsets(losses) {
				listed[o] = true
			}
			return err
		})
	}
	if got := slices.Sorted(maps.Keys(listed)); !slices.Equal(got, want) {
		r.t.Fatalf("check [exact]: salvage (dry run: %v) lists the offsets %v, want %v", dryRun, got, want)
	}
}

func (r *damageRun) compare(n *node, lost []ids.Offset) error {
	got, err := contents(n.host, r.rng.IntN(2) == 0)
	if err != nil || len(got) != len(r.want) {
		return fmt.Errorf("%s has %d batches: %v", n.id, len(got), err)
	}
	for i := range got {
		if blank := slices.Contains(lost, ids.Offset(2*i)); blank && strings.Contains(got[i], "padding") || !blank && got[i] != r.want[i] {
			return fmt.Errorf("%s has %s", n.id, got[i])
		}
	}
	return nil
}

var repairFaults = []mistakes.Mistake{
	{Name: "silence counts as evidence", Caught: []string{"evidence"}, Edits: mistakes.In(
		"repair.go", "c.Payload == nil && doubt == nil", `c.Payload == nil && (doubt == nil || mistake("silence counts as evidence"))`)},
	{Name: "a dry run writes", Caught: []string{"exact"}, Edits: mistakes.In(
		"repair.go", "r.mode == giveUp {", `r.mode == giveUp || mistake("a dry run writes") {`)},
	{Name: "only the primary is asked", Caught: []string{"evidence", "exact"}, Edits: mistakes.In(
		"clusterview.go", "if id != string(c.node) &&", `if id != string(c.node) && (id == r.Config().Primary || !mistake("only the primary is asked")) &&`)},
	{Name: "a missing batch is copied as removed", Caught: []string{"contents"}, Edits: mistakes.In(
		"export.go", "err == nil && x.hd.stores(head)", `err == nil && x.hd.stores(head) && !mistake("a missing batch is copied as removed")`)},
	{Name: "a scrub trusts stubs", Caught: []string{"exact", "contents"}, Edits: mistakes.In(
		"verify.go", "head.Base >= *fileEnd:", `head.Base >= *fileEnd && !mistake("a scrub trusts stubs"):`)},
	{Name: "replicas leave before the primary is verified", Caught: []string{"exact"}, Edits: mistakes.In(
		"verifylog.go", "if req.To == string(rp.node) {", `if mistake("replicas leave before the primary is verified") {
			return nil
		} else if req.To == string(rp.node) {`)},
}

func TestMistakesMatchTheCode(t *testing.T) { mistakes.Verify(t, repairFaults) }

// TestDeliberateFaults checks that TestRandomDamage catches each planted mistake.
func TestDeliberateFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("rebuilds the package; run make faults")
	}
	t.Setenv("MILLRACE_TEST_ALL", "1")
	bin := mistakes.Build(t, "partition", repairFaults)
	name := func(out []byte) string {
		if m := regexp.MustCompile(`check \[(\w+)\]`).FindSubmatch(out); m != nil {
			return string(m[1])
		}
		return ""
	}
	for _, m := range repairFaults {
		t.Run(m.Name, func(t *testing.T) {
			check, out := mistakes.Run(t, bin, m.Name, name, "-test.run=^TestRandomDamage$")
			m.Judge(t, check, out)
		})
	}
}
