package coordinator

import (
	"log/slog"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

func TestAmnesiaNeedsAWitness(t *testing.T) {
	voter := func(term uint64, leads bool) *surveyedPeer {
		return &surveyedPeer{answer: &internalv1.PingResponse{Term: term, Leads: leads, Votes: true, Voters: 3}}
	}
	for name, peers := range map[string][]*surveyedPeer{
		"no leader":      {voter(5, false), voter(5, false)},
		"a silent voter": {voter(5, true), {}},
		"a later term":   {voter(5, true), voter(6, false)},
	} {
		if findWitness(peers) != nil {
			t.Errorf("there is a witness with %s", name)
		}
	}
	var a amnesia
	if a.active.Store(true); a.check(&raft.AppendEntriesRequest{Term: 9}) == nil {
		t.Error("the node follows without a witness")
	}
	a.witness.Store(findWitness([]*surveyedPeer{voter(5, true), voter(5, false)}))
	for _, refused := range []any{nil, &raft.RequestVoteRequest{Term: 9}, &raft.AppendEntriesRequest{Term: 4}} {
		if a.check(refused) == nil {
			t.Errorf("%+v is accepted", refused)
		}
	}
	if err := a.check(&raft.AppendEntriesRequest{Term: 5}); err != nil {
		t.Error(err)
	}
}

func TestRaftLogIsCutAtAGap(t *testing.T) {
	for name, c := range map[string]struct {
		third raft.Log
		last  uint64
	}{
		"same term":        {raft.Log{Index: 3, Term: 2}, 3},
		"new term":         {raft.Log{Index: 3, Term: 3, Type: raft.LogNoop}, 3},
		"missing entry":    {raft.Log{Index: 4, Term: 2}, 2},
		"lost truncation":  {raft.Log{Index: 3, Term: 1}, 2},
		"lost replacement": {raft.Log{Index: 3, Term: 3}, 2},
	} {
		o := storage.DefaultOptions()
		o.FS, o.Logger = vfs.NewMem(), slog.New(slog.DiscardHandler)
		store, err := storage.OpenLog("log", o)
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		f := newFolder(store)
		if err := f.stores.logs.StoreLogs([]*raft.Log{{Index: 1, Term: 1}, {Index: 2, Term: 2, Type: raft.LogNoop}, &c.third}); err != nil {
			t.Fatal(err)
		}
		err = f.cutAtGap(&Salvaged{})
		if last, _ := f.stores.logs.LastIndex(); err != nil || last != c.last {
			t.Errorf("%s: the log ends at %d: %v", name, last, err)
		}
	}
}
