package files

import "fmt"

// The kinds of a dataFile. A manifest has either contentRows or, for both kinds of deletes, contentPositionDeletes.
const (
	contentRows = iota
	contentPositionDeletes
	contentEqualityDeletes
)

// The states of a manifestEntry.
const (
	statusExisting = iota
	statusAdded
	statusDeleted
)

// dataFile is a Parquet file of a table.
type dataFile struct {
	Content     int32          `avro:"content"`
	Path        string         `avro:"file_path"`
	Format      string         `avro:"file_format"`
	Partition   map[string]any `avro:"partition"`
	Records     int64          `avro:"record_count"`
	Size        int64          `avro:"file_size_in_bytes"`
	EqualityIDs *[]int32       `avro:"equality_ids"`

	Values *[]columnMetric[int64]  `avro:"value_counts"`
	Nulls  *[]columnMetric[int64]  `avro:"null_value_counts"`
	Lower  *[]columnMetric[[]byte] `avro:"lower_bounds"`
	Upper  *[]columnMetric[[]byte] `avro:"upper_bounds"`

	// The sink only preserves these fields when it rewrites the manifest of another writer.
	Sizes       *[]columnMetric[int64] `avro:"column_sizes"`
	NaNs        *[]columnMetric[int64] `avro:"nan_value_counts"`
	KeyMetadata *[]byte                `avro:"key_metadata"`
	Splits      *[]int64               `avro:"split_offsets"`
	SortOrder   *int32                 `avro:"sort_order_id"`
	Referenced  *string                `avro:"referenced_data_file"`
}

type columnMetric[T any] struct {
	ID    int32 `avro:"key"`
	Value T     `avro:"value"`
}

// bounds returns a column's bounds, which are nil if they are unknown.
func (f *dataFile) bounds(id int) (lower, upper []byte) {
	find := func(all *[]columnMetric[[]byte]) []byte {
		if all != nil {
			for _, m := range *all {
				if int(m.ID) == id {
					return m.Value
				}
			}
		}
		return nil
	}
	return find(f.Lower), find(f.Upper)
}

type manifestEntry struct {
	Status     int32    `avro:"status"`
	SnapshotID *int64   `avro:"snapshot_id"`
	Sequence   *int64   `avro:"sequence_number"`
	FileSeq    *int64   `avro:"file_sequence_number"`
	File       dataFile `avro:"data_file"`
}

// manifestSchema returns the Avro schema of a manifest.
func manifestSchema(typ *partitionType) string {
	metric := func(name string, id, keyID int, valueType string) string {
		return fmt.Sprintf(`{"name":%q,"field-id":%d,"default":null,"type":["null",{"type":"array","logicalType":"map","items":{"type":"record","name":"k%d_v%d",
"fields":[{"name":"key","type":"int","field-id":%[3]d},{"name":"value","field-id":%d,"type":%q}]}}]},`, name, id, keyID, keyID+1, valueType)
	}
	return `{"type":"record","name":"manifest_entry","fields":[
{"name":"status","type":"int","field-id":0},
{"name":"snapshot_id","type":["null","long"],"default":null,"field-id":1},
{"name":"sequence_number","type":["null","long"],"default":null,"field-id":3},
{"name":"file_sequence_number","type":["null","long"],"default":null,"field-id":4},
{"name":"data_file","field-id":2,"type":{"type":"record","name":"r2","fields":[
{"name":"content","type":"int","field-id":134},
{"name":"file_path","type":"string","field-id":100},
{"name":"file_format","type":"string","field-id":101},
{"name":"partition","type":` + typ.schema + `,"field-id":102},
{"name":"record_count","type":"long","field-id":103},
{"name":"file_size_in_bytes","type":"long","field-id":104},` +
		metric("column_sizes", 108, 117, "long") + metric("value_counts", 109, 119, "long") + metric("null_value_counts", 110, 121, "long") +
		metric("nan_value_counts", 137, 138, "long") + metric("lower_bounds", 125, 126, "bytes") + metric("upper_bounds", 128, 129, "bytes") + `
{"name":"key_metadata","type":["null","bytes"],"default":null,"field-id":131},
{"name":"split_offsets","type":["null",{"type":"array","items":"long","element-id":133}],"default":null,"field-id":132},
{"name":"equality_ids","type":["null",{"type":"array","items":"int","element-id":136}],"default":null,"field-id":135},
{"name":"sort_order_id","type":["null","int"],"default":null,"field-id":140},
{"name":"referenced_data_file","type":["null","string"],"default":null,"field-id":143}]}}]}`
}

const manifestListSchema = `{"type":"record","name":"manifest_file","fields":[
{"name":"manifest_path","type":"string","field-id":500},
{"name":"manifest_length","type":"long","field-id":501},
{"name":"partition_spec_id","type":"int","field-id":502},
{"name":"content","type":"int","field-id":517},
{"name":"sequence_number","type":"long","field-id":515},
{"name":"min_sequence_number","type":"long","field-id":516},
{"name":"added_snapshot_id","type":"long","field-id":503},
{"name":"added_files_count","type":"int","field-id":504},
{"name":"existing_files_count","type":"int","field-id":505},
{"name":"deleted_files_count","type":"int","field-id":506},
{"name":"added_rows_count","type":"long","field-id":512},
{"name":"existing_rows_count","type":"long","field-id":513},
{"name":"deleted_rows_count","type":"long","field-id":514},
{"name":"partitions","default":null,"field-id":507,"type":["null",{"type":"array","element-id":508,"items":{"type":"record","name":"r508","fields":[
{"name":"contains_null","type":"boolean","field-id":509},
{"name":"contains_nan","type":["null","boolean"],"default":null,"field-id":518},
{"name":"lower_bound","type":["null","bytes"],"default":null,"field-id":510},
{"name":"upper_bound","type":["null","bytes"],"default":null,"field-id":511}]}}]}]}`

// manifest is an entry of a manifest list.
type manifest struct {
	Path          string `avro:"manifest_path"`
	Length        int64  `avro:"manifest_length"`
	Spec          int32  `avro:"partition_spec_id"`
	Content       int32  `avro:"content"`
	Sequence      int64  `avro:"sequence_number"`
	MinSequence   int64  `avro:"min_sequence_number"`
	Snapshot      int64  `avro:"added_snapshot_id"`
	AddedFiles    int32  `avro:"added_files_count"`
	ExistingFiles int32  `avro:"existing_files_count"`
	DeletedFiles  int32  `avro:"deleted_files_count"`
	AddedRows     int64  `avro:"added_rows_count"`
	ExistingRows  int64  `avro:"existing_rows_count"`
	DeletedRows   int64  `avro:"deleted_rows_count"`

	Partitions *[]fieldSummary `avro:"partitions"`
}

// files returns the number of live files.
func (f manifest) files() int { return int(f.AddedFiles) + int(f.ExistingFiles) }
