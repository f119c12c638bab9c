package node

import (
	"errors"
	"path/filepath"

	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage"
)

// mustRejoin reports whether the node stopped because it bootstrapped a cluster although another cluster has it as a member.
func (n *Node) mustRejoin(err error) bool {
	return n.coord != nil && fault.ReasonOf(err) == coordinator.ReasonGivesWay
}

// prepareRejoin deletes the cluster that the node bootstrapped, and makes the restarted node join the other one. It changes nothing if a user has
// created an object meanwhile.
func (n *Node) prepareRejoin(cfg *Config) error {
	join, ok := n.coord.GivesWay()
	if !ok {
		return nil
	}
	n.log.Warn("this node's data directory was empty, but an existing cluster has a member at this address; joining that cluster", "dir", cfg.DataDir, "join", join)
	if err := errors.Join(storage.Empty(n.stores.fs, n.stores.stateDir()), storage.Empty(n.stores.fs, filepath.Join(cfg.DataDir, "log"))); err != nil {
		return fault.Wrap(fault.Unavailable, err, "cannot empty the data directory %s", cfg.DataDir)
	}
	cfg.Join = []string{join}
	return nil
}
