package files

import (
	"context"
	"encoding/json"
	"slices"
)

// The format is specified at https://iceberg.apache.org/spec/. Only format version 2 is written.

// icebergCatalog stores the metadata of one table.
type icebergCatalog interface {
	// load returns the current metadata, or objstore.ErrMissing.
	load(ctx context.Context) (*tableMetadata, error)
	// create creates an empty table, or returns objstore.ErrExists.
	create(ctx context.Context, shapes []*shape, spec partitionSpec) error
	// commit applies an update to base, the result of the last load. It returns objstore.ErrExists if the table has changed since. After any error, including
	// objstore.ErrExists, the update may have been applied.
	commit(ctx context.Context, base *tableMetadata, u *tableUpdate) error
}

// tableMetadata holds the parts of a table's metadata that the sink reads.
type tableMetadata struct {
	FormatVersion   int               `json:"format-version"`
	UUID            string            `json:"table-uuid"`
	Location        string            `json:"location"`
	LastSequence    int64             `json:"last-sequence-number"`
	LastUpdatedMs   int64             `json:"last-updated-ms"`
	Schemas         []json.RawMessage `json:"schemas"`
	SchemaID        int               `json:"current-schema-id"`
	Specs           []partitionSpec   `json:"partition-specs"`
	SpecID          int32             `json:"default-spec-id"`
	Properties      map[string]string `json:"properties"`
	CurrentSnapshot int64             `json:"current-snapshot-id"`
	Snapshots       []*snapshot       `json:"snapshots"`
	// Refs are the branches and tags. Their retention settings are passed on unchanged.
	Refs map[string]map[string]json.RawMessage `json:"refs"`
}

type partitionSpec struct {
	ID     int32            `json:"spec-id"`
	Fields []partitionField `json:"fields"`
}

type snapshot struct {
	ID           int64             `json:"snapshot-id"`
	Parent       int64             `json:"parent-snapshot-id,omitempty"`
	Sequence     int64             `json:"sequence-number"`
	TimestampMs  int64             `json:"timestamp-ms"`
	ManifestList string            `json:"manifest-list"`
	SchemaID     int               `json:"schema-id"`
	Summary      map[string]string `json:"summary"`
}

// tableUpdate is one atomic change of a table.
type tableUpdate struct {
	snapshot *snapshot // becomes the head of the main branch; may be nil
	set      map[string]string
	remove   []string // properties
	expire   []*snapshot
}

// appliedIn reports whether the table has all properties that the update sets. They include the writer's epoch, the tick and the snapshot's ID.
func (u *tableUpdate) appliedIn(m *tableMetadata) bool {
	for name, value := range u.set {
		if m.Properties[name] != value {
			return false
		}
	}
	return true
}

func (u *tableUpdate) expiredIDs() []int64 {
	ids := make([]int64, len(u.expire))
	for i, s := range u.expire {
		ids[i] = s.ID
	}
	return ids
}

// mainRef returns the main branch with a new head.
func (m *tableMetadata) mainRef(head int64) map[string]any {
	ref := map[string]any{}
	for name, value := range m.Refs["main"] {
		ref[name] = value
	}
	ref["snapshot-id"], ref["type"] = head, "branch"
	return ref
}

// normalize drops null snapshots, which only a malformed file has, and orders the others from old to new.
func (m *tableMetadata) normalize() {
	m.Snapshots = slices.DeleteFunc(m.Snapshots, func(s *snapshot) bool { return s == nil })
	slices.SortStableFunc(m.Snapshots, func(a, b *snapshot) int { return int(a.Sequence - b.Sequence) })
}

// snapshot returns the snapshot with an ID, or nil.
func (m *tableMetadata) snapshot(id int64) *snapshot {
	for _, s := range slices.Backward(m.Snapshots) {
		if s.ID == id {
			return s
		}
	}
	return nil
}

func (m *tableMetadata) current() *snapshot { return m.snapshot(m.CurrentSnapshot) }

// schema returns the current schema, or nil.
func (m *tableMetadata) schema() json.RawMessage {
	for _, raw := range m.Schemas {
		var s struct {
			ID int `json:"schema-id"`
		}
		if json.Unmarshal(raw, &s) == nil && s.ID == m.SchemaID {
			return raw
		}
	}
	return nil
}

// spec returns the partition spec with an ID.
func (m *tableMetadata) spec(id int32) partitionSpec {
	for _, s := range m.Specs {
		if s.ID == id && s.Fields != nil {
			return s
		}
	}
	return partitionSpec{ID: id, Fields: []partitionField{}}
}
