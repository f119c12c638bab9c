package files

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/objstore"
)

// icebergTable commits one sink's files to an Iceberg table exactly once.
//
// Each commit sets the sink's tick as a table property, and requires that the table is still at the tick of the previous commit. So neither a retry nor a
// stale writer can add the same changes twice. Other programs may commit in between, for example to compact the table.
type icebergTable struct {
	id, name    string // of the sink
	epoch       int64
	log         *slog.Logger
	keep        int // number of snapshots; 0 disables expiry
	compacts    bool
	fileSize    int64 // the target size of data files, in bytes
	compression string
	shapes, key []*shape
	partitionBy []transform // the option; without it, the table's spec decides

	catalog icebergCatalog
	rest    *restCatalog // nil without a REST catalog
	// openStore opens the store of a location that the catalog reports.
	openStore func(ctx context.Context, location string) (Store, string, error)
	files     *tableFiles // nil while the location is unknown

	// The state after begin and after each commit.
	uuid        string
	tick        uint64
	hasRows     bool
	isShared    bool
	witness     string      // the URL of an old file of the table; if it disappears, the table is being deleted
	expired     []*snapshot // whose files await deletion
	partitioner *partitioner
	maintained  bool // the current snapshot needs no maintenance

	// What the sink knows about the current snapshot's files.
	listed  map[string][]*liveFile // by manifest
	skipped map[string]bool        // files that cannot be compacted
	cache   rowCache
}

// minFileSize is the least target size of data files, in bytes. A smaller option size only makes commits more frequent.
const minFileSize = 8 << 20

// commitAttempts bounds the retries after conflicts with other writers.
const commitAttempts = 20

var errTableChanged = fault.New(fault.Unavailable, "another writer changed the table's schema, partitioning, history or position, so the sink restarts")

func openIcebergTable(ctx context.Context, spec connect.SinkSpec, shapes []*shape, open Opener) (*icebergTable, error) {
	o := spec.Options
	partitionBy, err := parseTransforms(o.List("partition_by"), shapes)
	if err != nil {
		return nil, err
	}
	t := &icebergTable{
		id: spec.ID, name: spec.Name, epoch: spec.Epoch, log: spec.Log, keep: o.Int("keep_snapshots"), compacts: o.Bool("compact"), shapes: shapes,
		fileSize: max(o.Size("size"), minFileSize), compression: cmp.Or(o.Text("compression"), "zstd"), partitionBy: partitionBy, skipped: map[string]bool{},
	}
	for _, i := range spec.Key {
		t.key = append(t.key, shapes[i])
	}
	t.openStore = func(ctx context.Context, location string) (Store, string, error) { return open(ctx, o, location) }
	switch {
	case o.Has("table") && !o.Has("catalog_url"):
		return nil, &connect.OptionError{Option: "table", Message: "the option table requires a catalog", Hint: "set catalog_url in the connection, or use only path"}
	case o.Has("catalog_url") && !o.Has("table"):
		return nil, &connect.OptionError{Option: "table", Message: "the connection has a catalog, so the option table is required", Hint: "write table = 'namespace.name'"}
	}
	if o.Has("path") {
		if err := t.useLocation(ctx, o.Text("path")); err != nil {
			return nil, err
		}
	}
	if !o.Has("table") {
		t.catalog = &directoryCatalog{store: t.files.store, folder: t.files.folder}
		return t, nil
	}
	rest, err := newRESTCatalog(ctx, o)
	if err != nil {
		return nil, errors.Join(err, t.close())
	}
	if t.rest, t.catalog = rest, rest; t.files != nil {
		rest.location = t.files.store.URL(t.files.folder)
	}
	return t, nil
}

func (t *icebergTable) useLocation(ctx context.Context, location string) error {
	store, folder, err := t.openStore(ctx, location)
	if err == nil {
		t.files = &tableFiles{store: store, folder: folder, tag: tagOf(t.name)}
	}
	return err
}

// removal tells the user how to remove the table.
func (t *icebergTable) removal() string {
	if t.rest != nil {
		return "drop the table in the catalog"
	}
	return "delete the table's directory"
}

// load returns the current metadata, or objstore.ErrMissing.
func (t *icebergTable) load(ctx context.Context) (*tableMetadata, error) {
	m, err := t.catalog.load(ctx)
	switch {
	case err != nil:
		return nil, err
	case m.FormatVersion != 2:
		return nil, fault.New(fault.Unsupported, "the table %s has Iceberg format version %d, but the sink writes only version 2; write to another table", m.Location, m.FormatVersion)
	}
	m.normalize()
	if t.files == nil {
		if err := t.useLocation(ctx, m.Location); err != nil {
			return nil, err
		}
	} else if folder, _ := t.files.resolve(m.Location); t.rest != nil && folder != t.files.folder && folder != t.files.folder+"/" {
		return nil, &connect.OptionError{Option: "path", Message: "the catalog has this table at " + m.Location, Hint: "omit path, or write to another table"}
	}
	t.files.location = m.Location
	return m, nil
}

// reload is load for a table that must exist.
func (t *icebergTable) reload(ctx context.Context) (*tableMetadata, error) {
	m, err := t.load(ctx)
	if errors.Is(err, objstore.ErrMissing) || err == nil && t.uuid != "" && t.uuid != m.UUID {
		return nil, errDeleted
	}
	return m, err
}

// encoding returns a text that changes when gathered rows no longer fit the table.
func (t *icebergTable) encoding() string {
	return fmt.Sprint(icebergFields(t.shapes), t.partitioner.typ.spec)
}

// matchSchema adopts the table's field IDs and partitioning.
func (t *icebergTable) matchSchema(m *tableMetadata) error {
	err := adoptIDs(t.shapes, m.schema(), "")
	if err == nil {
		t.partitioner, err = newPartitioner(m.spec(m.SpecID), t.shapes)
	}
	if err == nil && len(t.partitionBy) > 0 && !slices.Equal(t.partitionBy, t.partitioner.transforms) {
		return &connect.OptionError{Option: "partition_by", Message: "the table " + m.Location + " is partitioned differently", Hint: "omit partition_by to use the table's partitioning, or write to another table"}
	}
	if err != nil {
		return fault.Wrap(fault.Conflict, err, "the table %s does not match the sink; alter the table, or write to another one", m.Location)
	}
	return nil
}

// check verifies that a new sink could write the table. It reports whether the table has rows.
func (t *icebergTable) check(ctx context.Context) (hasRows bool, err error) {
	m, err := t.load(ctx)
	if err == nil {
		hasRows, err = m.current() != nil, t.matchSchema(m)
	}
	if err == nil && m.Properties[t.property(propertyEpoch)] == "" {
		err = t.join(m, &tableUpdate{set: map[string]string{}})
	}
	if err != nil && !errors.Is(err, objstore.ErrMissing) {
		return false, err
	}
	if t.files == nil {
		return false, nil
	}
	return hasRows, checkWritable(ctx, t.files.store, t.files.folder)
}

// update applies what prepare returns to the current metadata, and retries after conflicts.
func (t *icebergTable) update(ctx context.Context, prepare func(*tableMetadata, *tableUpdate) error) (*tableUpdate, error) {
	var u *tableUpdate
	for range commitAttempts {
		m, err := t.reload(ctx)
		switch {
		case err != nil:
			return nil, err
		case u != nil && u.appliedIn(m): // the conflict was with this very update, whose response was lost
			return u, nil
		}
		u = &tableUpdate{set: map[string]string{}}
		if err := prepare(m, u); err != nil || len(u.set) == 0 {
			return u, err
		}
		if err := t.catalog.commit(ctx, m, u); !errors.Is(err, objstore.ErrExists) {
			return u, err
		}
	}
	return nil, fault.New(fault.Unavailable, "%d commits in a row conflicted with other writers of the table", commitAttempts)
}

// claim fences older writers, and records which rows the table has.
func (t *icebergTable) claim(m *tableMetadata, u *tableUpdate) error {
	if t.number(m, propertyEpoch) > t.epoch {
		return errFenced
	}
	if m.Properties[t.property(propertyEpoch)] == "" {
		if err := t.join(m, u); err != nil {
			return err
		}
	} else if t.shared(m) {
		u.set[propertyShared] = "true"
	}
	u.set[t.property(propertyEpoch)] = strconv.FormatInt(t.epoch, 10)
	u.set[t.property(propertySequence)] = strconv.FormatInt(m.LastSequence, 10)
	t.isShared, t.hasRows = u.set[propertyShared] == "true", m.current() != nil
	return nil
}

// begin creates the table if necessary, fences older writers and reads the position.
func (t *icebergTable) begin(ctx context.Context) error {
	_, err := t.load(ctx)
	if errors.Is(err, objstore.ErrMissing) {
		err = t.catalog.create(ctx, t.shapes, newSpec(t.partitionBy))
	}
	if err != nil && !errors.Is(err, objstore.ErrExists) {
		return err
	}
	_, err = t.update(ctx, func(m *tableMetadata, u *tableUpdate) error {
		if err := cmp.Or(t.matchSchema(m), t.claim(m, u)); err != nil {
			return err
		}
		tick, snapshotID, err := t.position(m)
		if err != nil {
			return err
		}
		t.uuid, t.tick = m.UUID, tick
		u.set[t.property(propertyName)], u.set[t.property(propertyKeyed)] = t.name, strconv.FormatBool(len(t.key) > 0)
		u.set[t.property(propertyTick)], u.set[t.property(propertySnapshot)] = strconv.FormatUint(tick, 10), strconv.FormatInt(snapshotID, 10)
		return t.findWitness(ctx, m)
	})
	return err
}

// commit advances the table to a tick. If complete is not nil, each attempt calls it to add the changes that depend on the table's current files.
func (t *icebergTable) commit(ctx context.Context, tick uint64, given fileChanges, complete func(*contents, *fileChanges) error) error {
	encoding := t.encoding()
	var ch fileChanges
	u, err := t.update(ctx, func(m *tableMetadata, u *tableUpdate) error {
		at, _, err := t.position(m)
		if err := cmp.Or(t.claim(m, u), err, t.matchSchema(m)); err != nil {
			return err
		}
		if at != t.tick || encoding != t.encoding() || given.whole && t.isShared {
			return errTableChanged
		}
		u.set[t.property(propertyTick)] = strconv.FormatUint(tick, 10)
		if ch = given; complete != nil {
			c, err := t.contents(ctx, m)
			if err != nil {
				return err
			}
			if err := complete(c, &ch); err != nil {
				return err
			}
		}
		if len(ch.added)+len(ch.removed) == 0 && (!ch.whole || !t.hasRows) {
			return nil
		}
		s, manifests, err := t.buildSnapshot(ctx, m, &ch, tick)
		if err != nil {
			return err
		}
		u.snapshot = s
		u.set[t.property(propertySnapshot)] = strconv.FormatInt(s.ID, 10)
		u.expire, err = t.stillExpirable(ctx, t.expirable(m, manifests), manifests)
		return err
	})
	if errors.Is(err, objstore.ErrMissing) {
		return t.damaged(err)
	} else if err != nil {
		return err
	}
	t.tick, t.hasRows, t.maintained = tick, t.hasRows || u.snapshot != nil, t.maintained && u.snapshot == nil
	if ch.whole {
		t.witness = ""
	}
	if t.witness == "" && len(ch.added) > 0 {
		t.witness = ch.added[0].Path
	}
	t.expired = append(t.expired, u.expire...)
	if len(t.expired) >= expireAtMost {
		return t.deleteExpired(ctx)
	}
	return nil
}

// findWitness selects the oldest data file of the current snapshot, and fails if that file or the metadata that leads to it is missing.
func (t *icebergTable) findWitness(ctx context.Context, m *tableMetadata) error {
	t.witness = ""
	manifests, err := t.files.manifests(ctx, m.current())
	manifests = slices.DeleteFunc(manifests, func(f manifest) bool { return f.Content != contentRows || f.files() == 0 })
	var files []string
	if len(manifests) > 0 {
		files, err = t.files.liveFiles(ctx, slices.MinFunc(manifests, func(a, b manifest) int { return cmp.Compare(a.MinSequence, b.MinSequence) }).Path)
	}
	if len(files) > 0 {
		t.witness = files[0]
		err = t.statWitness(ctx)
	}
	if errors.Is(err, objstore.ErrMissing) {
		return t.damaged(err)
	}
	return err
}

// damaged reports a missing file. The error is retried soon, because the table may be in the middle of being deleted, or another program may just have
// expired the snapshot.
func (t *icebergTable) damaged(cause error) error {
	return fault.New(fault.Unavailable, "the table %s is damaged (%v); restore the file, or %s to have all rows written again", t.files.location, cause, t.removal())
}

func (t *icebergTable) statWitness(ctx context.Context) error {
	name, err := t.files.resolve(t.witness)
	if err != nil { // there is no witness, or another writer stored it elsewhere
		return nil
	}
	if _, err = t.files.store.Stat(ctx, name); errors.Is(err, objstore.ErrMissing) {
		return fault.Wrap(fault.NotFound, err, "%s", t.witness)
	}
	return err
}

// probe fails if the table's files have been deleted.
func (t *icebergTable) probe(ctx context.Context) error {
	if err := t.statWitness(ctx); !errors.Is(err, objstore.ErrMissing) {
		return err
	}
	// Compaction followed by expiry deletes the witness too.
	m, err := t.reload(ctx)
	if err != nil {
		return err
	}
	return t.findWitness(ctx, m)
}

// release records that the sink was dropped, so that it no longer keeps other sinks out.
func (t *icebergTable) release(ctx context.Context) error {
	_, err := t.update(ctx, func(m *tableMetadata, u *tableUpdate) error {
		if m.Properties[t.property(propertyEpoch)] != "" {
			u.set[t.property(propertyDropped)] = "true"
		}
		return nil
	})
	if errors.Is(err, errDeleted) {
		return nil
	}
	return err
}

func (t *icebergTable) close() error {
	t.cache.close()
	if t.rest != nil {
		t.rest.client.http.CloseIdleConnections()
	}
	if t.files == nil {
		return nil
	}
	return t.files.store.Close()
}
