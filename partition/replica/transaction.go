package replica

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/partition/logformat"
)

// transaction is one that has records in a stream's log and hasn't ended, or whose marker isn't committed: of a Kafka producer, or of this
// cluster's own, whose id stands for the producer's.
type transaction struct {
	producer uint64
	first    ids.Offset
	end      logformat.LSN // of its marker; 0: none has come
	bound    ids.Tick      // see Header.Bound
}

// openMut is what is stored of an open transaction.
func (t *transaction) openMut(p ids.PartitionID, s ids.StreamID) logformat.Mutation {
	value := binary.LittleEndian.AppendUint64([]byte{logformat.Version}, uint64(t.first))
	if t.bound != 0 {
		value[0] = logformat.ClusterTxnVersion
		value = binary.LittleEndian.AppendUint64(value, uint64(t.bound))
	}
	return logformat.Mutation{Key: logformat.OpenKey(p, s, t.producer), Value: value}
}

// PutOpenTransaction returns the mutation that stores an open transaction, for a log that is being salvaged.
func PutOpenTransaction(p ids.PartitionID, k logformat.ProducerKey, first ids.Offset, bound ids.Tick) logformat.Mutation {
	return (&transaction{producer: k.ID, first: first, bound: bound}).openMut(p, k.Stream)
}

func (t *transaction) decodeOpen(producer uint64, v []byte) error {
	*t = transaction{producer: producer}
	switch {
	case len(v) == 9 && v[0] == logformat.Version:
	case len(v) == 17 && v[0] == logformat.ClusterTxnVersion:
		t.bound = ids.Tick(binary.LittleEndian.Uint64(v[9:]))
	case len(v) > 0 && v[0] > logformat.ClusterTxnVersion:
		return version.Newer("an open transaction", int(v[0]), logformat.ClusterTxnVersion)
	default:
		return fault.New(fault.Corrupted, "open transaction state of %d bytes is invalid", len(v))
	}
	t.first = ids.Offset(binary.LittleEndian.Uint64(v[1:]))
	return nil
}

// maxOpenTransactions bounds them in each log.
const maxOpenTransactions = 1 << 14

// stable returns the last stable offset: what is below is committed, and no transaction that has records there can still end.
func (st *streamLog) stable() ids.Offset {
	if len(st.open) > 0 {
		return max(min(st.committed, st.open[0].first), st.start) // its first records may have been deleted
	}
	return st.committed
}

// ended forgets the transaction whose marker is committed now.
func (st *streamLog) ended(marker logformat.LSN) {
	st.open = slices.DeleteFunc(st.open, func(t transaction) bool { return t.end == marker })
}

// noteTransaction counts an entry that begins or ends one, and returns what is to be stored with it.
func (r *Replica) noteTransaction(e *entry) []logformat.Mutation {
	st := r.streams[e.Stream]
	switch {
	case st == nil:
	case e.Flags.Has(logformat.FlagBegins):
		st.open = append(st.open, transaction{producer: e.Producer, first: e.Base, bound: e.Bound})
		return []logformat.Mutation{st.open[len(st.open)-1].openMut(r.id, e.Stream)}
	case e.Bound != 0 && !e.Flags.Has(logformat.FlagControl):
		if i := st.openOf(e.Producer); i >= 0 {
			st.open[i].bound = e.Bound
			return []logformat.Mutation{st.open[i].openMut(r.id, e.Stream)}
		}
	case e.Flags.Has(logformat.FlagControl) && e.TransactionStart() < e.Base:
		if i := st.openOf(e.Producer); i >= 0 {
			st.open[i].end = e.LSN
		}
		muts := []logformat.Mutation{{Key: logformat.OpenKey(r.id, e.Stream, e.Producer)}}
		if !e.Gone {
			t := logformat.EndedTransaction{Producer: e.Producer, First: e.TransactionStart(), Stable: e.End(), Commits: e.Flags.Has(logformat.FlagCommits)}
			for i := range st.open {
				if st.open[i].end == 0 {
					t.Stable = min(t.Stable, st.open[i].first)
				}
			}
			muts = append(muts, logformat.Mutation{Key: logformat.EndedKey(r.id, e.Stream, e.Base), Value: t.Append(nil)})
		}
		return muts
	}
	return nil
}

// openOf finds the producer's transaction that has no marker yet.
func (st *streamLog) openOf(producer uint64) int {
	return slices.IndexFunc(st.open, func(t transaction) bool { return t.producer == producer && t.end == 0 })
}

// truncateTransaction takes back what noteTransaction did for an entry that is cut off; later ones were taken back before.
func (r *Replica) truncateTransaction(st *streamLog, e *entry) []logformat.Mutation {
	switch {
	case e.Flags.Has(logformat.FlagBegins):
		st.open = slices.DeleteFunc(st.open, func(t transaction) bool { return t.first == e.Base })
		return []logformat.Mutation{{Key: logformat.OpenKey(r.id, e.Stream, e.Producer)}}
	case e.Flags.Has(logformat.FlagControl) && e.TransactionStart() < e.Base:
		for i := range st.open {
			if st.open[i].end == e.LSN {
				st.open[i].end = 0
			}
		}
		t := transaction{producer: e.Producer, first: e.TransactionStart(), bound: e.Bound}
		return []logformat.Mutation{t.openMut(r.id, e.Stream), {Key: logformat.EndedKey(r.id, e.Stream, e.Base)}}
	case e.Bound != 0:
		if i := st.openOf(e.Producer); i >= 0 {
			st.open[i].bound = 0
			return []logformat.Mutation{st.open[i].openMut(r.id, e.Stream)}
		}
	}
	return nil
}

// noteHighest finds the highest timestamps of logs whose end was cut off.
func (r *Replica) noteHighest(end logformat.LSN) {
	for lsn := r.commit + 1; lsn <= end; lsn++ {
		if e := r.tail.at(lsn); e != nil && r.streams[e.Stream] != nil {
			st := r.streams[e.Stream]
			st.highest = max(st.highest, e.HighestTimestamp)
		}
	}
}

// loadTransactions finds the transactions that are open where the log ends, and those whose marker isn't known to be committed.
func (r *Replica) loadTransactions(it StoreIter) error {
	for ok := it.SeekGE(logformat.OpenKey(r.id, 0, 0)); ok; ok = it.Next() {
		s, producer, isOpen := logformat.ParsePairKey(it.Key(), logformat.KeyOpen)
		if p, _ := logformat.PartitionOf(it.Key()); !isOpen || p != r.id {
			break
		}
		var t transaction
		if err := t.decodeOpen(producer, it.Value()); err != nil {
			return err
		}
		if st := r.streams[s]; st != nil {
			st.open = append(st.open, t)
		}
	}
	for lsn := r.commit + 1; lsn <= r.end; lsn++ {
		e := r.tail.at(lsn)
		if st := r.streams[e.Stream]; st != nil && e.Flags.Has(logformat.FlagControl) && e.TransactionStart() < e.Base {
			st.open = append(st.open, transaction{e.Producer, e.TransactionStart(), lsn, e.Bound})
		}
	}
	for _, st := range r.streams {
		slices.SortFunc(st.open, func(a, b transaction) int { return cmp.Compare(a.first, b.first) })
	}
	return it.Error()
}
