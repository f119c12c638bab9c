package coordinator

import (
	"github.com/hashicorp/raft"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Horizon returns this node's Raft term and state index for a strict read, and its leadership if it considers itself the leader. It asks no other
// node. The reader confirms the leadership from the terms of the voters.
func (c *Coordinator) Horizon() *internalv1.HorizonResponse {
	resp := &internalv1.HorizonResponse{}
	if !c.running() {
		return resp
	}
	l := c.lead.Load() // before the state, which a new leader completes before it takes over
	resp.Index = c.State().Index
	if c.amnesia.active.Load() {
		return resp
	}
	resp.Term = c.raft.CurrentTerm()
	if l == nil || l.term != resp.Term || !c.elected() {
		return resp
	}
	resp.Leadership = &internalv1.HorizonResponse_Leadership{Tick: uint64(l.issued()), Voters: c.Voters()}
	return resp
}

// Voters returns the IDs of the voters in the newest Raft configuration that this node has.
func (c *Coordinator) Voters() (voters []string) {
	if !c.running() {
		return nil
	}
	for _, s := range c.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, string(s.ID))
		}
	}
	return voters
}
