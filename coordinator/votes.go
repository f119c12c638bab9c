package coordinator

import (
	"slices"

	"github.com/hashicorp/raft"
)

// hashicorp/raft refuses its vote to a candidate that isn't a voter by the newest configuration in its own log. But that log may be the one that lags: the
// leader has made another node a voter, the two have committed that, and the leader is lost before the third hears of it. Then the new voter is refused, and
// refuses the third, whose log is shorter: of three voters two live, and nobody is elected until the lost one is back.
//
// Raft itself lets whoever asks be a candidate (Ongaro, Consensus: Bridging Theory and Practice, section 4.1): it counts the votes by the configuration in its own
// log, and a majority of any configuration has a member with all that was committed, who refuses a shorter log. The check is there to keep removed nodes from
// disturbing a leader. Here pre-votes do: who hears a leader refuses them.

// Consumer implements raft.Transport. Raft calls it once; what it starts ends with Close.
func (t *raftTransport) Consumer() <-chan raft.RPC {
	in, out := t.NetworkTransport.Consumer(), make(chan raft.RPC)
	go func() {
		for {
			var rpc raft.RPC
			select {
			case rpc = <-in:
				if !t.passes(rpc) {
					continue
				}
				t.admit(rpc.Command)
			case rpc = <-t.heartbeats:
			case <-t.ended:
				return
			}
			select {
			case out <- rpc:
			case <-t.ended:
				return
			}
		}
	}()
	return out
}

// admit lets a request for a vote pass that check. Without an id there is none, as older versions sent none; requests for pre-votes need one of a voter.
func (t *raftTransport) admit(request any) {
	switch r := request.(type) {
	case *raft.RequestVoteRequest:
		r.ID = nil
	case *raft.RequestPreVoteRequest:
		member := t.member.Load()
		if member == nil {
			return // Raft starts just now; the candidate asks again
		}
		servers := member.GetConfiguration().Configuration().Servers
		if i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.Suffrage == raft.Voter }); i >= 0 {
			r.ID = []byte(servers[i].ID)
		}
	}
}

// Close implements raft.WithClose. It may be called twice.
func (t *raftTransport) Close() error {
	t.end.Do(func() { close(t.ended) })
	return t.NetworkTransport.Close()
}
