package coordinator

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// rejoinEvery is how often a node without peers in gossip looks for them again.
const rejoinEvery = 5 * time.Second

// memberLoop finds the peers, gets this node registered, and keeps gossip together.
func (c *Coordinator) memberLoop(ctx context.Context) {
	if !c.meetPeers(ctx) || !c.registerSelf(ctx) {
		return
	}
	for {
		if retry.Pause(ctx, rejoinEvery) != nil {
			return
		}
		c.rejoin()
		if err := c.checkMigrated(); err != nil {
			c.fail(err)
			return
		}
	}
}

// rejoin looks for peers again when gossip knows none.
func (c *Coordinator) rejoin() {
	g := c.gossip.Load()
	if len(g.inCluster()) > 0 {
		return
	}
	if _, err := g.join(c.gossipAddresses()); err != nil {
		c.log.Debug("no peer responds to gossip", "error", err)
	}
}

// gossipAddresses are where peers may be found: as told, as registered, and as they were when this folder ran last.
func (c *Coordinator) gossipAddresses() []string {
	addrs := slices.Clone(c.cfg.Join)
	for _, m := range c.State().Members {
		if m.Id != string(c.id.node) && m.State != removed && m.Gossip != "" {
			addrs = append(addrs, m.Gossip)
		}
	}
	addrs = append(addrs, c.known...)
	slices.Sort(addrs)
	addrs = slices.Compact(addrs)
	return addrs[:min(len(addrs), 2*maxJoin)]
}

// meetPeers makes contact. A node that belongs to a cluster tries once, and otherwise relies on what it knows. What it was told to join must not be another
// cluster, unless it knows peers of its own: one of them may have lost its data folder, and be of another cluster by now. A new node goes on until someone
// answers.
func (c *Coordinator) meetPeers(ctx context.Context) bool {
	g := c.gossip.Load()
	backoff := retry.Backoff{Min: retryStep, Max: retryMost}
	for {
		n, err := g.join(c.gossipAddresses())
		if other := g.metForeign(); other != "" && len(c.cfg.Join) > 0 {
			if len(c.known) == 0 {
				c.fail(catalog.ForeignClusterError(c.id.cluster, other))
				return false
			}
			c.log.Warn("a node given with --join belongs to another cluster; continuing with the known peers", "cluster", c.id.cluster, "other", other, "at", g.foreignAddress())
		}
		if err := c.checkPeerVersions(); err != nil {
			c.fail(err)
			return false
		}
		if c.id.cluster != "" || n > 0 {
			return true
		}
		c.progress("waiting for a peer to answer at the addresses given with --join"+tlsAdvice(err, c.cfg.Gossip.mode), err)
		if backoff.Wait(ctx) != nil {
			return false
		}
	}
}

// tlsAdvice tells what to do about peers that answer and whose protection isn't this node's; empty: that isn't why nobody answers.
func tlsAdvice(err error, mode certs.Mode) string {
	if err == nil {
		return ""
	}
	text := err.Error()
	has := func(some ...string) bool {
		return slices.ContainsFunc(some, func(s string) bool { return strings.Contains(text, s) })
	}
	switch cut := has("connection reset", "broken pipe", "EOF"); {
	case mode == certs.Off && cut:
		return "; a peer closed the connection: if its cluster requires TLS, start this node with --certs DIR and that cluster's certificates"
	case mode != certs.Off && has("tls: failed to verify certificate", "remote error: tls"):
		return "; a peer uses another CA, or considers this node's certificate untrusted or revoked: --certs needs ca.crt, node.crt, node.key and gossip.key of that cluster"
	case mode == certs.Require && cut:
		return "; a peer does not accept TLS: enable TLS in its cluster first, by restarting its nodes with --certs DIR --tls prefer"
	}
	return ""
}

// progress logs why the node isn't in the cluster yet, and lets Ready say it.
func (c *Coordinator) progress(what string, err error) {
	if old := c.refused.Swap(&what); old == nil || *old != what {
		c.log.Info(what, "error", err)
	}
}

// registerSelf brings the cluster's record of this node up to date, and makes a new node a member. False: it can't.
func (c *Coordinator) registerSelf(ctx context.Context) bool {
	backoff, began := retry.Backoff{Min: retryStep / 10, Max: retryMost}, time.Now() // a lone node leads within milliseconds
	for {
		again, err := c.ensureRegistered(ctx)
		if err == nil {
			return true
		}
		if ctx.Err() != nil {
			return false
		}
		if !again {
			c.fail(err)
			return false
		}
		if fault.ReasonOf(err) == ReasonLastViewCopy {
			c.progress("waiting to be registered with the cluster: "+err.Error(), err)
		} else if time.Since(began) >= retryMost { // less is how every start goes
			c.progress("waiting to be registered with the cluster", err)
		}
		if backoff.Wait(ctx) != nil {
			return false
		}
		c.rejoin()
	}
}

// registration is the progress of registerSelf. Registering returns a drained node to service, so no request may be in flight, or be sent, once
// the node has completed its start.
type registration struct {
	mu   sync.Mutex // held while a request is in flight
	done bool
}

// ensureRegistered calls tryRegister, unless that is no longer needed.
func (c *Coordinator) ensureRegistered(ctx context.Context) (again bool, err error) {
	c.own.mu.Lock()
	defer c.own.mu.Unlock()
	if !c.own.done && !c.registered() {
		again, err = c.tryRegister(ctx)
	}
	c.own.done = err == nil
	return again, err
}

// registered tells whether the state has this node as it is. While no leader is heard that may be an old state: a node that was removed as it was off has itself for a member
// in its snapshot, no leader ever calls it, and only who asks is told.
func (c *Coordinator) registered() bool {
	if _, ok := c.leaderID(); !ok {
		return false
	}
	self := c.self(c.gossip.Load().addr)
	_, m := catalog.FindMember(c.State(), self.Id)
	if m == nil || m.State == dead || m.State == drained || m.State == removed || c.id.cluster == "" {
		return false
	}
	self.State, self.Voter = m.State, m.Voter
	return catalog.SameMember(self, m)
}

// registerTimeout bounds one try.
const registerTimeout = 3 * time.Second

// tryRegister asks once; again tells whether asking again may help.
func (c *Coordinator) tryRegister(ctx context.Context) (again bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	cmd := &internalv1.Command{Op: &internalv1.Command_RegisterMember{RegisterMember: &internalv1.RegisterMember{
		ClusterId: c.id.cluster, Member: c.self(c.gossip.Load().addr),
	}}}
	res, err := c.register(ctx, cmd)
	if err != nil {
		switch fault.KindOf(err) {
		case fault.Invalid, fault.Exists, fault.Conflict:
			return false, err
		}
		return true, err
	}
	if err := c.id.settle(c.meta, res.ClusterId); err != nil {
		return false, err
	}
	c.gossip.Load().settle(res.ClusterId)
	c.log.Info("registered with the cluster", "cluster", res.ClusterId)
	return false, nil
}

// register goes to the leader if Raft knows one, else through any peer that gossip knows.
func (c *Coordinator) register(ctx context.Context, cmd *internalv1.Command) (*internalv1.CommandResult, error) {
	if _, ok := c.leaderID(); ok {
		return c.proposeOnce(ctx, cmd)
	}
	peers := c.gossip.Load().inCluster()
	rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	err := error(fault.New(fault.Unavailable, "no node that belongs to a cluster is reachable"))
	for _, p := range peers {
		conn, dialErr := c.conns.to(p.NodeId, p.Grpc)
		if dialErr != nil {
			err = dialErr
			continue
		}
		var resp *internalv1.ProposeResponse
		resp, err = internalv1.NewControlClient(conn).Propose(ctx, &internalv1.ProposeRequest{Command: cmd, Forward: true})
		if err == nil {
			return resp.Result, nil
		}
		err = fault.FromGRPC(err)
		var f *fault.Error
		if errors.As(err, &f) && !fault.Retryable(err) && f.Kind != fault.Deadline || fault.ReasonOf(err) == ReasonLastViewCopy {
			return nil, err
		}
	}
	return nil, err
}
