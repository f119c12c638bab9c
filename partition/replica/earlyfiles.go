package replica

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A learner receives a column file before the sealed batches that need it. Until the last of them has arrived, the file is early: it has
// rows that the log lacks. Another primary might append other records at those offsets, so an early file is trusted only within its term.

// earlyFile is a column file that ends beyond its log.
type earlyFile struct {
	end      ids.Offset
	checksum uint32
	term     logformat.Term // in which it was received; zero after a restart
}

// EarlyFile names a column file that ends beyond its log.
type EarlyFile struct {
	Stream ids.StreamID
	End    ids.Offset
}

// ReceiveFile delivers a column file from the primary of a term. It does nothing if the log needs no such file, in which case it later rejects
// the stubs. If another early file is in the way, it returns that one, which the driver must discard before it calls again.
func (r *Replica) ReceiveFile(term *internalv1.LogTerm, f *logformat.ShippedFile) (inTheWay EarlyFile) {
	st, now := r.streams[f.Stream], earlyFile{f.End, f.Checksum, r.hard.Term}
	if r.role != RoleLearner || logformat.TermOf(term) != r.hard.Term || r.resetting != 0 || r.cat.Dropped(f.Stream) || st != nil && f.End <= st.next {
		return EarlyFile{}
	}
	if before, has := r.early[f.Stream]; before == now {
		return EarlyFile{}
	} else if has {
		before.term = logformat.Term{}
		r.early[f.Stream] = before
		return EarlyFile{f.Stream, before.end}
	}
	if r.early == nil {
		r.early = map[ids.StreamID]earlyFile{}
	}
	r.early[f.Stream] = now
	r.write(f.Put(r.id), logformat.Mutation{Key: logformat.EarlyFileKey(r.id, f.Stream), Value: binary.LittleEndian.AppendUint64(nil, uint64(f.End))})
	return EarlyFile{}
}

// lacksFile reports whether a new entry is a stub whose file has not been received.
func (r *Replica) lacksFile(e *entry) bool {
	f := r.early[e.Stream]
	return e.Form == logformat.Sealed && !e.Gone && (f.term != r.hard.Term || f.end <= e.Base)
}

// completeFile ends the early state of a file, in the write of the entry that has just been pushed, if that is the file's last batch.
func (r *Replica) completeFile(e *entry) {
	if f, has := r.early[e.Stream]; has && f.term == r.hard.Term && e.End() >= f.end {
		delete(r.early, e.Stream)
		w := &r.fx.Writes[len(r.fx.Writes)-1]
		w.Mutations = append(w.Mutations, logformat.Mutation{Key: logformat.EarlyFileKey(r.id, e.Stream)})
		if e.Base < f.end { // only committed batches have files, and a restart must not let a truncation remove them
			w.Commit = e.LSN
		}
	}
}

// HasEarlyFile reports whether a log has a column file whose rows must not be used.
func (r *Replica) HasEarlyFile(log ids.StreamID) bool {
	_, has := r.early[log]
	return has
}

// AbandonedFiles returns the early files whose remaining batches will not arrive. The driver unseals their batches, and then calls DropEarlyFile.
func (r *Replica) AbandonedFiles() (files []EarlyFile) {
	for _, s := range slices.Sorted(maps.Keys(r.early)) {
		if f := (EarlyFile{s, r.early[s].end}); r.IsAbandoned(f) {
			files = append(files, f)
		}
	}
	return files
}

// IsAbandoned reports whether a file is among AbandonedFiles.
func (r *Replica) IsAbandoned(file EarlyFile) bool {
	f, has := r.early[file.Stream]
	return has && f.end == file.End && (f.term != r.hard.Term || r.cat.Dropped(file.Stream))
}

// DropEarlyFile deletes an abandoned file that no batch needs.
func (r *Replica) DropEarlyFile(f EarlyFile) {
	if r.role != RoleFailed && r.IsAbandoned(f) {
		delete(r.early, f.Stream)
		r.write(logformat.DeleteColumnFile(r.id, f.Stream, f.End), logformat.Mutation{Key: logformat.EarlyFileKey(r.id, f.Stream)})
	}
}

func (r *Replica) loadEarlyFiles(it StoreIter) error {
	r.early = map[ids.StreamID]earlyFile{}
	for ok := it.SeekGE(logformat.EarlyFileKey(r.id, 0)); ok; ok = it.Next() {
		s, isEarly := logformat.ParseEarlyFileKey(it.Key())
		if p, _ := logformat.PartitionOf(it.Key()); !isEarly || p != r.id {
			break
		}
		if len(it.Value()) != 8 {
			return r.corrupt("the mark of an early column file has %d bytes", len(it.Value()))
		}
		r.early[s] = earlyFile{end: ids.Offset(binary.LittleEndian.Uint64(it.Value()))}
	}
	return it.Error()
}
