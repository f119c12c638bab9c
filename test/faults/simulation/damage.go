package simulation

import (
	"context"
	"math/rand/v2"
	"path"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/corrupt"
)

// damage corrupts one file of a machine that is down, as the step's arguments "damage" and "file" describe. A machine gets no further damage
// until it has been scrubbed, because that could strike the redundancy of a file that is not repaired yet.
func (w *world) damage(m *member, s Step) {
	if s.text("damage") != "" && !m.damaged.Swap(true) {
		w.corruptFile(m, s.text("file"), corrupt.Kind(s.text("damage")))
	}
}

// corruptFile damages one file that matches a pattern, and returns its name, or "" if there is none.
func (w *world) corruptFile(m *member, pattern string, how corrupt.Kind) string {
	var names []string
	for _, store := range []string{"log", "state"} {
		files, _ := m.disk.List(path.Join(m.dir, store)) // a new node may not have created it yet
		for _, file := range files {
			if matches, _ := path.Match(pattern, path.Join(store, file)); matches {
				names = append(names, path.Join(m.dir, store, file))
			}
		}
	}
	rng := rand.New(rand.NewPCG(uint64(w.settings.number("seed")), uint64(w.lastID.Load())<<8|uint64(m.number)))
	for _, i := range rng.Perm(len(names)) {
		var earlier []byte
		if m.earlier != nil {
			earlier = m.earlier.Contents(names[i])
		}
		data, what := corrupt.Apply(rng, how, m.disk.Contents(names[i]), earlier)
		if what == "" {
			continue
		}
		w.logf("  damage: %s: %s", names[i], what)
		w.must(m.disk.Overwrite(names[i], data))
		return names[i]
	}
	return ""
}

func drawDamage(g *generator) string {
	return " damage=" + string(oneOf(g, corrupt.Kinds...)) + " file=" + oneOf(g, "*/*", "*/*", "log/*.log", "log/*.sst", "state/*.sst", "*/MANIFEST*")
}

// scrub has all nodes verify their data, and checks that they repair all damage.
func (w *world) scrub() {
	w.heal()
	w.operate("repair", "scrub", func(ctx context.Context, cluster administration) error {
		status, err := cluster.Scrub(ctx, "", nil)
		for _, n := range status.GetNodes() {
			if w.step.flag("clean") && len(n.Damage) > 0 { // the workload has damaged nothing, so a repair would hide a defect
				w.fail("repair", "the scrub has found %v", n.Damage)
			}
			if n.Error != "" || slices.ContainsFunc(n.Damage, func(d *millracev1.Damage) bool { return d.State != "repaired" && d.State != "removed" }) {
				return fault.New(fault.Unavailable, "%v", n)
			}
		}
		return err
	})
	for _, m := range w.machines() {
		m.damaged.Store(false)
	}
}
