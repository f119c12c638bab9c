package files

import (
	"bytes"
	"compress/flate"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"

	"github.com/google/uuid"
	"github.com/twmb/avro"
	"github.com/twmb/avro/ocf"

	"github.com/millrace/millrace/internal/fault"
)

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
	Content     int32    `avro:"content"`
	Path        string   `avro:"file_path"`
	Format      string   `avro:"file_format"`
	Partition   noParts  `avro:"partition"`
	Records     int64    `avro:"record_count"`
	Size        int64    `avro:"file_size_in_bytes"`
	EqualityIDs *[]int32 `avro:"equality_ids"`
}

type noParts struct{}

type manifestEntry struct {
	Status     int32    `avro:"status"`
	SnapshotID *int64   `avro:"snapshot_id"`
	Sequence   *int64   `avro:"sequence_number"`
	FileSeq    *int64   `avro:"file_sequence_number"`
	File       dataFile `avro:"data_file"`
}

const manifestSchema = `{"type":"record","name":"manifest_entry","fields":[
{"name":"status","type":"int","field-id":0},
{"name":"snapshot_id","type":["null","long"],"default":null,"field-id":1},
{"name":"sequence_number","type":["null","long"],"default":null,"field-id":3},
{"name":"file_sequence_number","type":["null","long"],"default":null,"field-id":4},
{"name":"data_file","field-id":2,"type":{"type":"record","name":"r2","fields":[
{"name":"content","type":"int","field-id":134},
{"name":"file_path","type":"string","field-id":100},
{"name":"file_format","type":"string","field-id":101},
{"name":"partition","type":{"type":"record","name":"r102","fields":[]},"field-id":102},
{"name":"record_count","type":"long","field-id":103},
{"name":"file_size_in_bytes","type":"long","field-id":104},
{"name":"equality_ids","type":["null",{"type":"array","items":"int","element-id":136}],"default":null,"field-id":135}]}}]}`

const manifestListSchema = `{"type":"record","name":"manifest_file","fields":[
{"name":"manifest_path","type":"string","field-id":500},
{"name":"manifest_length","type":"long","field-id":501},
{"name":"partition_spec_id","type":"int","field-id":502},
{"name":"content","type":"int","field-id":517},
{"name":"sequence_number","type":"long","field-id":515},
{"name":"min_sequence_number","type":"long","field-id":516},
{"name":"added_snapshot_id","type":"long","field-id":503},
{"name":"added_files_count","aliases":["added_data_files_count"],"type":"int","field-id":504},
{"name":"existing_files_count","aliases":["existing_data_files_count"],"type":"int","field-id":505},
{"name":"deleted_files_count","aliases":["deleted_data_files_count"],"type":"int","field-id":506},
{"name":"added_rows_count","type":"long","field-id":512},
{"name":"existing_rows_count","type":"long","field-id":513},
{"name":"deleted_rows_count","type":"long","field-id":514}]}`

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
}

// tableFiles reads and writes the files below a table's location.
type tableFiles struct {
	store  Store
	folder string
	tag    string // in the names of the manifests and data files that this sink writes
}

// resolve returns the store's name for a URL in the metadata. It ignores the scheme, because s3 and s3a are used interchangeably.
func (t *tableFiles) resolve(url string) (string, error) {
	split := func(url string) (authority, name string) {
		_, rest, _ := strings.Cut(url, "://")
		authority, name, _ = strings.Cut(rest, "/")
		return authority, name
	}
	authority, name := split(url)
	if own, _ := split(t.store.URL("")); name == "" || own != "" && own != authority {
		return "", fault.New(fault.Unsupported, "the table %s refers to %s, which is in another store", t.store.URL(t.folder), url)
	}
	return name, nil
}

// contains reports whether a file is in the table's directory. The metadata of a copied table refers to the original's files.
func (t *tableFiles) contains(url string) bool {
	name, err := t.resolve(url)
	return err == nil && strings.HasPrefix(name, strings.TrimPrefix(t.folder+"/", "/")) && name == path.Clean(name)
}

// wrote reports whether this sink wrote a manifest or a data file.
func (t *tableFiles) wrote(url string) bool {
	return t.contains(url) && strings.Contains(path.Base(url), "-"+t.tag+"-")
}

// readAvro decodes all records of a file. A nil schema selects the file's own.
func readAvro[T any](ctx context.Context, t *tableFiles, url string, schema *avro.Schema) ([]T, error) {
	name, err := t.resolve(url)
	if err != nil {
		return nil, err
	}
	content, err := readAll(ctx, t.store, name)
	if errors.Is(err, ErrMissing) {
		return nil, fmt.Errorf("%s: %w", url, err)
	} else if err != nil {
		return nil, err
	}
	var options []ocf.ReaderOpt
	if schema != nil {
		options = append(options, ocf.WithReaderSchema(schema))
	}
	r, err := ocf.NewReader(bytes.NewReader(content), options...)
	if err != nil {
		return nil, fault.Wrap(fault.Corrupted, err, "%s", url)
	}
	defer r.Close()
	var items []T
	for {
		var item T
		if err := r.Decode(&item); errors.Is(err, io.EOF) {
			return items, nil
		} else if err != nil {
			return nil, fault.Wrap(fault.Corrupted, err, "%s", url)
		}
		items = append(items, item)
	}
}

// manifests returns the manifest list of a snapshot, which may be nil.
func (t *tableFiles) manifests(ctx context.Context, s *snapshot) ([]manifest, error) {
	if s == nil {
		return nil, nil
	}
	return readAvro[manifest](ctx, t, s.ManifestList, avro.MustParse(manifestListSchema))
}

// liveFiles returns the URLs of the files in a manifest of any writer.
func (t *tableFiles) liveFiles(ctx context.Context, manifestURL string) ([]string, error) {
	entries, err := readAvro[map[string]any](ctx, t, manifestURL, nil)
	var urls []string
	for _, e := range entries {
		file, _ := e["data_file"].(map[string]any)
		url, ok := file["file_path"].(string)
		if !ok {
			return nil, fault.New(fault.Corrupted, "%s has an entry without a file", manifestURL)
		}
		if e["status"] != int32(statusDeleted) {
			urls = append(urls, url)
		}
	}
	return urls, err
}

// writeManifest writes a manifest for the snapshot s.
func (t *tableFiles) writeManifest(ctx context.Context, m *tableMetadata, s *snapshot, content int32, entries []manifestEntry) (manifest, error) {
	out := manifest{Spec: m.SpecID, Content: content, Sequence: s.Sequence, MinSequence: s.Sequence, Snapshot: s.ID}
	for _, e := range entries {
		if e.Status == statusAdded {
			out.AddedFiles, out.AddedRows = out.AddedFiles+1, out.AddedRows+e.File.Records
		} else {
			out.ExistingFiles, out.ExistingRows, out.MinSequence = out.ExistingFiles+1, out.ExistingRows+e.File.Records, min(out.MinSequence, *e.Sequence)
		}
	}
	header := map[string]string{
		"schema": string(m.schema()), "schema-id": strconv.Itoa(m.SchemaID), "partition-spec": "[]", "partition-spec-id": strconv.Itoa(int(m.SpecID)),
		"content": []string{"data", "deletes"}[content],
	}
	var err error
	out.Path, out.Length, err = writeAvro(ctx, t, fmt.Sprintf("%s-%s-m%d.avro", uuid.NewString(), t.tag, content), manifestSchema, header, entries)
	return out, err
}

// writeManifestList writes the list of the snapshot s, and stores its URL there.
func (t *tableFiles) writeManifestList(ctx context.Context, s *snapshot, manifests []manifest) (err error) {
	header := map[string]string{"snapshot-id": strconv.FormatInt(s.ID, 10), "parent-snapshot-id": "null", "sequence-number": strconv.FormatInt(s.Sequence, 10)}
	if s.Parent != 0 {
		header["parent-snapshot-id"] = strconv.FormatInt(s.Parent, 10)
	}
	s.ManifestList, _, err = writeAvro(ctx, t, fmt.Sprintf("snap-%d-1-%s.avro", s.ID, uuid.NewString()), manifestListSchema, header, manifests)
	return err
}

func writeAvro[T any](ctx context.Context, t *tableFiles, base, schema string, header map[string]string, items []T) (url string, size int64, err error) {
	metadata := map[string][]byte{"format-version": []byte("2")}
	for name, value := range header {
		metadata[name] = []byte(value)
	}
	var out bytes.Buffer
	// An uncompressed file would name no codec, and PyIceberg then assumes one that it does not support.
	w, err := ocf.NewWriter(&out, avro.MustParse(schema), ocf.WithSchema(schema), ocf.WithMetadata(metadata), ocf.WithCodec(ocf.DeflateCodec(flate.BestSpeed)))
	if err != nil {
		return "", 0, err
	}
	for i := range items {
		if err := w.Encode(&items[i]); err != nil {
			return "", 0, err
		}
	}
	if err := w.Close(); err != nil {
		return "", 0, err
	}
	name, size := path.Join(t.folder, "metadata", base), int64(out.Len())
	return t.store.URL(name), size, t.store.Put(ctx, name, bytes.NewReader(out.Bytes()), size)
}
