package catalog

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/internaltable"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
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
	}
	wanted := old.Streams[i].Stream
	keep := append([]uint64{wanted.Id, wanted.Log}, wanted.Topic.GetLanes()...)
	for _, s := range old.Streams {
		if wanted.Log != 0 && s.Stream.Id == wanted.Log {
			keep = append(keep, s.Stream.Topic.GetLanes()...)
		}
		if wanted.Avro != nil && s.Stream.Name == internaltable.Registry { // it has the schemas of the records that nothing has read yet
			keep = append(keep, s.Stream.Id)
		}
	}
	for _, s := range old.Streams {
		if slices.Contains(keep, s.Stream.Id) {
			s.Connector, s.ChangelogOf = nil, 0 // the copy must not read from its source
			s.Uniques, s.References = slices.DeleteFunc(s.Uniques, func(u *internalv1.UniqueDef) bool { return !u.Primary }), nil
			st.Streams = append(st.Streams, s)
		}
	}
	for _, v := range old.Views {
		if v.Table != 0 && slices.Contains(keep, v.Table) {
			key := addedKey(old.Streams[i])
			v.Indexes = slices.DeleteFunc(v.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Id != key.GetIndex() })
			st.Views = append(st.Views, v)
		}
	}
	st.Types, st.Functions = old.Types, old.Functions // columns may use them
	for _, f := range st.Functions {
		f.DependsOn = slices.DeleteFunc(f.DependsOn, func(id uint64) bool { return (&application{st: st}).function(id) < 0 })
	}
	for _, s := range old.Sequences {
		if s.OwnedBy != 0 && s.OwnedBy != wanted.Id {
			s.OwnedBy, s.OwnedColumn = 0, ""
		}
		if s.OwnedBy == wanted.Id || slices.ContainsFunc(wanted.Columns, func(c *millracev1.Column) bool {
			return strings.Contains(c.Default, (&application{st: old}).nextvalOf(s.Name))
		}) {
			st.Sequences = append(st.Sequences, s)
		}
	}
	return EncodeState(st)
}
