package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/coordinator/history"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A node surveys its peers when it starts, while it knows no leader, and after it has refused a message for its history. The answers show which
// entries are committed, which voters are missing, and whether this node has diverged.

const (
	surveyTimeout = 700 * time.Millisecond // the first survey ends before the node's first election
	surveyPause   = 300 * time.Millisecond
	surveyOthers  = 8 // bounds the peers that are asked in addition to the voters
)

// survey is the immutable result of asking the peers.
type survey struct {
	at       time.Time
	voters   int
	missing  []string // names of the voters that do not answer, or cannot vote with this node
	noQuorum string   // why no leader can be elected, with the remedy; empty if one can

	longest   *internalv1.RaftHistory // the longest continuation of this node's history in any survey so far
	longestAt string                  // the name of the node that has it
}

// surveyedPeer is one peer in a survey.
type surveyedPeer struct {
	id, name, grpc string
	voter          bool
	answer         *internalv1.PingResponse // nil if there is none
	err            error
}

func (c *Coordinator) surveyLoop(ctx context.Context) {
	registered := c.registrations()
	for {
		peers := c.peersToSurvey(registered)
		c.askPeers(ctx, peers)
		if err := c.stopIfDiverged(peers); err != nil {
			c.fail(err)
			return
		}
		if err := c.recoverFromAmnesia(peers); err != nil {
			c.fail(err)
			return
		}
		c.surveyed.Store(c.summarize(peers))
		if retry.Pause(ctx, surveyPause) != nil {
			return
		}
		select {
		case <-c.resurvey:
		case <-ctx.Done():
			return
		}
	}
}

// registrations returns the last registration of each member in the part of the Raft log that is not applied yet. A restarted node applies
// nothing until there is a leader, so its state may know no members.
func (c *Coordinator) registrations() map[string]*internalv1.Member {
	out := map[string]*internalv1.Member{}
	for i := c.raft.AppliedIndex() + 1; c.HasPeers() && i <= c.raft.LastIndex(); i++ {
		var entry raft.Log
		if c.stores.logs.GetLog(i, &entry) != nil {
			break // a snapshot has replaced it
		}
		if entry.Type != raft.LogCommand {
			continue
		}
		cmd, _ := catalog.DecodeCommand(entry.Data) // the state machine reports the error
		if m := cmp.Or(cmd.GetBootstrap().GetMember(), cmd.GetRegisterMember().GetMember()); m != nil {
			out[m.Id] = m
		}
	}
	return out
}

// voterIDs returns the voters of the newest configuration in this node's log.
func (c *Coordinator) voterIDs() []string {
	var out []string
	for _, s := range c.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			out = append(out, string(s.ID))
		}
	}
	return out
}

func (c *Coordinator) peersToSurvey(registered map[string]*internalv1.Member) []*surveyedPeer {
	var peers []*surveyedPeer
	add := func(p surveyedPeer) {
		if p.id != string(c.id.node) && !slices.ContainsFunc(peers, func(q *surveyedPeer) bool { return q.id == p.id }) {
			peers = append(peers, &p)
		}
	}
	for _, id := range c.voterIDs() {
		_, m := catalog.FindMember(c.State(), id)
		m = cmp.Or(m, registered[id])
		add(surveyedPeer{id: id, name: cmp.Or(m.GetName(), id), grpc: m.GetGrpc(), voter: true})
	}
	others := c.gossip.Load().inCluster() // in random order
	for _, p := range others[:min(len(others), surveyOthers)] {
		add(surveyedPeer{id: p.NodeId, name: catalog.OneLine(p.Name), grpc: p.Grpc})
	}
	if from := c.conflicting.Swap(nil); from.GetNode() != "" {
		add(surveyedPeer{id: from.Node, name: from.Grpc, grpc: from.Grpc})
	}
	return peers
}

func (c *Coordinator) askPeers(ctx context.Context, peers []*surveyedPeer) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	cluster := c.gossip.Load().cluster()
	patience := grpc.WaitForReady(c.surveyed.Load() == nil) // the peers may be starting too
	var wg sync.WaitGroup
	for _, p := range peers {
		wg.Go(func() {
			p.answer, p.err = c.ping(c.expecting(ctx, p.name), p.grpc, &internalv1.PingRequest{Node: p.id, History: true, Quorum: true}, patience)
			// A restored cluster can have the node IDs of another one.
			if other := p.answer.GetClusterId(); other != "" && cluster != "" && other != cluster {
				p.answer = nil
			}
		})
	}
	wg.Wait()
}

// ping calls a node at its current address or, if that is unknown, at addr.
func (c *Coordinator) ping(ctx context.Context, addr string, r *internalv1.PingRequest, opts ...grpc.CallOption) (*internalv1.PingResponse, error) {
	current, _ := c.resolve(r.Node)
	if addr = cmp.Or(current, addr); addr == "" {
		return nil, fault.New(fault.Unavailable, "the address of member %s is not known", r.Node)
	}
	conn, err := c.conns.to(r.Node, addr)
	if err != nil {
		return nil, err
	}
	answer, err := internalv1.NewControlClient(conn).Ping(ctx, r, opts...)
	return answer, fault.FromGRPC(err)
}

// pingResponse describes this node as far as r asks for it.
func (c *Coordinator) pingResponse(r *internalv1.PingRequest) *internalv1.PingResponse {
	out := &internalv1.PingResponse{Node: string(c.id.node), Incarnation: c.incarnation}
	if r.History {
		out.History = c.applied.get()
	}
	if r.Quorum && c.running() {
		out.ClusterId, out.Generation, out.Voters = c.gossip.Load().cluster(), c.State().Generation, uint32(len(c.voterIDs()))
		out.Term, out.Votes = c.raft.CurrentTerm(), slices.Contains(c.voterIDs(), out.Node)
		out.Leads = c.IsLeader() && c.confirmLeadership() == nil
		out.LastIndex = c.raft.LastIndex()
		out.Leads = out.Leads && c.raft.CurrentTerm() == out.Term
		if out.Voters > 0 {
			_, _, out.NoQuorum = c.NoQuorum()
		}
	}
	return out
}

func (c *Coordinator) summarize(peers []*surveyedPeer) *survey {
	own := c.applied.get()
	s := &survey{at: time.Now(), voters: len(c.voterIDs()), longest: own, longestAt: c.cfg.Name}
	consider := func(h *internalv1.RaftHistory, name string) {
		if history.Head(h).GetLast() > history.Head(s.longest).GetLast() && history.Contains(h, own) {
			s.longest, s.longestAt = h, name
		}
	}
	if last := c.surveyed.Load(); last != nil {
		consider(last.longest, last.longestAt)
	}
	slices.SortFunc(peers, func(a, b *surveyedPeer) int { return cmp.Compare(a.name, b.name) })
	details, reachable := "", c.raft.LastIndex()
	for _, p := range peers {
		consider(p.answer.GetHistory(), p.name)
		if text := p.answer.GetNoQuorum(); text != "" && s.voters == 0 { // this node has not joined yet
			s.noQuorum = fmt.Sprintf("node %s reports: %s", p.name, text)
		}
		switch reason := fault.ReasonOf(p.err); {
		case !p.voter:
			continue
		case reason == ReasonDiverged, history.Compare(own, p.answer.GetHistory()) == history.Conflicting:
			details += fmt.Sprintf(". The cluster metadata of %s has diverged, so it cannot vote with this node", p.name)
		case reason == reasonWrongNode, reason == ReasonSecondCluster:
			details += fmt.Sprintf(". The node at the address of %[1]s does not have the data directory of %[1]s, so it cannot vote", p.name)
		case p.answer != nil:
			reachable = max(reachable, history.Head(p.answer.History).GetLast())
			continue
		}
		s.missing = append(s.missing, p.name)
	}
	const remedy = `see "millrace cluster recover-majority --help"`
	if c.amnesia.active.Load() {
		s.noQuorum = amnesiaRemedy
	} else if left := s.voters - len(s.missing); s.voters > 0 && left <= s.voters/2 {
		// This node cannot tell whether it is isolated or the last one running.
		s.noQuorum = fmt.Sprintf("this node finds no leader: %d of %d voters answer it, and a majority is needed. If %s are running, they continue without this node, "+
			"so fix the network; otherwise start them. Only if their disks are lost, %s%s", left, s.voters, strings.Join(s.missing, ", "), remedy, details)
	} else if len(s.missing) > 0 && reachable < history.Head(s.longest).GetLast() {
		s.noQuorum = fmt.Sprintf("this node finds no leader: the voters that answer lack committed Raft entries that %s has applied, so a data directory may be outdated. "+
			"Start %s. Only if their disks are lost, %s", s.longestAt, strings.Join(s.missing, ", "), remedy)
	}
	return s
}

// NoQuorum explains why no leader can be elected, with the remedy. It also returns the number of voters and the names of the missing ones. The
// text is empty if there is a leader, or if nothing is known to prevent an election. It works before the node has any state.
func (c *Coordinator) NoQuorum() (voters int, missing []string, text string) {
	s := c.surveyed.Load()
	if _, led := c.leaderID(); led || s == nil || time.Since(s.at) > 5*surveyTimeout {
		return 0, nil, ""
	}
	return s.voters, s.missing, s.noQuorum
}

// WhyAbsent asks at the address of a silent member why it does not serve. It returns ReasonNoRoom, ReasonDiverged, ReasonSecondCluster or "".
func (c *Coordinator) WhyAbsent(ctx context.Context, m *internalv1.Member) string {
	if !c.running() {
		return ""
	}
	_, err := c.ping(c.expecting(ctx, m.Name), m.Grpc, &internalv1.PingRequest{Node: m.Id})
	return absenceReason(err)
}

func absenceReason(err error) string {
	switch reason := fault.ReasonOf(err); reason {
	case ReasonNoRoom, ReasonDiverged, ReasonSecondCluster:
		return reason
	}
	return ""
}
