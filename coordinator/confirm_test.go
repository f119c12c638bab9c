package coordinator

import (
	"testing"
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
