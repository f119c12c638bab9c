package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/coordinator/history"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// divergedKey marks a data directory whose history conflicts with its cluster's. Only ForceMajority removes the mark.
const divergedKey = "diverged"

// DivergedRemedy tells an operator how to resolve the divergence of a node.
const DivergedRemedy = `to keep the cluster's data, stop the diverged node, move its data directory away, and start it with --join. ` +
	`To keep the diverged node's data instead, stop all nodes, run "millrace cluster recover-majority --data DIR --unsafe" on it, start it, ` +
	`and start the others with empty data directories and --join. Either choice loses the writes that only the other side has`

// divergedError returns the error with which a diverged node stops, and answers all requests. note is the value of divergedKey.
func divergedError(note string) error {
	return fault.SQL(fault.Unavailable, "57P03", "this node has diverged from its cluster and is not serving: it has applied other metadata changes than the leader, "+
		"probably because a node was started on an outdated data directory. %s. Its data is kept; %s", note, DivergedRemedy).WithReason(ReasonDiverged)
}

func checkNotDiverged(meta metaStore) error {
	mark, _, err := meta.get(divergedKey)
	if err == nil && len(mark) > 0 {
		return divergedError(string(mark))
	}
	return err
}

// conflictWith returns the error for a message from a conflicting history, and starts the survey that decides whether this node must stop.
func (c *Coordinator) conflictWith(from *internalv1.HistoryStamp) error {
	c.conflicting.Store(from)
	signal(c.resurvey)
	return fault.New(fault.Unavailable, "the cluster metadata of node %s conflicts with the sender's; see SHOW PROBLEMS", c.cfg.Name)
}

// stopIfDiverged marks the data directory and returns an error if a leader with a conflicting history prevails over this node. A conflict alone
// does not show which side is the cluster.
func (c *Coordinator) stopIfDiverged(peers []*surveyedPeer) error {
	own := c.applied.get()
	conflicts := func(p *surveyedPeer) bool { return history.Compare(own, p.answer.History) == history.Conflicting }
	i := slices.IndexFunc(peers, func(p *surveyedPeer) bool { return (p.answer.GetLeads() || c.predatesJoinOf(p)) && conflicts(p) })
	if i < 0 {
		return nil
	}
	side := c.pingResponse(&internalv1.PingRequest{Quorum: true})
	for _, p := range peers {
		if p.answer.GetLeads() && !conflicts(p) {
			side = p.answer
		}
	}
	if !prevails(peers[i].answer, side) {
		return nil
	}
	note := fmt.Sprintf("Its last run lasted from %s to %s, and the cluster may lack writes that it acknowledged until then",
		c.began.UTC().Format(time.RFC3339), time.Now().UTC().Format(time.RFC3339))
	c.diverged.Store(&note)
	c.log.Error("this node has applied Raft entries that conflict with the leader's", "leader", peers[i].name, "applied", history.Head(own).GetLast())
	if err := c.meta.set(map[string][]byte{divergedKey: []byte(note)}); err != nil {
		return err
	}
	return divergedError(note)
}

// predatesJoinOf reports whether this node leads as the only voter, and a voter of the same cluster has joined without its knowledge. It then
// need not wait for the other side to elect a leader, and would acknowledge writes for as long as it did.
func (c *Coordinator) predatesJoinOf(p *surveyedPeer) bool {
	if !p.answer.GetVotes() || c.lead.Load() == nil || len(c.voterIDs()) > 1 {
		return false
	}
	_, m := catalog.FindMember(c.State(), p.id)
	return m == nil && p.answer.ClusterId == c.State().ClusterId
}

// prevails reports whether a leader that its quorum has just confirmed represents the cluster, rather than the side of another node.
func prevails(leader, other *internalv1.PingResponse) bool {
	switch {
	case leader.Generation != other.Generation: // an operator has chosen
		return leader.Generation > other.Generation
	case other.Leads, leader.Voters == 1: // a disk from before the other nodes joined is a quorum by itself
		return leader.Voters > other.Voters
	}
	return true
}
