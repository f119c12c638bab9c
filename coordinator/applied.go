package coordinator

import (
	"math"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/coordinator/history"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	historyKey     = "history"      // the history as of the start of its last run
	historyHeadKey = "history_head" // the last run, which changes with every command

	// stampRuns is the number of runs in the stamp of a frequent message.
	stampRuns = 4
	// smallRuns is the number of runs that are stored if the disk is so full that it accepts only small writes.
	smallRuns = 64
)

// appliedHistory is the history of all commands that a data directory has ever applied. It is stored, because Raft forgets at a restart which of
// its entries were committed.
type appliedHistory struct {
	meta       metaStore
	node, grpc string
	now        atomic.Pointer[stampedHistory]
}

// stampedHistory is a history with the forms in which frequent messages carry it.
type stampedHistory struct {
	whole    *internalv1.RaftHistory
	stamp    []byte            // an encoded HistoryStamp with the last stampRuns runs
	metadata map[string]string // the same for gRPC
}

func loadHistory(meta metaStore) (*internalv1.RaftHistory, error) {
	var parts [2]internalv1.RaftHistory
	for i, key := range []string{historyKey, historyHeadKey} {
		b, _, err := meta.get(key)
		if err != nil {
			return nil, err
		}
		if err := proto.Unmarshal(b, &parts[i]); err != nil {
			return nil, fault.Wrap(fault.Corrupted, err, "the data directory's list of applied Raft entries")
		}
	}
	return history.WithHead(&parts[0], &parts[1]), nil
}

// historyFacts returns the values that replace the stored history was with h.
func historyFacts(was, h *internalv1.RaftHistory) map[string][]byte {
	facts := map[string][]byte{}
	facts[historyHeadKey], _ = proto.Marshal(history.Tail(h, 1)) // a message without strings always encodes
	if history.Head(was).GetId() != history.Head(h).GetId() {
		facts[historyKey], _ = proto.Marshal(h)
	}
	return facts
}

func (a *appliedHistory) get() *internalv1.RaftHistory { return a.now.Load().whole }

func (a *appliedHistory) publish(h *internalv1.RaftHistory) {
	stamp := a.stampOf(history.Tail(h, stampRuns))
	a.now.Store(&stampedHistory{h, stamp, map[string]string{stampHeader: string(stamp)}})
}

func (a *appliedHistory) stampOf(h *internalv1.RaftHistory) []byte {
	b, _ := proto.Marshal(&internalv1.HistoryStamp{Node: a.node, Grpc: a.grpc, History: h}) // the node could not register with invalid strings
	return b
}

// advance records the state machine's history, unless the state machine is still replaying what it applied before a restart.
//
// The write needs no sync. It precedes the publication of the state, so the log store makes it durable before any write that depends on that state.
func (a *appliedHistory) advance(h *internalv1.RaftHistory) error {
	was := a.get()
	if history.Head(h).GetLast() <= history.Head(was).GetLast() && history.Compare(was, h) != history.Conflicting {
		return nil
	}
	err := a.meta.setUnsynced(historyFacts(was, h))
	if err != nil {
		err = a.meta.setUnsynced(historyFacts(was, history.Tail(h, smallRuns)))
	}
	if err != nil {
		return fault.Wrap(fault.KindOf(err), err, "recording the applied Raft entries")
	}
	a.publish(h)
	return nil
}

// HistoryStart returns the index of the oldest command in this node's history, or the highest index if it has none. The cluster was upgraded by then.
func (c *Coordinator) HistoryStart() uint64 {
	if runs := c.applied.get().GetRuns(); len(runs) > 0 {
		return runs[0].First
	}
	return math.MaxUint64
}
