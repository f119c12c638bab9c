package node

import "github.com/millrace/millrace/service/verifier"

// composeVerifier creates the service that verifies views in the background, and compares their replicas.
func (n *Node) composeVerifier() {
	share := n.cfg.VerifyCPU / 100
	if n.cfg.Env.TestClock != nil { // a scenario's output must not depend on when a check has run
		share = 0
	}
	n.verifier = verifier.New(verifier.Deps{
		Self: n.id, Applied: &n.applied, Startup: n.views, Scope: n.scope, Peers: n.peers, Views: n.runtime, Checker: n.viewCheck, Memory: n.queries, Store: n.stores.log,
		Now: n.now, Log: n.log.With("part", "verifier"), Share: share, Interval: n.cfg.VerifyInterval,
	})
	n.loops = append(n.loops, n.verifier.Run)
}
