package erasure

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// Statement is one ERASE, with the session that runs it.
type Statement struct {
	*syntax.Erase
	Relation *sql.Object
	// Select has the session's privileges. Only it ever receives the condition.
	Select Select
	// Delete runs a DELETE with RETURNING, and returns its tick.
	Delete func(context.Context, *syntax.Delete, func(*record.Delta), Cascade) (ids.Tick, error)
}

// finder finds the records of one statement.
type finder struct {
	*Service
	st      Statement
	erasure *internalv1.Erasure

	// The keys of a table.
	deleted map[keyHash]bool // whose rows the statement has deleted
	gone    map[keyHash]bool // of which nothing remains
	changed map[keyHash]bool // that lose any version

	lastChange ids.Tick  // of the matching keys
	cascaded   []*finder // for the other tables from which foreign keys have deleted rows
}

func (s *Service) newFinder(st Statement) *finder {
	return &finder{Service: s, st: st, erasure: &internalv1.Erasure{Id: rand.Uint64()}, deleted: map[keyHash]bool{}, gone: map[keyHash]bool{}, changed: map[keyHash]bool{}}
}

// Find returns the erasure for a statement, after deleting the matching rows of a table. It also returns an erasure, with Log set, for each other
// table from which that deletion cascades. After an error, repeating the statement finds the versions of the rows that it has already deleted from
// its own table.
func (s *Service) Find(ctx context.Context, st Statement) (own *internalv1.Erasure, cascaded []*internalv1.Erasure, err error) {
	f := s.newFinder(st)
	if st.Relation.Kind != syntax.ObjectTable || st.Target().Kind == syntax.FromDead {
		return f.erasure, nil, f.findRecords(ctx)
	}
	err = f.findRows(ctx)
	for _, other := range f.cascaded {
		cascaded = append(cascaded, other.erasure)
	}
	return f.erasure, cascaded, err
}

func (f *finder) findRecords(ctx context.Context) error {
	var found positions
	matching := f.matching(f.st.Relation.Stream)
	err := found.addAll(ctx, matching)
	if f.erasure.Count = found.count; err == nil {
		err = found.addAll(ctx, matching.aborted())
	}
	return cmp.Or(err, f.add(f.st.Relation.Stream, &found))
}

// matching returns the search for the statement's condition in its relation, or in a changelog of it.
func (f *finder) matching(def *streamv1.Stream) search {
	s := search{f.st.Select, def, f.st.Erase, *f.st.Target(), f.Applied.State()}
	if def.Id != f.st.Relation.Stream.Id {
		s.from.Alias, s.from.Name, s.from.NameAt = syntax.TableName(&s.from), def.Name, -1
	}
	return s
}

func (f *finder) add(def *streamv1.Stream, found *positions) error {
	records, err := found.records(f.Applied.Snapshot(), def.Id)
	f.erasure.Erased = append(f.erasure.Erased, records...)
	return err
}

func (f *finder) findRows(ctx context.Context) error {
	// Every search for the condition precedes the deletion. A subquery on the table itself would select other rows afterwards.
	histories, err := f.matchHistories(ctx)
	if err == nil {
		err = f.delete(ctx)
	}
	if err == nil {
		err = f.collectAll(ctx, histories)
	}
	for i := 0; i < len(f.cascaded) && err == nil; i++ {
		err = f.cascaded[i].findDeleted(ctx)
	}
	if err != nil && len(f.deleted) > 0 {
		return fault.Wrap(fault.KindOf(err), err, "the rows are deleted, but their history is not erased")
	}
	return err
}

// collectAll completes the erasure from the histories of its table.
func (f *finder) collectAll(ctx context.Context, histories []*history) error {
	for _, h := range histories {
		if err := f.collect(ctx, h); err != nil {
			return err
		}
	}
	for _, key := range slices.SortedFunc(maps.Keys(f.gone), func(a, b keyHash) int { return bytes.Compare(a[:], b[:]) }) {
		f.erasure.Keys = append(f.erasure.Keys, key[:]...)
	}
	f.erasure.Count = uint64(len(f.changed))
	return nil
}

// changelogs returns those of the finder's table.
func (f *finder) changelogs() (out []*internalv1.StreamDef) {
	c := f.Applied.Snapshot()
	for _, def := range c.State.Streams {
		if def.ChangelogOf == c.Newest(f.st.Relation.ID) {
			out = append(out, def)
		}
	}
	return out
}

// matchHistories searches the table's log, and then its changelogs, which may have rows that compaction has removed from the log.
func (f *finder) matchHistories(ctx context.Context) ([]*history, error) {
	table := f.st.Relation.Stream
	all := []*history{newHistory(&internalv1.StreamDef{Stream: table}, table.PrimaryKey, f.erasure.Id)}
	if err := all[0].match(ctx, f.matching(table)); err != nil {
		return nil, err
	}
	for _, def := range f.changelogs() {
		if err := f.awaitChangelog(ctx, def, max(all[0].newest, ids.Tick(def.CreatedTick))); err != nil {
			return nil, err
		}
		h, place := newHistory(def, table.PrimaryKey, f.erasure.Id), erased(placeChangelog, def.Stream.Name, "the changes of the rows are erased")
		if err := h.match(ctx, f.matching(def.Stream)); errors.Is(err, errTooMany) || jobs.Transient(err) || ctx.Err() != nil {
			return nil, cmp.Or(err, ctx.Err())
		} else if err != nil { // it lacks a column, or belongs to another role's queue
			place = remains(placeChangelog, def.Stream.Name, "the condition could not be evaluated on it, so it may keep earlier versions; erase from it directly")
		}
		all, f.erasure.Places = append(all, h), append(f.erasure.Places, place)
	}
	return all, nil
}

// delete deletes the matching rows. Those of a captured table must have been deleted upstream.
func (f *finder) delete(ctx context.Context) error {
	table := f.st.Relation
	if table.Connector != nil {
		return f.matching(table.Stream).rows(ctx, table.Stream.PrimaryKey, func([]record.Value) error {
			return fault.SQL(fault.Conflict, "55000", "table %q follows another system, and still has matching rows; delete them there, and then run the statement again", table.Name)
		})
	}
	others := cascade{origin: f}
	tick, err := f.st.Delete(ctx, f.st.AsDelete(table.Stream.PrimaryKey...), f.noteDeleted, others.note)
	if err != nil || len(f.deleted) == 0 {
		return err
	}
	f.erasure.DeletedTick = uint64(tick)
	for _, other := range others.tables {
		if other.st.Relation.ID == table.ID {
			maps.Copy(f.deleted, other.deleted)
			continue
		}
		other.erasure.Log, other.erasure.DeletedTick = other.st.Relation.Stream.Id, uint64(tick)
		f.cascaded = append(f.cascaded, other)
	}
	return nil
}

// noteDeleted records the primary keys of deleted rows.
func (f *finder) noteDeleted(keys *record.Delta) {
	key := make([]record.Value, len(f.st.Relation.Stream.PrimaryKey))
	for i := range keys.N {
		for c := range key {
			key[c] = keys.Cols[c].Value(i)
		}
		f.deleted[hashKey(f.erasure.Id, key)] = true
	}
}

// collect adds the erasable versions of a history to the erasure.
func (f *finder) collect(ctx context.Context, h *history) error {
	if !h.byValues {
		h.want(f.deleted)
		h.want(f.gone)
	}
	if h.def.ChangelogOf != 0 {
		if err := f.awaitChangelog(ctx, h.def, f.lastChange); err != nil {
			return err
		}
	}
	err := h.load(ctx, f.Service)
	for key, versions := range h.keys {
		for i := range versions {
			v := &versions[i]
			if h.byValues { // equal rows share a key, and none of those that were deleted may stay
				v.satisfies, v.deletes = v.retracts, v.retracts
			} else if v.deletes && (f.gone[key] || f.deleted[key]) {
				v.satisfies, v.retracts = true, true
			}
			if h.def.ChangelogOf == 0 {
				f.lastChange = max(f.lastChange, ids.Tick(v.order))
			}
		}
		erased, all := erasable(versions)
		for _, at := range erased {
			err = cmp.Or(err, h.found.add(at))
		}
		if len(erased) > 0 && !h.byValues && slices.ContainsFunc(versions, func(v version) bool { return v.satisfies && (!v.deletes || v.retracts) }) {
			if f.changed[key] = true; all {
				f.gone[key] = true
			}
		}
	}
	if err == nil && !h.byValues {
		err = h.addAborted(ctx, f.Service, f.gone)
	}
	return cmp.Or(err, f.add(h.def.Stream, &h.found))
}

// awaitChangelog waits until a changelog has all changes up to a tick.
func (f *finder) awaitChangelog(ctx context.Context, def *internalv1.StreamDef, tick ids.Tick) error {
	ctx, cancel := retry.WithinDeadline(ctx, f.StatementTimeout)
	defer cancel()
	return retry.Do(ctx, retry.Promptly, func(int) (bool, error) {
		written, err := f.Changelogs.ChangelogTick(ctx, def)
		if err == nil && written < tick {
			err = fault.New(fault.Unavailable, "the changelog %q lags; run the statement again", def.Stream.Name)
		}
		return fault.Retryable(err), err
	})
}
