package simulation

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
)

// upgradeOperations upgrade a cluster with the setting "previous", whose first nodes begin as the previous release.
var upgradeOperations = []operation{
	{
		name: "upgrade", weight: 5, essential: true, concurrent: true, run: upgrade,
		draw: func(g *generator) string {
			if len(g.outdated) == 0 {
				return "node="
			}
			node := g.outdated[0]
			g.outdated = g.outdated[1:]
			return fmt.Sprintf("node=%d down=%v%s", node, g.between(time.Millisecond, 10*time.Second), g.maybe("of", table, stream))
		},
	},
}

// upgrade does not wait for the node, so the cluster version rises during the step's fault or a later step.
func upgrade(w *world, s Step) {
	m := w.machine(s.number("node"))
	w.skipIf(!m.previous.Load())
	w.restartUpgraded(m, s.duration("down"))
	defer w.disturb(nil)()
	time.Sleep(s.duration("after"))
}

func (w *world) restartUpgraded(m *member, down time.Duration) {
	m.claim()
	w.shutDown(m)
	time.Sleep(down)
	m.previous.Store(false)
	w.start(m)
	m.faulty.Store(false)
}

// finishUpgrade upgrades the remaining nodes, and waits for the cluster version. Steps that need this release call it first.
func (w *world) finishUpgrade() {
	if !w.settings.flag("previous") {
		return
	}
	for _, m := range w.members {
		if m.previous.Load() {
			w.restartUpgraded(m, 0)
		}
	}
	w.operate("version", "version", func(ctx context.Context, cluster administration) error {
		status, err := cluster.Describe(ctx)
		if err == nil && status.ClusterVersion != catalog.CurrentVersion {
			return fault.New(fault.Unavailable, "the cluster version is %d", status.ClusterVersion)
		}
		return err
	})
}

// checkRaisedVersion runs when a leader has raised the cluster version.
func (w *world) checkRaisedVersion() {
	for _, m := range w.members {
		if m.previous.Load() && !m.leaving.Load() {
			w.fail("version", "the cluster version has risen, but %s runs the previous release", m.name())
		}
	}
}
