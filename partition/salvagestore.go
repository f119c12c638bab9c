package partition

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/salvage"
	"github.com/millrace/millrace/storage"
)

// ReadMarks has the offsets up to which views have read each log, each with the tick of the batch that ends there.
type ReadMarks map[Log]map[ids.Offset]ids.Tick

// skippedBoots exceeds the number of starts that a store can have forgotten.
const skippedBoots = 1 << 20

// SalvageStore prepares a log store that has lost arbitrary writes for the next start. No host may use it, and it should be a copy, because
// a failure leaves it half changed.
//
// A replica that has others is only marked. It then serves its batches to their repairs, and is copied again. The log of any other replica, or of
// every replica with giveUp, gets blank batches in its holes. SalvageStore returns those offsets. They may include some of a stream that
// has just been dropped, and cannot include a lost end of a log that nothing refers to.
func SalvageStore(store *storage.Store, self ids.NodeID, giveUp bool, read ReadMarks) (losses []damage.Loss, err error) {
	marks := map[ids.PartitionID]salvage.Marks{}
	for log, offsets := range read {
		if marks[log.Partition] == nil {
			marks[log.Partition] = salvage.Marks{}
		}
		marks[log.Partition][log.Stream] = offsets
	}
	it, err := store.Iter(storage.ReplicasRange())
	if err != nil {
		return nil, err
	}
	for ok := it.First(); ok; {
		p, _ := logformat.PartitionOf(it.Key())
		if marks[p] == nil {
			marks[p] = salvage.Marks{}
		}
		_, next := storage.PartitionRange(p)
		ok = it.SeekGE(next)
	}
	if err := it.Close(); err != nil {
		return nil, err
	}
	b := store.NewBatch()
	defer b.Close()
	var boot uint64
	if stored, _ := store.Load(nil, storage.MetaKey(metaKeyBoot)); len(stored) == 8 { // countBoot falls back on the clock
		boot = binary.LittleEndian.Uint64(stored)
	}
	for p := range marks {
		var hard logformat.HardState
		stored, err := store.Load(nil, logformat.StateKey(p))
		if err = cmp.Or(err, hard.Decode(stored)); err != nil {
			if kind := fault.KindOf(err); kind != fault.NotFound && kind != fault.Corrupted {
				return nil, err
			}
			hard = logformat.HardState{First: 1}
		}
		alone := slices.Equal(hard.Members, []ids.NodeID{self}) && len(hard.Joining) == 0
		if boot = max(boot, hard.Term.Boot); !giveUp && !hard.Held && !alone {
			hard.Failed = true
			muts := []logformat.Mutation{{Key: logformat.StateKey(p), Value: hard.Append(nil)}, logformat.PutFailure(p, logformat.HasHoles)}
			logformat.Put(b, &logformat.Write{Mutations: muts})
			continue
		}
		lost, err := salvage.Log(store, p, hard, marks[p])
		if err == nil {
			err = load(replica.New(p, self, 0, &replica.Options{}, nil, 0), store)
		}
		if err != nil {
			return nil, fault.Wrap(fault.KindOf(err), err, "cannot salvage the log of partition %d", p)
		}
		losses = append(losses, lost...)
	}
	b.Set(storage.MetaKey(metaKeyBoot), binary.LittleEndian.AppendUint64(nil, boot+skippedBoots))
	return mergeLosses(losses), store.Commit(b, true)
}
