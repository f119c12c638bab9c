package node

import (
	"google.golang.org/protobuf/proto"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/ring"
)

// placement returns what tells whether a record is in the partition of its key, for a client's batch of a table whose records are read
// otherwise than the client knew when it found their keys. A key in two partitions would be two rows. release is called in the end.
func (s *ingest) placement(def *millracev1.Stream, b *millracev1.Batch, raw []byte) (inPlace func(value []byte) bool, release func(), err error) {
	// A client may lack the schema of an Avro record.
	if len(def.PrimaryKey) == 0 || knowsReading(def, b.PlacedBy) && def.Avro == nil {
		return func([]byte) bool { return true }, func() {}, nil
	}
	def, err = s.n.avro.Admit(s.n.serving, def, func(yield func([]byte) bool) {
		for it := record.NewIter(raw); it.Next() && yield(it.Value()); {
		}
	})
	if err != nil {
		return nil, nil, err
	}
	extract, release, err := s.batcher.extractor(def)
	if err != nil {
		return nil, nil, err
	}
	partitions := s.n.catalog().Partitions()
	return func(value []byte) bool {
		key, ok := extract(value)
		return !ok || uint32(ring.Partition(key, partitions)) == b.Partition
	}, release, nil
}

// knowsReading tells whether who has placed records by a schema, less one, reads them as def does.
func knowsReading(def *millracev1.Stream, placedBy uint32) bool {
	if placedBy == 0 {
		return def.Reading.GetVersion() <= record.ReadingExact
	}
	schema := placedBy - 1
	return schema == def.Schema || int(schema) >= len(def.Schemas) || proto.Equal(def.Schemas[schema].Reading, def.Reading)
}
