package replica

import (
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/partition/logformat"
)

// transaction has records in a stream's log, and no committed marker. The ID of a cluster transaction stands for its producer.
type transaction struct {
	producer uint64
	first    ids.Offset
	end      logformat.LSN // of its marker; 0: it has none yet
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

// openTransactions are the transactions of one stream's log that have no committed marker, ordered by first offset. Every replica derives them
// from the headers of the entries.
type openTransactions []transaction

// find returns the index of a producer's transaction that has no marker yet, or -1.
func (open openTransactions) find(producer uint64) int {
	return slices.IndexFunc(open, func(t transaction) bool { return t.producer == producer && t.end == 0 })
}

// ended removes the transaction whose marker has been committed.
func (open *openTransactions) ended(marker logformat.LSN) {
	*open = slices.DeleteFunc(*open, func(t transaction) bool { return t.end == marker })
}

// add applies an entry that begins, prepares or ends a transaction, and returns what must be stored with it.
func (open *openTransactions) add(p ids.PartitionID, e *entry) []logformat.Mutation {
	switch {
	case e.Flags.Has(logformat.FlagBegins):
		*open = append(*open, transaction{producer: e.Producer, first: e.Base, bound: e.Bound})
		return []logformat.Mutation{(*open)[len(*open)-1].openMut(p, e.Stream)}
	case e.Bound != 0 && !e.Flags.Has(logformat.FlagControl):
		if i := open.find(e.Producer); i >= 0 {
			(*open)[i].bound = e.Bound
			return []logformat.Mutation{(*open)[i].openMut(p, e.Stream)}
		}
	case e.Flags.Has(logformat.FlagControl) && e.TransactionStart() < e.Base:
		if i := open.find(e.Producer); i >= 0 {
			(*open)[i].end = e.LSN
		}
		muts := []logformat.Mutation{{Key: logformat.OpenKey(p, e.Stream, e.Producer)}}
		if !e.Gone {
			t := logformat.EndedTransaction{Producer: e.Producer, First: e.TransactionStart(), Stable: e.End(), Commits: e.Flags.Has(logformat.FlagCommits)}
			for i := range *open {
				if (*open)[i].end == 0 {
					t.Stable = min(t.Stable, (*open)[i].first)
				}
			}
			muts = append(muts, logformat.Mutation{Key: logformat.EndedKey(p, e.Stream, e.Base), Value: t.Append(nil)})
		}
		return muts
	}
	return nil
}

// undo reverses add for a truncated entry. The later entries must have been undone.
func (open *openTransactions) undo(p ids.PartitionID, e *entry) []logformat.Mutation {
	switch {
	case e.Flags.Has(logformat.FlagBegins):
		*open = slices.DeleteFunc(*open, func(t transaction) bool { return t.first == e.Base })
		return []logformat.Mutation{{Key: logformat.OpenKey(p, e.Stream, e.Producer)}}
	case e.Flags.Has(logformat.FlagControl) && e.TransactionStart() < e.Base:
		for i := range *open {
			if (*open)[i].end == e.LSN {
				(*open)[i].end = 0
			}
		}
		t := transaction{producer: e.Producer, first: e.TransactionStart(), bound: e.Bound}
		return []logformat.Mutation{t.openMut(p, e.Stream), {Key: logformat.EndedKey(p, e.Stream, e.Base)}}
	case e.Bound != 0:
		if i := open.find(e.Producer); i >= 0 {
			(*open)[i].bound = 0
			return []logformat.Mutation{(*open)[i].openMut(p, e.Stream)}
		}
	}
	return nil
}
