package coordinator

import (
	"context"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/test/kit/poll"
)

// voterOf starts a voter whose log has the first of configurations, all of one term.
func voterOf(t *testing.T, id string, trans *raftTransport, configurations []raft.Configuration) *raft.Raft {
	t.Helper()
	store := raft.NewInmemStore()
	for i, c := range configurations {
		if err := store.StoreLog(&raft.Log{Index: uint64(i + 1), Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := store.SetUint64([]byte(currentTermKey), 1); err != nil {
		t.Fatal(err)
	}
	cfg := DefaultConfig()
	r, err := raft.NewRaft(raftConfig(&cfg, id, hclog.NewNullLogger()), newFSM(func(err error) { t.Error(err) }), store, store, raft.NewDiscardSnapshotStore(), trans)
	if err != nil {
		t.Fatal(err)
	}
	trans.member.Store(r)
	t.Cleanup(func() {
		if err := r.Shutdown().Error(); err != nil {
			t.Error(err)
		}
		trans.CloseStreams() // whose other ends are read until then
	})
	return r
}

// TestVotesForWhoIsNew: the leader is lost, and of the two voters that are left one doesn't know yet what has become of the configuration. They elect the one that does.
func TestVotesForWhoIsNew(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		// servers of each configuration: voters in capitals. A is lost.
		log []string
		b   int // how much of the log B has; C has all
	}{
		{"the new voter was none before", []string{"AB", "ABc", "ABC"}, 2},
		{"it wasn't even there, and has taken the place of another", []string{"ABD", "ABDc", "ABDC", "ABC"}, 1},
		{"neither of them was a voter", []string{"A", "Ac", "Acb", "ACb", "ABC"}, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			at := map[rune]raft.ServerAddress{'A': "127.0.0.1:1", 'D': "127.0.0.1:1"} // nobody listens there
			trans := map[rune]*raftTransport{}
			for _, id := range "BC" {
				inner, err := raft.NewTCPTransportWithLogger("127.0.0.1:0", nil, 2, raftTimeout, hclog.NewNullLogger())
				if err != nil {
					t.Fatal(err)
				}
				trans[id], at[id] = trackPipelines(inner, openGate{}), inner.LocalAddr()
			}
			var log []raft.Configuration
			for _, servers := range c.log {
				var conf raft.Configuration
				for _, id := range servers {
					s := raft.Server{ID: raft.ServerID(id), Suffrage: raft.Voter}
					if id >= 'a' {
						id -= 'a' - 'A'
						s.ID, s.Suffrage = raft.ServerID(id), raft.Nonvoter
					}
					s.Address = at[id]
					conf.Servers = append(conf.Servers, s)
				}
				log = append(log, conf)
			}
			b, all := voterOf(t, "B", trans['B'], log[:c.b]), voterOf(t, "C", trans['C'], log)
			poll.Until(t, "there is a leader", func() bool { return all.State() == raft.Leader || b.State() == raft.Leader })
		})
	}
}

// TestDrainedVotes: a node that is drained and still runs lets one of the two others be lost.
func TestDrainedVotes(t *testing.T) {
	t.Parallel()
	nodes := startThree(t, nil)
	leader, others := leaderOf(t, nodes)
	if err := leader.Drain(context.Background(), others[0].ID()); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, "it is drained, and votes", func() bool {
		m := others[1].member(others[0]) // who may lead next has to know it
		return m.State == drained && m.Voter
	})
	leader.kill()
	poll.Until(t, "the node that is left leads", others[1].IsLeader)
}
