package coordinator

import (
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// amnesiaKey is not empty while the node may have forgotten a term, a vote or an entry that it has acknowledged.
const amnesiaKey = "amnesia"

// amnesiaRemedy explains why such a node is not ready.
const amnesiaRemedy = `this node has lost writes to damage, so it does not vote until the other voters have elected a leader without it. Start all other nodes. ` +
	`If they cannot form a majority, see "millrace cluster recover-majority --help"`

// amnesia keeps such a node out of Raft's quorums, in two steps:
//
//  1. It refuses all requests until a survey finds a witness: a leader that a quorum of the others confirms, and whose term no voter exceeds. The
//     node has promised nothing in a later term, and the witness has every entry that can have been committed with the node's help.
//  2. It follows leaders of that term or a later one, but neither votes nor campaigns until it has applied as many entries as the witness had.
type amnesia struct {
	active  atomic.Bool
	witness atomic.Pointer[internalv1.PingResponse]
}

func hasAmnesia(meta metaStore) (bool, error) {
	mark, _, err := meta.get(amnesiaKey)
	return len(mark) > 0, err
}

// check returns an error if a request must not reach Raft. A nil request stands for this node's own candidacy.
func (a *amnesia) check(request any) error {
	if !a.active.Load() {
		return nil
	}
	var term uint64
	switch r := request.(type) {
	case *raft.AppendEntriesRequest:
		term = r.Term
	case *raft.InstallSnapshotRequest:
		term = r.Term
	}
	if w := a.witness.Load(); w == nil || term < w.Term {
		return fault.New(fault.Unavailable, "the node has lost writes, and has not yet recovered its Raft log")
	}
	return nil
}

// findWitness returns nil if the answers include none.
func findWitness(peers []*surveyedPeer) (witness *internalv1.PingResponse) {
	var term uint64
	var voters uint32
	for _, p := range peers {
		if term = max(term, p.answer.GetTerm()); p.answer.GetVotes() {
			voters++
		}
		if p.answer.GetLeads() && p.answer.Term > witness.GetTerm() {
			witness = p.answer
		}
	}
	if witness.GetTerm() < term || voters+1 < witness.GetVoters() {
		return nil
	}
	return witness
}

// recoverFromAmnesia advances the recovery after a survey, and requests another survey until it is complete.
func (c *Coordinator) recoverFromAmnesia(peers []*surveyedPeer) error {
	a := &c.amnesia
	if !a.active.Load() {
		return nil
	}
	a.witness.CompareAndSwap(nil, findWitness(peers))
	if w := a.witness.Load(); w == nil || c.raft.CurrentTerm() < w.Term || c.raft.AppliedIndex() < w.LastIndex {
		select {
		case c.resurvey <- struct{}{}:
		default:
		}
		return nil
	}
	if err := c.meta.set(map[string][]byte{amnesiaKey: {}}); err != nil {
		return err
	}
	a.active.Store(false)
	c.log.Info("this node has recovered its Raft log, and votes again")
	return nil
}
