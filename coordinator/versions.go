package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/internal/version"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// raiseWait bounds how long a statement waits for the leader to raise the cluster version after the last node was upgraded.
const raiseWait = 5 * time.Second

// NodeVersion returns the version of a member's binary, or "" while the member is unreachable.
func (c *Coordinator) NodeVersion(id ids.NodeID) string {
	if id == c.id.node {
		return version.Number
	}
	if peer, ok := c.findPeer(id); ok {
		return buildOf(peer)
	}
	return ""
}

func (c *Coordinator) findPeer(id ids.NodeID) (*internalv1.GossipMeta, bool) {
	if g := c.gossip.Load(); g != nil {
		return g.find(id)
	}
	return nil, false
}

// advertisedVersion returns the newest cluster version that this node tells its peers it supports.
func (c *Coordinator) advertisedVersion() uint32 {
	g := c.gossip.Load()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.self.Format
}

// buildOf returns the version of a peer. Releases before 0.4.0 do not report a number, so their cluster version identifies them.
func buildOf(peer *internalv1.GossipMeta) string {
	return cmp.Or(catalog.ReleaseName(peer.Format), catalog.OneLine(peer.Build))
}

// UpgradeBlocker describes a member that keeps the cluster version from rising, with the remedy. It returns "" if there is none.
//
// An unreachable member counts, because it may return with the previous release. Its operator can therefore still roll it back. A drained member that
// is stopped does not count, because it holds no data.
func (c *Coordinator) UpgradeBlocker() string {
	st := c.State()
	if catalog.Upgraded(st) {
		return ""
	}
	unreachable := ""
	for _, m := range st.Members {
		if m.State == removed || m.Id == string(c.id.node) {
			continue
		}
		switch peer, ok := c.findPeer(ids.NodeID(m.Id)); {
		case ok && peer.Format < catalog.CurrentVersion:
			return fmt.Sprintf("node %q runs an older version of Millrace (%s); restart it with version %s", m.Name, buildOf(peer), version.Number)
		case !ok && m.State != drained:
			unreachable = fmt.Sprintf("node %q is unreachable and may run an older version of Millrace; start it with version %s, or remove it with millrace cluster remove",
				m.Name, version.Number)
		}
	}
	return unreachable
}

// RequireUpgrade returns nil if the cluster has reached this release's version. Otherwise the error (OLDER_NODE) names the feature and a node that
// is not upgraded. If the last node has just been upgraded, it waits for the leader to raise the version.
func (c *Coordinator) RequireUpgrade(feature string) error {
	var timeout <-chan time.Time
	for {
		st, changed := c.fsm.watch()
		if catalog.Upgraded(st) {
			return nil
		}
		if blocker := c.UpgradeBlocker(); blocker != "" {
			return fault.New(fault.Unsupported, "%s is not available until all nodes are upgraded: %s", feature, blocker).WithReason(catalog.ReasonOlderNode)
		}
		if timeout == nil {
			timeout = time.After(raiseWait)
		}
		select {
		case <-changed:
		case <-timeout:
			return catalog.RequireUpgrade(st, feature)
		}
	}
}

// checkFeatures rejects a command that a member of the previous release could not apply.
func (c *Coordinator) checkFeatures(cmd *internalv1.Command) error {
	if catalog.Upgraded(c.State()) {
		return nil
	}
	if feature := catalog.NewFeature(cmd); feature != "" {
		return c.RequireUpgrade(feature)
	}
	return nil
}

// finishUpgrade is the leader's duty to raise the cluster version.
func (l *leadership) finishUpgrade() error { return l.c.raiseVersion(l.ctx) }

// raiseVersion raises the cluster version if every member runs this release. This node must be the Raft leader.
func (c *Coordinator) raiseVersion(ctx context.Context) error {
	if catalog.Upgraded(c.State()) || c.advertisedVersion() < catalog.CurrentVersion || c.UpgradeBlocker() != "" {
		return nil
	}
	return c.raiseVersionTo(ctx, catalog.CurrentVersion)
}

// raiseVersionTo raises the cluster version unless it is that high already.
func (c *Coordinator) raiseVersionTo(ctx context.Context, to uint32) error {
	st := c.State()
	if st.Version >= to {
		return nil
	}
	cmd := &internalv1.Command{Version: to, Op: &internalv1.Command_RaiseVersion{RaiseVersion: &internalv1.RaiseVersion{}}}
	if _, err := c.commit(ctx, cmd); err != nil {
		return err
	}
	c.log.Info("raised the cluster version", "from", st.Version, "to", cmd.Version)
	return nil
}

// snapshotAfterRaise takes a Raft snapshot after each rise of the cluster version, until ctx ends. Later starts then replay neither the commands of
// an earlier release nor their migration.
func (c *Coordinator) snapshotAfterRaise(ctx context.Context) {
	backoff := retry.Backoff{Min: retryStep, Max: time.Minute}
	for {
		select {
		case <-c.fsm.raised:
		case <-ctx.Done():
			return
		}
		// Raft refuses while a change of its voters is not applied yet. If the node stops first, its next start replays the command and tries again.
		_ = retry.Do(ctx, backoff.Delay, func(int) (bool, error) {
			err := c.answer(c.raft.Snapshot())
			return err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot), err
		})
	}
}

// checkJoiner rejects a node whose release is too old for this cluster. The node exits with the message.
func (l *leadership) checkJoiner(m *internalv1.Member) error {
	peer, ok := l.c.findPeer(ids.NodeID(m.Id))
	if _, member := catalog.FindMember(l.c.State(), m.Id); !ok && member == nil && m.Gossip != "" {
		// A new node may register before gossip about it has reached the leader.
		if _, err := l.c.gossip.Load().join([]string{m.Gossip}); err == nil {
			peer, ok = l.c.findPeer(ids.NodeID(m.Id))
		}
	}
	switch {
	case !ok:
		return nil
	case peer.Format < l.c.State().Version && catalog.Upgraded(l.c.State()):
		return fault.New(fault.Conflict, "node %q runs an older version of Millrace (%s), and the cluster is already upgraded; start the node with version %s",
			catalog.OneLine(m.Name), buildOf(peer), version.Number).WithReason(version.ReasonNewerFormat)
	case peer.Format < catalog.PreviousVersion:
		return unsupportedUpgrade(peer)
	}
	return nil
}

// checkPeerVersions stops this node if the cluster still runs a release from which there is no rolling upgrade. If the state is past that release,
// the old node is the one that stops, at the first command that it cannot read.
func (c *Coordinator) checkPeerVersions() error {
	if c.State().Version >= catalog.PreviousVersion {
		return nil
	}
	for _, peer := range c.gossip.Load().inCluster() {
		if peer.Format < catalog.PreviousVersion {
			return unsupportedUpgrade(peer)
		}
	}
	return nil
}

// checkUpgradePath is checkPeerVersions for a new leader, which may have been elected before it heard from its peers. Its first command would stop
// every node that is two releases behind.
func (c *Coordinator) checkUpgradePath() error {
	if st := c.State(); st.Version < catalog.PreviousVersion && len(st.Members) > 1 {
		c.rejoin()
	}
	return c.checkPeerVersions()
}

// checkMigrated stops this node if the cluster is running on a state that the node's components cannot use. That happens under a leader of the
// previous release, whose own upgrade is blocked by an unreachable member. The node would otherwise keep its partitions without serving them.
func (c *Coordinator) checkMigrated() error {
	ticked := c.ticks.index() // read before the state, which is then current if it has reached this index
	if st := c.State(); ticked == 0 || st.Index < ticked || !catalog.AwaitsMigration(st) {
		return nil
	}
	previous := catalog.ReleaseName(catalog.PreviousVersion)
	return fault.New(fault.Conflict, "the cluster has not finished its upgrade to %s; start this node with version %s, and upgrade it when millrace cluster status "+
		"shows cluster version %d", previous, previous, catalog.PreviousVersion).WithReason(catalog.ReasonOlderNode)
}

func unsupportedUpgrade(peer *internalv1.GossipMeta) error {
	previous := catalog.ReleaseName(catalog.PreviousVersion)
	release := "a version of Millrace before " + previous
	if name := buildOf(peer); name != previous {
		release = "Millrace " + name
	}
	return fault.New(fault.Conflict, "node %q runs %s, and version %s supports rolling upgrades only from %s; upgrade all nodes to %s first, "+
		"or stop all nodes and then start all of them with version %s", catalog.OneLine(peer.Name), release, version.Number, previous, previous, version.Number).
		WithReason(catalog.ReasonOlderNode)
}
