package files

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
	"uuid"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/objstore"
)

// directoryCatalog keeps a table's metadata as Iceberg's Hadoop catalog does: in numbered files such as metadata/v12.metadata.json, with
// metadata/version-hint.text beside them. Other programs may commit too, so it preserves the fields that it does not know.
type directoryCatalog struct {
	store   Store
	folder  string
	version int    // of the last load
	text    []byte // of that version
}

const (
	// keptVersions is the number of previous metadata files that are kept.
	keptVersions = 100
	// abandonedAfter is the age at which a truncated metadata file is known to come from a crash, and not from a writer at work.
	abandonedAfter = time.Minute
)

func (c *directoryCatalog) file(version int) string {
	return path.Join(c.folder, "metadata", fmt.Sprintf("v%d.metadata.json", version))
}

func (c *directoryCatalog) hint() string { return path.Join(c.folder, "metadata", "version-hint.text") }

func (c *directoryCatalog) load(ctx context.Context) (*tableMetadata, error) {
	hint, err := readAll(ctx, c.store, c.hint())
	if err != nil && !errors.Is(err, objstore.ErrMissing) {
		return nil, err
	}
	hinted, _ := strconv.Atoi(strings.TrimSpace(string(hint))) // an unreadable hint leads to a listing
	version, text, err := c.newestFrom(ctx, max(hinted, c.version))
	if errors.Is(err, objstore.ErrMissing) {
		if version, err = c.newestListed(ctx); err == nil {
			version, text, err = c.newestFrom(ctx, version)
		}
	}
	if err != nil {
		return nil, err
	}
	if version > hinted && !json.Valid(text) {
		return nil, c.removeAbandoned(ctx, version)
	}
	m := &tableMetadata{}
	if err := json.Unmarshal(text, m); err != nil {
		return nil, fault.Wrap(fault.Corrupted, err, "%s is not valid table metadata", c.store.URL(c.file(version)))
	}
	c.version, c.text = version, text
	m.Location = urlLike(m.Location, c.store, c.folder)
	// A writer that crashed after its commit left an old hint, and DuckDB reads only the hinted version.
	if version != hinted {
		err = c.writeHint(ctx)
	}
	return m, err
}

// newestFrom returns the last of the consecutive versions that begin with the given one.
func (c *directoryCatalog) newestFrom(ctx context.Context, version int) (int, []byte, error) {
	newest, err := readAll(ctx, c.store, c.file(version))
	for err == nil {
		var next []byte
		if next, err = readAll(ctx, c.store, c.file(version+1)); errors.Is(err, objstore.ErrMissing) {
			return version, newest, nil
		}
		version, newest = version+1, next
	}
	return 0, nil, err
}

func (c *directoryCatalog) newestListed(ctx context.Context) (int, error) {
	newest := 0
	err := c.store.List(ctx, path.Join(c.folder, "metadata"), func(e objstore.Entry) error {
		name := path.Base(e.Name)
		number, isMetadata := strings.CutSuffix(name, ".metadata.json")
		n, err := strconv.Atoi(strings.TrimPrefix(number, "v"))
		if isMetadata && (err != nil || e.Name != c.file(n)) { // that catalog would never see a commit made here
			return fault.New(fault.Unsupported, "the table %s belongs to a catalog; set catalog_url in the connection and table in the sink, or use another path", c.store.URL(c.folder))
		}
		if isMetadata {
			newest = max(newest, n)
		}
		return nil
	})
	if err == nil && newest == 0 {
		err = objstore.ErrMissing
	}
	return newest, err
}

// removeAbandoned deletes a version that a crash truncated, which can happen in HDFS. It always returns an error, after which the caller retries.
func (c *directoryCatalog) removeAbandoned(ctx context.Context, version int) error {
	e, err := c.store.Stat(ctx, c.file(version))
	if err == nil && e.Size == 0 && time.Since(e.Modified) > abandonedAfter {
		err = c.store.Delete(ctx, e.Name)
	}
	if err != nil && !errors.Is(err, objstore.ErrMissing) {
		return err
	}
	return fault.New(fault.Unavailable, "%s is incomplete; unless another writer is at work, delete this file", c.store.URL(c.file(version)))
}

func (c *directoryCatalog) create(ctx context.Context, shapes []*shape, spec partitionSpec) error {
	lastID := 0
	for _, s := range shapes {
		lastID = max(lastID, s.lastID())
	}
	c.version = 0
	return c.save(ctx, map[string]any{
		"format-version": 2, "table-uuid": uuid.NewV4().String(), "location": c.store.URL(c.folder), "last-sequence-number": 0, "last-column-id": lastID,
		"last-updated-ms": time.Now().UnixMilli(), "schemas": []any{icebergSchema(shapes)}, "current-schema-id": 0,
		"partition-specs": []any{spec}, "default-spec-id": 0, "last-partition-id": firstPartitionID + len(spec.Fields) - 1,
		"sort-orders": []any{map[string]any{"order-id": 0, "fields": []any{}}}, "default-sort-order-id": 0,
		"properties": map[string]any{"write.parquet.compression-codec": "zstd"}, "current-snapshot-id": -1,
		"snapshots": []any{}, "snapshot-log": []any{}, "metadata-log": []any{}, "refs": map[string]any{},
	})
}

// document is metadata in full. Its numbers are json.Number, because snapshot IDs do not fit a float64.
type document map[string]any

func (d document) list(name string) []any {
	list, _ := d[name].([]any)
	return list
}

func (d document) object(name string) map[string]any {
	object, ok := d[name].(map[string]any)
	if !ok {
		object = map[string]any{}
		d[name] = object
	}
	return object
}

func (c *directoryCatalog) commit(ctx context.Context, base *tableMetadata, u *tableUpdate) error {
	var d document
	decoder := json.NewDecoder(bytes.NewReader(c.text))
	decoder.UseNumber()
	if err := decoder.Decode(&d); err != nil {
		return err
	}
	for name, value := range u.set {
		d.object("properties")[name] = value
	}
	for _, name := range u.remove {
		delete(d.object("properties"), name)
	}
	d.expire(u.expiredIDs())
	now := max(time.Now().UnixMilli(), base.LastUpdatedMs)
	if s := u.snapshot; s != nil {
		now = max(now, s.TimestampMs)
		d["last-sequence-number"], d["current-snapshot-id"] = s.Sequence, s.ID
		d["snapshots"] = append(d.list("snapshots"), s)
		d["snapshot-log"] = append(d.list("snapshot-log"), map[string]any{"timestamp-ms": s.TimestampMs, "snapshot-id": s.ID})
		d.object("refs")["main"] = base.mainRef(s.ID)
	}
	log := append(d.list("metadata-log"), map[string]any{"timestamp-ms": base.LastUpdatedMs, "metadata-file": c.store.URL(c.file(c.version))})
	d["metadata-log"], d["last-updated-ms"] = log[max(0, len(log)-keptVersions):], now
	return c.save(ctx, d)
}

func (d document) expire(ids []int64) {
	expired := func(item any) bool {
		object, _ := item.(map[string]any)
		number, _ := object["snapshot-id"].(json.Number)
		id, err := number.Int64()
		return err == nil && slices.Contains(ids, id)
	}
	for _, name := range []string{"snapshots", "statistics", "partition-statistics"} {
		if list := d.list(name); list != nil {
			d[name] = slices.DeleteFunc(list, expired)
		}
	}
	// The log must have no gaps, or a query as of a time in a gap would read an older snapshot.
	log := d.list("snapshot-log")
	for i, item := range slices.Backward(log) {
		if expired(item) {
			d["snapshot-log"] = log[i+1:]
			break
		}
	}
}

// save writes the next version.
func (c *directoryCatalog) save(ctx context.Context, d document) error {
	text, err := json.Marshal(d)
	if err != nil {
		return err
	}
	if err := c.store.Create(ctx, c.file(c.version+1), text); err != nil {
		return err
	}
	// Without its predecessor, the new version continues a deleted table, or this writer stalled for so long that the number was free again.
	if c.version > 0 {
		if _, err := c.store.Stat(ctx, c.file(c.version)); errors.Is(err, objstore.ErrMissing) {
			return errors.Join(errDeleted, c.store.Delete(ctx, c.file(c.version+1)))
		} else if err != nil {
			return err
		}
	}
	c.version++
	if err := c.writeHint(ctx); err != nil {
		return err
	}
	if old := c.version - keptVersions - 1; old > 0 {
		return c.deleteOwnVersion(ctx, old)
	}
	return nil
}

// ownPrefix begins every metadata file that save writes, because encoding/json sorts the keys. Iceberg's libraries begin with other keys.
const ownPrefix = `{"current-schema-id":`

// deleteOwnVersion deletes a metadata file unless another program wrote it.
func (c *directoryCatalog) deleteOwnVersion(ctx context.Context, version int) error {
	r, err := c.store.Open(ctx, c.file(version))
	if errors.Is(err, objstore.ErrMissing) {
		return nil
	} else if err != nil {
		return err
	}
	defer r.Close()
	prefix, err := io.ReadAll(io.LimitReader(r, int64(len(ownPrefix))))
	if err != nil || string(prefix) != ownPrefix {
		return err
	}
	return c.store.Delete(ctx, c.file(version))
}

func (c *directoryCatalog) writeHint(ctx context.Context) error {
	hint := strconv.Itoa(c.version)
	return c.store.Put(ctx, c.hint(), []byte(hint))
}
