package catalog

import (
	"slices"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/internaltable"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// ExtractRelation reduces an encoded state to one stream or table and the logs that hold its records. It returns NotFound for an unknown name.
func ExtractRelation(encoded []byte, name string) ([]byte, error) {
	old, err := DecodeState(encoded)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(old.Streams, func(s *internalv1.StreamDef) bool { return s.Stream.Name == name && !isLane(s) })
	if i < 0 {
		return nil, fault.New(fault.NotFound, "the backup has no stream or table %q", OneLine(name))
	}
	st := &internalv1.ClusterState{
		Version: old.Version, ClusterId: old.ClusterId, Index: old.Index, PartitionCount: old.PartitionCount, Replicas: 1, Partitions: old.Partitions,
		TickCeiling: old.TickCeiling, NextObjectId: old.NextObjectId, HadBuiltIn: true, Archive: old.Archive, OriginalPartitions: old.OriginalPartitions, Growths: old.Growths,
		Schemas: old.Schemas, Access: old.Access, // the copy keeps the same privileges
		Erasures: old.Erasures, ErasedIndex: old.ErasedIndex, LastJobId: old.LastJobId, LostTicks: old.LostTicks, // unfinished erasures still hide their records
	}
	wanted := old.Streams[i].Stream
	g, keep := depgraph.Of(old), map[uint64]bool{}
	logs := []uint64{wanted.Id, wanted.Log}
	for _, s := range old.Streams {
		if wanted.Avro != nil && s.Stream.Name == internaltable.Registry { // it has the schemas of the records that nothing has read yet
			logs = append(logs, s.Stream.Id)
		}
	}
	for _, id := range logs {
		keep[id] = true
	}
	for _, n := range g.Dependents(depgraph.Part, logs...) { // lanes, rows and sequences
		keep[n.ID] = true
	}
	for _, e := range g.From(wanted.Id, depgraph.Nextval) {
		keep[e.Target] = true
	}
	for _, s := range old.Streams {
		if keep[s.Stream.Id] {
			s.Connector, s.ChangelogOf, s.ForQueue = nil, 0, false // the copy must not read from its source
			s.Uniques, s.References = slices.DeleteFunc(s.Uniques, func(u *internalv1.UniqueDef) bool { return !u.Primary }), nil
			st.Streams = append(st.Streams, s)
		}
	}
	for _, v := range old.Views {
		if keep[v.Id] {
			key := addedKey(old.Streams[i])
			v.Indexes = slices.DeleteFunc(v.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Id != key.GetIndex() })
			st.Views = append(st.Views, v)
		}
	}
	st.Types, st.Functions = old.Types, old.Functions // columns may use them
	for _, f := range st.Functions {
		f.DependsOn = slices.DeleteFunc(f.DependsOn, func(id uint64) bool { return g.Node(id).Class != depgraph.Function })
	}
	for _, s := range old.Sequences {
		if s.OwnedBy != 0 && s.OwnedBy != wanted.Id {
			s.OwnedBy, s.OwnedColumn = 0, ""
		}
		if keep[s.Id] {
			st.Sequences = append(st.Sequences, s)
		}
	}
	return EncodeState(st)
}
