package files

import (
	"bytes"
	"cmp"
	"compress/flate"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"
	"uuid"

	"github.com/twmb/avro"
	"github.com/twmb/avro/ocf"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/objstore"
)

// tableFiles reads and writes the files below a table's location.
type tableFiles struct {
	store    Store
	folder   string
	tag      string // in the names of the manifests and data files that this sink writes
	location string // as the table's metadata has it
	schemas  map[string]*avro.Schema
}

// urlLike returns the URL of a file in a table with the given location. A table that names no NameNode keeps that form, because its readers may know the
// cluster by another address than the sink.
func urlLike(location string, store Store, name string) string {
	if strings.HasPrefix(location, "hdfs:///") && strings.HasPrefix(store.URL(""), "hdfs:") {
		return "hdfs:///" + name
	}
	return store.URL(name)
}

func (t *tableFiles) url(name string) string { return urlLike(t.location, t.store, name) }

// resolve returns the store's name for a URL in the metadata. It ignores the scheme, because s3 and s3a are used interchangeably. In HDFS it
// ignores the authority too, because a cluster has several names.
func (t *tableFiles) resolve(url string) (string, error) {
	split := func(url string) (authority, name string) {
		if name, ok := strings.CutPrefix(url, "hdfs:/"); ok && !strings.HasPrefix(name, "/") { // Hadoop's form of hdfs:///
			return "", name
		}
		scheme, rest, _ := strings.Cut(url, "://")
		if authority, name, _ = strings.Cut(rest, "/"); scheme == "hdfs" {
			return "", name
		}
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
	return t.contains(url) && (strings.Contains(path.Base(url), "-"+t.tag+"-") || strings.HasSuffix(url, "-"+t.tag+".avro"))
}

// maxSchemas bounds the parsed Avro schemas that are cached.
const maxSchemas = 16

// plainSchema parses an Avro schema without the conversions of its logical types, so that partition values keep their stored form.
func (t *tableFiles) plainSchema(text string) (schema *avro.Schema, err error) {
	if schema = t.schemas[text]; schema != nil {
		return schema, nil
	}
	if t.schemas == nil || len(t.schemas) == maxSchemas {
		t.schemas = map[string]*avro.Schema{}
	}
	t.schemas[text], err = avro.Parse(text, avro.CustomType{AvroType: "int,long,string,bytes,fixed"})
	return t.schemas[text], err
}

// readAvro passes each record of a file to fn, together with the file's schema.
func readAvro[T any](ctx context.Context, t *tableFiles, url string, fn func(item T, schema []byte) error) error {
	name, err := t.resolve(url)
	if err != nil {
		return err
	}
	content, err := readAll(ctx, t.store, name)
	if errors.Is(err, objstore.ErrMissing) {
		return fmt.Errorf("%s: %w", url, err)
	} else if err != nil {
		return err
	}
	r, err := ocf.NewReader(bytes.NewReader(content), ocf.WithDecodeOpts(avro.SkipUnknown()), ocf.WithParseSchema(func(text string, _ ...avro.SchemaOpt) (*avro.Schema, error) {
		return t.plainSchema(text)
	}))
	if err != nil {
		return fault.Wrap(fault.Corrupted, err, "%s", url)
	}
	defer r.Close()
	for {
		var item T
		if err := r.Decode(&item); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fault.Wrap(fault.Corrupted, err, "%s", url)
		}
		if err := fn(item, r.Metadata()["avro.schema"]); err != nil {
			return err
		}
	}
}

// manifests returns the manifest list of a snapshot, which may be nil.
func (t *tableFiles) manifests(ctx context.Context, s *snapshot) (list []manifest, err error) {
	if s == nil {
		return nil, nil
	}
	// Older versions of Iceberg use other names for the counts.
	type listed struct {
		manifest
		Added    int32 `avro:"added_data_files_count"`
		Existing int32 `avro:"existing_data_files_count"`
		Deleted  int32 `avro:"deleted_data_files_count"`
	}
	err = readAvro(ctx, t, s.ManifestList, func(f listed, _ []byte) error {
		f.AddedFiles, f.ExistingFiles, f.DeletedFiles = f.AddedFiles+f.Added, f.ExistingFiles+f.Existing, f.DeletedFiles+f.Deleted
		list = append(list, f.manifest)
		return nil
	})
	return list, err
}

// eachEntry passes the live entries of a manifest to fn. The fields that they inherit from the manifest are filled in.
func (t *tableFiles) eachEntry(ctx context.Context, f manifest, fn func(manifestEntry, *partitionType) error) error {
	var typ *partitionType
	return readAvro(ctx, t, f.Path, func(e manifestEntry, schema []byte) (err error) {
		if typ == nil {
			typ, err = newPartitionType(f.Spec, avroFieldType(avroFieldType(schema, "data_file"), "partition"))
		}
		if err != nil || e.File.Path == "" {
			return fault.New(fault.Corrupted, "%s has an entry without a file or a partition", f.Path)
		}
		if e.Status == statusDeleted {
			return nil
		}
		e.SnapshotID, e.Sequence, e.FileSeq = cmp.Or(e.SnapshotID, &f.Snapshot), cmp.Or(e.Sequence, &f.Sequence), cmp.Or(e.FileSeq, &f.Sequence)
		return fn(e, typ)
	})
}

// liveFiles returns the URLs of the files in a manifest.
func (t *tableFiles) liveFiles(ctx context.Context, manifestURL string) (urls []string, err error) {
	err = t.eachEntry(ctx, manifest{Path: manifestURL}, func(e manifestEntry, _ *partitionType) error {
		urls = append(urls, e.File.Path)
		return nil
	})
	return urls, err
}

// writeManifest writes a manifest for the snapshot s. The entries are all data files or all delete files.
func (t *tableFiles) writeManifest(ctx context.Context, m *tableMetadata, s *snapshot, typ *partitionType, entries []manifestEntry) (manifest, error) {
	content := min(entries[0].File.Content, contentPositionDeletes)
	out := manifest{Spec: typ.spec, Content: content, Sequence: s.Sequence, MinSequence: s.Sequence, Snapshot: s.ID, Partitions: typ.summarize(entries)}
	for _, e := range entries {
		switch e.Status {
		case statusAdded:
			out.AddedFiles, out.AddedRows = out.AddedFiles+1, out.AddedRows+e.File.Records
		case statusDeleted:
			out.DeletedFiles, out.DeletedRows = out.DeletedFiles+1, out.DeletedRows+e.File.Records
		default:
			out.ExistingFiles, out.ExistingRows, out.MinSequence = out.ExistingFiles+1, out.ExistingRows+e.File.Records, min(out.MinSequence, *e.Sequence)
		}
	}
	spec, err := json.Marshal(m.spec(typ.spec).Fields)
	if err != nil {
		return out, err
	}
	header := map[string]string{
		"schema": string(m.schema()), "schema-id": strconv.Itoa(m.SchemaID), "partition-spec": string(spec), "partition-spec-id": strconv.Itoa(int(typ.spec)),
		"content": "data",
	}
	if content != contentRows {
		header["content"] = "deletes"
	}
	out.Path, out.Length, err = writeAvro(ctx, t, fmt.Sprintf("%s-m%d-%s.avro", uuid.NewV4().String(), content, t.tag), manifestSchema(typ), header, entries)
	return out, err
}

// writeManifestList writes the list of the snapshot s, and stores its URL there.
func (t *tableFiles) writeManifestList(ctx context.Context, s *snapshot, manifests []manifest) (err error) {
	header := map[string]string{"snapshot-id": strconv.FormatInt(s.ID, 10), "parent-snapshot-id": "null", "sequence-number": strconv.FormatInt(s.Sequence, 10)}
	if s.Parent != 0 {
		header["parent-snapshot-id"] = strconv.FormatInt(s.Parent, 10)
	}
	s.ManifestList, _, err = writeAvro(ctx, t, fmt.Sprintf("snap-%d-1-%s.avro", s.ID, uuid.NewV4().String()), manifestListSchema, header, manifests)
	return err
}

func writeAvro[T any](ctx context.Context, t *tableFiles, base, schema string, header map[string]string, items []T) (url string, size int64, err error) {
	metadata := map[string][]byte{"format-version": []byte("2")}
	for name, value := range header {
		metadata[name] = []byte(value)
	}
	plain, err := t.plainSchema(schema)
	if err != nil {
		return "", 0, err
	}
	var out bytes.Buffer
	// An uncompressed file would name no codec, and PyIceberg then assumes one that it does not support.
	w, err := ocf.NewWriter(&out, plain, ocf.WithMetadata(metadata), ocf.WithCodec(ocf.DeflateCodec(flate.BestSpeed)))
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
	return t.url(name), size, t.store.Upload(ctx, name, bytes.NewReader(out.Bytes()), size)
}
