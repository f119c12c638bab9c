package replica

import (
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/storage"
)

// Stores reports whether the replica must have a batch on its disk: neither retention nor a truncation has removed it.
func (rw *Rewriter) Stores(h *logformat.Header) bool {
	st := rw.log.streams[h.Stream]
	return !rw.member.removed && st != nil && h.End() > st.start && h.LSN <= rw.log.end && rw.log.hist.At(h.LSN) == h.Term
}

// Replacement is an unsealed batch that takes the place of a damaged one.
type Replacement struct {
	logformat.Header
	Payload []byte
	Blank   bool // its records have been given up
}

// Repair stores replacements for batches of a log. It returns false and does nothing if the records have changed since the version that was read.
// Sealing does not matter, because an unsealed batch needs no file.
func (rw *Rewriter) Repair(log ids.StreamID, read LogVersion, batches []Replacement) bool {
	if !rw.canRepair(log) || !rw.version(log).SameRecords(read) {
		return false
	}
	var muts []logformat.Mutation
	for _, b := range batches {
		if !rw.Stores(&b.Header) {
			continue
		}
		head := b.Bytes(0)
		muts = append(muts, logformat.Mutation{Key: storage.LogKey(rw.log.id, log, b.Base), Value: head, Large: b.Payload})
		if b.Flags.Has(logformat.FlagCompacted) { // the source may have compacted it further
			index := make([]byte, logformat.IndexLen)
			logformat.EncodeIndex(index, head, min(b.LSN, rw.log.commit))
			muts = append(muts, logformat.Mutation{Key: logformat.IndexKey(rw.log.id, b.LSN), Value: index})
		}
	}
	if i := slices.IndexFunc(batches, func(b Replacement) bool { return b.Blank }); i >= 0 {
		muts = append(muts, deleteDerivedAfter(rw.log.cat, rw.log.id, log, batches[i].Base)...)
	}
	first, last := &batches[0], &batches[len(batches)-1]
	rw.writeRepair(log, append(muts, logformat.Mutation{Key: storage.LogKey(rw.log.id, log, first.Base), End: storage.LogKey(rw.log.id, log, last.End()), Reclaim: true})...)
	return true
}

// DeleteColumnFile deletes a file that no batch needs in the version that was read. It returns false if the log has another version.
func (rw *Rewriter) DeleteColumnFile(stream, log ids.StreamID, read LogVersion, end ids.Offset) bool {
	if !rw.canRepair(log) || rw.version(log) != read {
		return false
	}
	rw.writeRepair(log, logformat.Mutation{Key: storage.ColumnFileKey(rw.log.id, stream, end)})
	return true
}

func (rw *Rewriter) canRepair(log ids.StreamID) bool {
	return rw.member.role != RoleNone && rw.member.role != RoleFailed && rw.log.streams[log] != nil
}

// writeRepair changes the log's version, which invalidates concurrent rewrites, and makes the sealer look for missing files.
func (rw *Rewriter) writeRepair(log ids.StreamID, muts ...logformat.Mutation) {
	st := rw.log.streams[log]
	st.rewrites.sealOp = rw.log.write(muts...)
	st.rewrites.rewriteOp = st.rewrites.sealOp
}
