package node

import "github.com/millrace/millrace/service/verifier"

// composeVerifier creates the service that verifies views in the background, and compares their replicas.
func (n *Node) composeVerifier() (err error) {
	n.verifier, err = verifier.New(verifier.Deps{
		Self: n.id, Applied: &n.applied, Startup: n.views, Scope: n.scope, Peers: n.peers, Views: n.runtime, Checker: n.viewCheck, Memory: n.queries, Store: n.stores.log,
		Now: n.now, Log: n.log.With("part", "verifier"), Share: n.cfg.VerifyCPU / 100, Interval: n.cfg.VerifyInterval,
	})
	if err == nil {
		n.loops = append(n.loops, n.verifier.Run)
	}
	return err
}
