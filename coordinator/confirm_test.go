package coordinator

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestOnlyLaterAcceptancesOfVotersConfirm(t *testing.T) {
	asked := time.Unix(100, 0)
	before, after := acceptance{7, asked.Add(-time.Millisecond)}, acceptance{7, asked.Add(time.Millisecond)}
	for name, c := range map[string]struct {
		accepted map[raft.ServerID]acceptance
		want     bool
	}{
		"a voter":            {map[raft.ServerID]acceptance{"b": after}, true},
		"a non-voter":        {map[raft.ServerID]acceptance{"d": after}, false},
		"an earlier request": {map[raft.ServerID]acceptance{"b": before, "c": before, "d": after}, false},
		"an earlier term":    {map[raft.ServerID]acceptance{"b": {6, after.sent}}, false},
	} {
		if got := (&raftTransport{accepted: c.accepted}).acceptedBy([]string{"a", "b", "c"}, "a", 7, asked); got != c.want {
			t.Errorf("%s: confirmed is %v", name, got)
		}
	}
}

// Only a voter ends the wait early. Otherwise a leader without a majority would exchange heartbeats with its non-voters in a busy loop.
func TestWaitForAcceptance(t *testing.T) {
	for follower, want := range map[raft.ServerID]time.Duration{"b": time.Millisecond, "non-voter": confirmWait} {
		synctest.Test(t, func(t *testing.T) {
			trans, asked := trackPipelines(nil, nil), time.Now()
			time.AfterFunc(time.Millisecond, func() { trans.noteAcceptance(follower, acceptance{7, asked}) })
			confirmed := trans.awaitAcceptance([]string{"a", "b", "c"}, "a", 7, asked)
			if waited := time.Since(asked); waited != want || confirmed != (follower == "b") {
				t.Errorf("%s: confirmed is %v after %v, want a wait of %v", follower, confirmed, waited, want)
			}
		})
	}
}
