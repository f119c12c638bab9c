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
	st := r.log.streams[f.Stream]
	if r.member.role != RoleLearner || logformat.TermOf(term) != r.log.hard.Term || r.follower.resetting != 0 || r.log.cat.Dropped(f.Stream) || st != nil && f.End <= st.next {
		return EarlyFile{}
	}
	return r.files.putEarly(f)
}

// putEarly stores a file of the current term, or returns the other early file of its log.
func (df *DerivedFiles) putEarly(f *logformat.ShippedFile) (inTheWay EarlyFile) {
	now := earlyFile{f.End, f.Checksum, df.log.hard.Term}
	if before, has := df.early[f.Stream]; before == now {
		return EarlyFile{}
	} else if has {
		before.term = logformat.Term{}
		df.early[f.Stream] = before
		return EarlyFile{f.Stream, before.end}
	}
	if df.early == nil {
		df.early = map[ids.StreamID]earlyFile{}
	}
	df.early[f.Stream] = now
	df.log.write(f.Put(df.log.id), logformat.Mutation{Key: logformat.EarlyFileKey(df.log.id, f.Stream), Value: binary.LittleEndian.AppendUint64(nil, uint64(f.End))})
	return EarlyFile{}
}

// forgetEarly is called when the log is wiped, which deletes the files.
func (df *DerivedFiles) forgetEarly() { df.early = nil }

// lacksFile reports whether a new entry is a stub whose file has not been received.
func (df *DerivedFiles) lacksFile(e *entry) bool {
	f := df.early[e.Stream]
	return e.Form == logformat.Sealed && !e.Gone && (f.term != df.log.hard.Term || f.end <= e.Base)
}

// completeFile ends the early state of a file, in the write of the entry that has just been pushed, if that is the file's last batch.
func (df *DerivedFiles) completeFile(e *entry) {
	if f, has := df.early[e.Stream]; has && f.term == df.log.hard.Term && e.End() >= f.end {
		delete(df.early, e.Stream)
		w := df.log.lastWrite()
		w.Mutations = append(w.Mutations, logformat.Mutation{Key: logformat.EarlyFileKey(df.log.id, e.Stream)})
		if e.Base < f.end { // only committed batches have files, and a restart must not let a truncation remove them
			w.Commit = e.LSN
		}
	}
}

// HasEarlyFile reports whether a log has a column file whose rows must not be used.
func (df *DerivedFiles) HasEarlyFile(log ids.StreamID) bool {
	_, has := df.early[log]
	return has
}

// AbandonedFiles returns the early files whose remaining batches will not arrive. The driver unseals their batches, and then calls DropEarlyFile.
func (df *DerivedFiles) AbandonedFiles() (files []EarlyFile) {
	for _, s := range slices.Sorted(maps.Keys(df.early)) {
		if f := (EarlyFile{s, df.early[s].end}); df.IsAbandoned(f) {
			files = append(files, f)
		}
	}
	return files
}

// IsAbandoned reports whether a file is among AbandonedFiles.
func (df *DerivedFiles) IsAbandoned(file EarlyFile) bool {
	f, has := df.early[file.Stream]
	return has && f.end == file.End && (f.term != df.log.hard.Term || df.log.cat.Dropped(file.Stream))
}

// DropEarlyFile deletes an abandoned file that no batch needs.
func (df *DerivedFiles) DropEarlyFile(f EarlyFile) {
	if df.member.role != RoleFailed && df.IsAbandoned(f) {
		delete(df.early, f.Stream)
		df.log.write(logformat.DeleteColumnFile(df.log.id, f.Stream, f.End), logformat.Mutation{Key: logformat.EarlyFileKey(df.log.id, f.Stream)})
	}
}

func (df *DerivedFiles) loadEarlyFiles(it StoreIter) error {
	df.early = map[ids.StreamID]earlyFile{}
	for ok := it.SeekGE(logformat.EarlyFileKey(df.log.id, 0)); ok; ok = it.Next() {
		s, isEarly := logformat.ParseEarlyFileKey(it.Key())
		if p, _ := logformat.PartitionOf(it.Key()); !isEarly || p != df.log.id {
			break
		}
		if len(it.Value()) != 8 {
			return df.member.corrupt("the mark of an early column file has %d bytes", len(it.Value()))
		}
		df.early[s] = earlyFile{end: ids.Offset(binary.LittleEndian.Uint64(it.Value()))}
	}
	return it.Error()
}
