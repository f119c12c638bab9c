package files

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// icebergTable commits one sink's files to an Iceberg table exactly once.
//
// Each commit sets the sink's tick as a table property, and requires that the table is still at the tick of the previous commit. So neither a retry nor a
// stale writer can add the same changes twice. Other programs may commit in between, for example to compact the table.
type icebergTable struct {
	id, name string // of the sink
	epoch    int64
	keyed    bool
	keep     int // number of snapshots; 0 disables expiry
	shapes   []*shape

	catalog icebergCatalog
	rest    *restCatalog // nil without a REST catalog
	// openStore opens the store of a location that the catalog reports.
	openStore func(ctx context.Context, location string) (Store, string, error)
	files     *tableFiles // nil while the location is unknown

	// The state after begin and after each commit.
	uuid     string
	tick     uint64
	hasRows  bool
	isShared bool
	witness  string      // the URL of an old file of the table; if it disappears, the table is being deleted
	expired  []*snapshot // whose files await deletion
}

// commitAttempts bounds the retries after conflicts with other writers.
const commitAttempts = 20

var errTableChanged = fault.New(fault.Unavailable, "another writer changed the table's schema, history or position, so the sink restarts")

func openIcebergTable(ctx context.Context, spec connect.SinkSpec, shapes []*shape, open Opener) (*icebergTable, error) {
	o := spec.Options
	t := &icebergTable{id: spec.ID, name: spec.Name, epoch: spec.Epoch, keyed: len(spec.Key) > 0, keep: o.Int("keep_snapshots"), shapes: shapes}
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

// load returns the current metadata, or ErrMissing.
func (t *icebergTable) load(ctx context.Context) (*tableMetadata, error) {
	m, err := t.catalog.load(ctx)
	switch {
	case err != nil:
		return nil, err
	case m.FormatVersion != 2:
		return nil, fault.New(fault.Unsupported, "the table %s has Iceberg format version %d, but the sink writes only version 2; write to another table", m.Location, m.FormatVersion)
	case m.partitioned():
		return nil, fault.New(fault.Unsupported, "the table %s is partitioned, which the sink does not support; write to an unpartitioned table", m.Location)
	}
	m.normalize()
	if t.files == nil {
		return m, t.useLocation(ctx, m.Location)
	}
	if folder, _ := t.files.resolve(m.Location); t.rest != nil && folder != t.files.folder && folder != t.files.folder+"/" {
		return nil, &connect.OptionError{Option: "path", Message: "the catalog has this table at " + m.Location, Hint: "omit path, or write to another table"}
	}
	return m, nil
}

func (t *icebergTable) matchSchema(m *tableMetadata) error {
	if err := adoptIDs(t.shapes, m.schema(), ""); err != nil {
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
	if err != nil && !errors.Is(err, ErrMissing) {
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
		m, err := t.load(ctx)
		switch {
		case errors.Is(err, ErrMissing) || err == nil && t.uuid != "" && t.uuid != m.UUID:
			return nil, errDeleted
		case err != nil:
			return nil, err
		case u != nil && u.appliedIn(m): // the conflict was with this very update, whose response was lost
			return u, nil
		}
		u = &tableUpdate{set: map[string]string{}}
		if err := prepare(m, u); err != nil || len(u.set) == 0 {
			return u, err
		}
		if err := t.catalog.commit(ctx, m, u); !errors.Is(err, ErrExists) {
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
	if errors.Is(err, ErrMissing) {
		err = t.catalog.create(ctx, t.shapes)
	}
	if err != nil && !errors.Is(err, ErrExists) {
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
		u.set[t.property(propertyName)], u.set[t.property(propertyKeyed)] = t.name, strconv.FormatBool(t.keyed)
		u.set[t.property(propertyTick)], u.set[t.property(propertySnapshot)] = strconv.FormatUint(tick, 10), strconv.FormatInt(snapshotID, 10)
		return t.findWitness(ctx, m)
	})
	return err
}

// commit advances the table to a tick. It adds the files or, if replace is set, makes them the table's only contents.
func (t *icebergTable) commit(ctx context.Context, tick uint64, files []dataFile, replace bool) error {
	ids := fieldIDs(t.shapes)
	u, err := t.update(ctx, func(m *tableMetadata, u *tableUpdate) error {
		at, _, err := t.position(m)
		if err := cmp.Or(t.claim(m, u), err, t.matchSchema(m)); err != nil {
			return err
		}
		if at != t.tick || !slices.Equal(ids, fieldIDs(t.shapes)) || replace && t.isShared {
			return errTableChanged
		}
		u.set[t.property(propertyTick)] = strconv.FormatUint(tick, 10)
		if len(files) == 0 && (!replace || !t.hasRows) {
			return nil
		}
		s, manifests, err := t.buildSnapshot(ctx, m, files, replace, tick)
		if errors.Is(err, ErrMissing) { // another program may have expired the base, or the table is being deleted
			return errTableChanged
		} else if err != nil {
			return err
		}
		u.snapshot, u.expire = s, t.expirable(m, manifests)
		u.set[t.property(propertySnapshot)] = strconv.FormatInt(s.ID, 10)
		return nil
	})
	if err != nil {
		return err
	}
	t.tick, t.hasRows = tick, t.hasRows || u.snapshot != nil
	if replace {
		t.witness = ""
	}
	if t.witness == "" && len(files) > 0 {
		t.witness = files[0].Path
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
	manifests = slices.DeleteFunc(manifests, func(f manifest) bool { return f.Content != contentRows || f.AddedFiles+f.ExistingFiles == 0 })
	var files []string
	if len(manifests) > 0 {
		files, err = t.files.liveFiles(ctx, slices.MinFunc(manifests, func(a, b manifest) int { return cmp.Compare(a.MinSequence, b.MinSequence) }).Path)
	}
	if len(files) > 0 {
		t.witness = files[0]
		err = t.statWitness(ctx)
	}
	if errors.Is(err, ErrMissing) { // retried soon, because the directory may be in the middle of being deleted
		return fault.New(fault.Unavailable, "the table %s is damaged (%v); restore the file, or %s to have all rows written again", m.Location, err, t.removal())
	}
	return err
}

func (t *icebergTable) statWitness(ctx context.Context) error {
	name, err := t.files.resolve(t.witness)
	if err != nil { // there is no witness, or another writer stored it elsewhere
		return nil
	}
	if _, err = t.files.store.Stat(ctx, name); errors.Is(err, ErrMissing) {
		return fault.Wrap(fault.NotFound, err, "%s", t.witness)
	}
	return err
}

// probe fails if the table's files have been deleted.
func (t *icebergTable) probe(ctx context.Context) error {
	if err := t.statWitness(ctx); !errors.Is(err, ErrMissing) {
		return err
	}
	// Compaction followed by expiry deletes the witness too.
	m, err := t.load(ctx)
	if errors.Is(err, ErrMissing) || err == nil && m.UUID != t.uuid {
		return errDeleted
	} else if err != nil {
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
	if t.rest != nil {
		t.rest.client.http.CloseIdleConnections()
	}
	if t.files == nil {
		return nil
	}
	return t.files.store.Close()
}
