package horizon

import (
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views"
)

// answers are the responses to one round, by node. Its methods decide what they prove, without I/O.
type answers map[string]*internalv1.HorizonResponse

// leader returns the answer of a leader that had no successor when the round began, or nil. A successor needs the votes of a majority, and each of
// those voters has a higher term from then on.
func (all answers) leader() *internalv1.HorizonResponse {
	for _, a := range all {
		voters, agree := a.Leadership.GetVoters(), 0
		for _, voter := range voters {
			if term := all[voter].GetTerm(); term != 0 && term <= a.Term {
				agree++
			}
		}
		if agree > len(voters)/2 {
			return a
		}
	}
	return nil
}

// missingPrimary returns a primary that has not answered, or "".
func (all answers) missingPrimary(st *internalv1.ClusterState) string {
	for _, p := range st.Partitions {
		if p.Primary != "" && all[p.Primary] == nil {
			return p.Primary
		}
	}
	return ""
}

// index returns the newest state that a node has reported.
func (all answers) index() (index uint64) {
	for _, a := range all {
		index = max(index, a.Index)
	}
	return index
}

// kafkaOpen reports whether some partition has an open Kafka transaction.
func (all answers) kafkaOpen() bool {
	for _, a := range all {
		if a.KafkaOpen {
			return true
		}
	}
	return false
}

// horizon combines the answers. c must be at least as new as index, and inEffect is a tick at which that state is in effect. It fails unless each
// partition's primary has answered in the epoch that c has, because a deposed primary lacks the writes of its successor.
func (all answers) horizon(c *catalogcache.Snapshot, leader *internalv1.HorizonResponse, inEffect ids.Tick) (*Horizon, error) {
	for i, p := range c.State.Partitions {
		if epochs := all[p.Primary].GetEpochs(); i >= len(epochs) || epochs[i] == 0 || epochs[i] != p.Epoch {
			return nil, fault.New(fault.Unavailable, "partition %d has no primary that is ready", p.Id).WithReason(views.ReasonNotReadable)
		}
	}
	h := &Horizon{}
	for _, a := range all {
		h.closed = max(h.closed, ids.Tick(a.ClosedTick))
	}
	h.base = max(h.closed, inEffect)
	h.highest = h.base
	for _, a := range all {
		for _, w := range a.Writes {
			tick := w.Tick
			if tick == 0 { // an acknowledged transaction chose its commit tick before the round began
				tick = leader.Leadership.Tick
			}
			h.require(c, w.Log, ids.Tick(tick))
		}
	}
	return h, nil
}
