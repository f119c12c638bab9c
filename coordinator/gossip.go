package coordinator

import (
	"errors"
	"log"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// gossip finds peers and spreads their addresses. A node's gossip name is its id and the process's incarnation, so that
// one which restarts at another address is new to the others at once, whatever became of its old self. Nodes of another
// cluster are neither listened to nor heard.
type gossip struct {
	log  *slog.Logger
	list *memberlist.Memberlist
	addr string // where peers reach it

	probes sync.WaitGroup // of announce

	mu      sync.Mutex
	self    *internalv1.GossipMeta
	peers   map[string]peer // by gossip name
	foreign string          // another cluster's id, of a node that we met
	at      string          // its address
	changed func()          // called after every change, not under mu
}

type peer struct {
	meta *internalv1.GossipMeta
	addr string // of its gossip
	seen time.Time
}

// before tells whether p is an older process of the node than o.
func (p peer) before(o peer) bool {
	if a, b := p.meta.StartedUs, o.meta.StartedUs; a != b && a != 0 && b != 0 {
		return a < b
	}
	return p.seen.Before(o.seen)
}

// Gossip's pace: relaxed, as nothing waits for it. A dead node is found within about 7 s. Probes and rounds of gossip fall together, so that a node at rest
// wakes once for both. Its own news don't wait for them: see announce.
const (
	gossipInterval = 2 * time.Second
	gossipSuspects = 2 // intervals in which a node may deny that it is dead; more in a cluster of over ten
	gossipHearers  = 3 // peers that get news from their source
	gossipSync     = 30 * time.Second
	gossipForget   = 10 * time.Second // how long the dead are told that they are
	gossipTCP      = 3 * time.Second
)

// startGossip takes over the sockets and joins nobody yet. What the library logs goes through named.
func startGossip(sockets *GossipSockets, incarnation string, self *internalv1.GossipMeta, l *slog.Logger, named func(string) string, changed func()) (*gossip, error) {
	self.Sealed = sockets.mode != certs.Off
	g := &gossip{log: l.With("part", "gossip"), self: self, peers: map[string]peer{}, changed: changed}
	t := newGossipTransport(sockets, g.takes, g.log)
	var err error
	if g.addr, err = t.addr(); err != nil {
		return nil, errors.Join(err, t.Shutdown())
	}
	c := memberlist.DefaultLANConfig()
	c.Name = self.NodeId + "/" + incarnation
	c.Transport = t
	c.GossipInterval, c.ProbeInterval, c.PushPullInterval = gossipInterval, gossipInterval, gossipSync
	c.GossipToTheDeadTime, c.TCPTimeout = gossipForget, gossipTCP
	c.SuspicionMult = gossipSuspects
	c.EnableCompression = false
	c.Logger = log.New(&gossipLog{log: g.log, damp: &damper{}, named: named}, "", 0)
	c.Delegate, c.Events, c.Alive, c.Merge = g, g, g, g
	g.list, err = memberlist.Create(c)
	if err != nil {
		return nil, errors.Join(fault.Wrap(fault.Unavailable, err, "starting gossip at %s", g.addr), t.Shutdown())
	}
	return g, nil
}

// join contacts the addresses and tells how many answered.
func (g *gossip) join(addrs []string) (int, error) {
	if len(addrs) == 0 {
		return 0, nil
	}
	n, err := g.list.Join(addrs)
	if err != nil {
		err = notJoined(err)
	}
	if n > 0 {
		g.announce()
	}
	return n, err
}

// announce sends the news that wait for the next round to some peers at once, with a probe. It doesn't wait for the answers.
func (g *gossip) announce() {
	g.mu.Lock()
	defer g.mu.Unlock()
	told := 0
	for name, p := range g.peers {
		to, err := netip.ParseAddrPort(p.addr)
		if err != nil || p.addr == g.addr || told == gossipHearers {
			continue
		}
		told++
		g.probes.Go(func() { _, _ = g.list.Ping(name, net.UDPAddrFromAddrPort(to)) })
	}
}

// update spreads what this node says of itself. What is lost reaches the others with the next exchange.
func (g *gossip) update() {
	_ = g.list.UpdateNode(time.Nanosecond) // it would wait for the rounds
	g.announce()
}

// notJoined is the library's error in one line. Where something else than gossip answered, which is most often a peer's gRPC port,
// it says so.
func notJoined(err error) error {
	var why []string
	for line := range strings.Lines(err.Error()) {
		if line, ok := strings.CutPrefix(strings.TrimSpace(line), "* "); ok {
			if strings.Contains(line, "invalid msgType") {
				line += " (this is not a gossip address; use the peer's --gossip address, port 7071 by default)"
			}
			why = append(why, line)
		}
	}
	if len(why) == 0 {
		return err
	}
	return errors.New(strings.Join(why, "; "))
}

// settle tells the others that this node belongs to cluster.
func (g *gossip) settle(cluster string) {
	g.mu.Lock()
	g.self.ClusterId = cluster
	g.mu.Unlock()
	g.update()
}

// tell spreads the generation that this node's state has.
func (g *gossip) tell(generation uint64) {
	g.mu.Lock()
	same := g.self.Generation == generation
	g.self.Generation = generation
	g.mu.Unlock()
	if !same {
		g.update()
	}
}

// metForeign returns the id of another cluster whose node answered, if any.
func (g *gossip) metForeign() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.foreign
}

// cluster returns the id of the cluster that this node belongs to; empty: none yet.
func (g *gossip) cluster() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.self.ClusterId
}

// foreignAddress returns where that node was; empty: none was met.
func (g *gossip) foreignAddress() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.at
}

// inCluster lists the live peers that belong to a cluster.
func (g *gossip) inCluster() []*internalv1.GossipMeta {
	g.mu.Lock()
	defer g.mu.Unlock()
	newest := map[string]peer{} // by node
	for _, p := range g.peers {
		if old, ok := newest[p.meta.NodeId]; p.meta.ClusterId != "" && p.meta.NodeId != g.self.NodeId && (!ok || old.before(p)) {
			newest[p.meta.NodeId] = p
		}
	}
	var out []*internalv1.GossipMeta
	for _, p := range newest {
		out = append(out, p.meta)
	}
	return out
}

// find returns what gossip last heard of a live member.
func (g *gossip) find(id ids.NodeID) (*internalv1.GossipMeta, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	var best peer
	for _, p := range g.peers {
		if p.meta.NodeId == string(id) && (best.meta == nil || best.before(p)) {
			best = p
		}
	}
	return best.meta, best.meta != nil
}

// takes tells which packets the nodes at an address take. Where an old process and a new one differ, nothing is known.
func (g *gossip) takes(addr string) sealing {
	g.mu.Lock()
	defer g.mu.Unlock()
	found := sealingUnknown
	for _, p := range g.peers {
		if p.addr != addr {
			continue
		}
		takes := takesPlain
		if p.meta.Sealed {
			takes = takesSealed
		}
		if found != sealingUnknown && found != takes {
			return sealingUnknown
		}
		found = takes
	}
	return found
}

// leave says that this node goes. Nobody need hear it: they find out.
func (g *gossip) leave() {
	_ = g.list.Leave(time.Nanosecond) // it would wait for the rounds
	g.announce()
}

// stop takes up to half a second where news were announced to a peer that doesn't answer.
func (g *gossip) stop() {
	g.probes.Wait()
	if err := g.list.Shutdown(); err != nil {
		g.log.Debug("gossip shutdown", "error", err)
	}
}

func parseMeta(b []byte) *internalv1.GossipMeta {
	m := &internalv1.GossipMeta{}
	if err := proto.Unmarshal(b, m); err != nil || m.NodeId == "" {
		return nil
	}
	return m
}

// admit refuses nodes of another cluster and remembers that there are some.
func (g *gossip) admit(n *memberlist.Node) error {
	m := parseMeta(n.Meta)
	if m == nil {
		return fault.New(fault.Invalid, "%s is not a Millrace node", n.Address())
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if own := g.self.ClusterId; own != "" && m.ClusterId != "" && m.ClusterId != own {
		g.foreign, g.at = m.ClusterId, n.Address()
		return catalog.ForeignClusterError(own, m.ClusterId)
	}
	return nil
}

// NotifyAlive implements memberlist.AliveDelegate.
func (g *gossip) NotifyAlive(n *memberlist.Node) error { return g.admit(n) }

// NotifyMerge implements memberlist.MergeDelegate.
func (g *gossip) NotifyMerge(nodes []*memberlist.Node) error {
	for _, n := range nodes {
		if n.State == memberlist.StateDead || n.State == memberlist.StateLeft {
			continue
		}
		if err := g.admit(n); err != nil {
			return err
		}
	}
	return nil
}

func (g *gossip) note(n *memberlist.Node, gone bool) {
	m := parseMeta(n.Meta)
	g.mu.Lock()
	_, known := g.peers[n.Name]
	switch {
	case gone || m == nil:
		delete(g.peers, n.Name)
	case known:
		g.peers[n.Name] = peer{m, n.Address(), g.peers[n.Name].seen}
	default:
		g.peers[n.Name] = peer{m, n.Address(), time.Now()}
	}
	g.mu.Unlock()
	g.changed()
}

// NotifyJoin implements memberlist.EventDelegate.
func (g *gossip) NotifyJoin(n *memberlist.Node) { g.note(n, false) }

// NotifyLeave implements memberlist.EventDelegate.
func (g *gossip) NotifyLeave(n *memberlist.Node) { g.note(n, true) }

// NotifyUpdate implements memberlist.EventDelegate.
func (g *gossip) NotifyUpdate(n *memberlist.Node) { g.note(n, false) }

// NodeMeta implements memberlist.Delegate.
func (g *gossip) NodeMeta(limit int) []byte {
	g.mu.Lock()
	defer g.mu.Unlock()
	b, err := proto.Marshal(g.self)
	if err != nil || len(b) > limit { // the fields' own bounds keep it below
		return nil
	}
	return b
}

// NotifyMsg implements memberlist.Delegate; nothing is sent that way.
func (g *gossip) NotifyMsg([]byte) {}

// GetBroadcasts implements memberlist.Delegate.
func (g *gossip) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements memberlist.Delegate.
func (g *gossip) LocalState(bool) []byte { return nil }

// MergeRemoteState implements memberlist.Delegate.
func (g *gossip) MergeRemoteState([]byte, bool) {}
