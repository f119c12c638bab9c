package replica

import (
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// Horizon is what a primary reports to a strict read. It holds only if Epoch is the partition's current epoch, which the reader must check.
type Horizon struct {
	Epoch  ids.Epoch
	Closed ids.Tick
	// KafkaOpen reports an open Kafka transaction. Its coordinator may have acknowledged its commit without the partition's knowledge.
	KafkaOpen bool
}

// Horizon calls unclosed for each log that may have an acknowledged write after the closed tick. The tick is 0 for a prepared transaction, whose
// commit tick the partition does not know yet.
//
// It returns false unless the replica is the primary and has closed a tick. Until then, the uncommitted end of its log may have writes that its
// predecessor has acknowledged.
func (sq *Sequencer) Horizon(unclosed func(ids.StreamID, ids.Tick)) (Horizon, bool) {
	closed, ok := sq.ClosedTick()
	if !ok || sq.member.removed {
		return Horizon{}, false
	}
	for _, d := range sq.ticks.data {
		unclosed(d.Stream, d.Tick)
	}
	// A cluster transaction is acknowledged at its decision, which precedes the arrival of its outcome and the commit of its markers.
	for _, x := range sq.txns.open {
		if x.bound != 0 {
			for _, s := range x.streams {
				unclosed(s, 0)
			}
		}
	}
	for lsn := sq.log.commit + 1; lsn <= sq.log.end; lsn++ {
		if e := sq.log.tail.at(lsn); e.Flags.Has(logformat.FlagCommits) {
			unclosed(e.Stream, e.Tick)
		}
	}
	return Horizon{Epoch: sq.log.epoch(), Closed: closed, KafkaOpen: sq.hasKafkaTxns()}, true
}

// hasKafkaTxns reports whether a Kafka transaction has committed batches and no committed marker. It may also report one without such batches.
func (sq *Sequencer) hasKafkaTxns() bool {
	if sq.noKafkaTxns {
		return false
	}
	for _, st := range sq.log.streams {
		if slices.ContainsFunc(st.open, func(t transaction) bool { return !logformat.IsClusterTxn(t.producer) }) {
			return true
		}
	}
	sq.noKafkaTxns = true
	return false
}
