package partition

import "github.com/millrace/millrace/internal/ids"

// Unchanged tells whether a row of a table, by the hash of its record's key (see KeyHash), is as it was at a tick, by all that anybody was acknowledged
// before the call. So who reads it as of that tick, once it has closed, needn't wait for a newer one. False: it was changed, or is about to be by a transaction; or that isn't known here.
//
// width is that by which the caller has chosen the partition. heard is the newest tick that who asks has seen something of. A primary that was deposed never hears of ticks that were issued since: what
// its successor has taken, it can't pass over.
func (h *Host) Unchanged(p ids.PartitionID, log ids.StreamID, width int, key uint64, since, heard ids.Tick) bool {
	hd := h.replicas.slot(p)
	if hd == nil || since == 0 {
		return false
	}
	hd.mu.Lock()
	defer hd.mu.Unlock()
	return hd.r.Sequencer().Unchanged(log, width, key, since, heard)
}
