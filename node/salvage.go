package node

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/encryption"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views"
)

// SalvageOptions configure Salvage.
type SalvageOptions struct {
	Master *encryption.Master
	Log    *slog.Logger
	DryRun bool
	// LastCopy gives up the missing records of replicated partitions too. Without it, they are fetched from the other replicas.
	LastCopy bool
}

// Salvaged is the result of Salvage.
type Salvaged struct {
	Losses   []damage.Loss
	Names    map[ids.StreamID]string // of the objects in Losses
	Original string                  // the directory of the damaged log store, if it has been replaced
}

// Salvage makes the damaged log store of a stopped node usable. It does not look for damaged payloads, which do not prevent a start.
//
// Errors: Conflict with LOCKED if the node is running; Corrupted if too little is left.
func Salvage(dataDir string, o SalvageOptions) (*Salvaged, error) {
	options := storage.DefaultOptions()
	options.Logger, options.Master = o.Log, o.Master
	s := salvager{SalvageOptions: o, dataDir: dataDir, options: options}
	if err := s.run(); err != nil && fault.KindOf(err) == fault.Corrupted {
		return nil, fault.Wrap(fault.Corrupted, err, "%[1]s cannot be salvaged. If the cluster has other replicas, move %[1]s away and restart the node with its "+
			"--name and --join; otherwise restore from a backup", dataDir)
	} else if err != nil {
		return nil, err
	}
	return &s.out, nil
}

// salvager is one call of Salvage.
type salvager struct {
	SalvageOptions
	dataDir string
	options storage.Options
	source  *storage.Salvage
	out     Salvaged
}

func (s *salvager) run() (err error) {
	if s.source, err = storage.OpenSalvage(filepath.Join(s.dataDir, "log"), s.options); err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, s.source.Close()) }()
	if s.source.OnlyWALs() {
		var before, after uint32
		err := s.source.Try(func(store *storage.Store) error {
			return cmp.Or(sumMetadata(store, &before), s.repair(store), sumMetadata(store, &after))
		})
		if err != nil || s.DryRun || before == after && len(s.out.Losses) == 0 {
			return err
		}
	}
	s.out.Original, err = s.source.Replace(s.repair, s.DryRun)
	return err
}

// sumMetadata computes a checksum of the replicas' metadata, without what a repair changes even in an intact store.
func sumMetadata(store *storage.Store, sum *uint32) error {
	it, err := store.Iter(storage.ReplicasRange())
	if err != nil {
		return err
	}
	for ok := it.First(); ok; ok = it.Next() {
		key := it.Key()
		p, _ := logformat.PartitionOf(key)
		_, _, _, batch := storage.ParseLogKey(key)
		_, _, file := storage.ParseColumnFileKey(key)
		if _, _, summary := logformat.ParseSummaryKey(key); batch || file || summary || bytes.Equal(key, logformat.GarbageKey(p)) {
			continue
		}
		value := it.Value()
		if hard := new(logformat.HardState); bytes.Equal(key, logformat.StateKey(p)) && hard.Decode(value) == nil {
			hard.Commit, hard.First = 0, 0
			value = hard.Append(nil)
		}
		*sum = crc32.Update(crc32.Update(*sum, crc32.IEEETable, key), crc32.IEEETable, value)
	}
	return it.Close()
}

// repair makes a private copy of the log store consistent, and lists the losses.
func (s *salvager) repair(store *storage.Store) error {
	s.out = Salvaged{Losses: slices.Clone(s.source.Losses), Names: map[ids.StreamID]string{}}
	lostWrites := len(s.source.Losses) > 0 || s.source.Store.Incomplete()
	if lostWrites {
		if err := s.repairCatalog(store); err != nil {
			return err
		}
	}
	st, err := coordinator.StoredState(store)
	if err != nil {
		return err
	}
	giveUp := s.LastCopy || len(st.Members) == 1
	if !lostWrites && !giveUp { // SalvageStore would mark all replicas as incomplete
		return nil
	}
	read, err := s.readMarks(st)
	if err != nil {
		return err
	}
	self, _, err := coordinator.Extent(store)
	if err != nil {
		return err
	}
	if giveUp && len(s.source.Losses) > 0 {
		s.out.Losses[0].Detail += "; if the newest records of a log were among them, they may be unlisted, and their offsets are assigned again; " +
			"recently deleted or erased data may return"
	}
	losses, err := partition.SalvageStore(store, self, giveUp, read)
	for _, def := range st.Streams {
		s.out.Names[ids.StreamID(def.Stream.Id)] = cmp.Or(s.out.Names[ids.StreamID(def.Stream.Topic.GetLaneOf())], def.Stream.Name)
	}
	s.out.Losses = append(s.out.Losses, slices.DeleteFunc(losses, func(l damage.Loss) bool { return l.Object != 0 && s.out.Names[l.Object] == "" })...)
	return err
}

func (s *salvager) repairCatalog(store *storage.Store) error {
	logs, err := storedLogs(store)
	if err != nil {
		return err
	}
	var highest ids.StreamID
	for _, l := range logs {
		highest = max(highest, l.Object)
	}
	left, err := coordinator.Salvage(store, highest, s.Log)
	if err != nil || !left.Alone {
		return err
	}
	if left.Discarded > 0 {
		detail := fmt.Sprintf("a Raft entry is missing, so the later changes of the catalog and the cluster are undone (%d)", left.Discarded)
		if len(left.Uncreated) > 0 {
			detail += ", including the creation of " + strings.Join(left.Uncreated, ", ")
		}
		s.out.Losses = append(s.out.Losses, damage.Loss{Location: damage.Location{Kind: damage.File, File: "log"}, Detail: detail})
	}
	for _, l := range logs {
		if l.Object >= left.NextObject {
			s.out.Losses = append(s.out.Losses, damage.Loss{Location: l, Detail: "the definition of this object is lost, and with it all its records"})
		}
	}
	return nil
}

// storedLogs returns the offsets of each stream's batches in each partition.
func storedLogs(store *storage.Store) (logs []damage.Location, err error) {
	it, err := store.Iter(storage.ReplicasRange())
	if err != nil {
		return nil, err
	}
	at := map[partition.Log]int{}
	for ok := it.First(); ok; ok = it.Next() {
		if _, isIndex := logformat.ParseIndexKey(it.Key()); !isIndex {
			continue
		}
		h, _, err := logformat.DecodeIndex(it.Value())
		if err != nil || logformat.IsSegmentLog(h.Stream) { // SalvageStore handles an invalid entry
			continue
		}
		log := partition.Log{Partition: h.Partition, Stream: h.Stream}
		if _, known := at[log]; !known {
			at[log], logs = len(logs), append(logs, damage.Location{Kind: damage.Records, Object: h.Stream, Partition: h.Partition, From: h.Base})
		}
		logs[at[log]].To = h.End()
	}
	return logs, it.Close()
}

// readMarks returns the positions of the node's views. A state store that does not open is replaced at the next start, so it has none.
func (s *salvager) readMarks(st *internalv1.ClusterState) (partition.ReadMarks, error) {
	state, err := s.source.OpenState(filepath.Join(s.dataDir, "state"))
	if state == nil {
		return nil, err
	}
	marks := partition.ReadMarks{}
	err = views.StoredPositions(state, st, func(p ids.PartitionID, stream ids.StreamID, offset ids.Offset, tick ids.Tick) {
		log := partition.Log{Partition: p, Stream: stream}
		if marks[log] == nil {
			marks[log] = map[ids.Offset]ids.Tick{}
		}
		marks[log][offset] = max(marks[log][offset], tick)
	})
	return marks, errors.Join(err, state.Close())
}
