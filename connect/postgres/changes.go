package postgres

import (
	"bytes"
	"context"
	"hash/maphash"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

// consume applies a batch of messages, and further batches until it is between two transactions.
func (r *reader) consume(ctx context.Context, batch [][]byte) error {
	for {
		if batch == nil {
			return r.streamEnded(ctx)
		}
		for _, data := range batch {
			if err := r.message.parse(data); err != nil {
				return err
			}
			if err := r.apply(ctx, &r.message); err != nil {
				return err
			}
		}
		if r.commit == 0 {
			return nil
		}
		select {
		case batch = <-r.stream.batches:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// streamEnded returns the stream's error, unless the publication did not exist when a change was made. The server can never send that change, so each table
// stops or takes a new snapshot.
func (r *reader) streamEnded(ctx context.Context) error {
	err := explain(r.stream.err, "cannot read replication slot %s", r.slot)
	if sqlState(err) != undefinedObject {
		return err
	}
	for _, t := range r.tables {
		if !t.wantsLog() {
			continue
		}
		if err := r.check(ctx, t); err != nil {
			return err
		}
		if t.wantsLog() {
			r.refresh(t, "the publication did not exist when some changes were made")
		}
	}
	r.stream.close()
	r.stream, r.commit, r.touched = nil, 0, nil
	return nil
}

func (r *reader) apply(ctx context.Context, m *message) error {
	if m.kind == msgKeepalive {
		// A position before the reader's means that the server is still decoding WAL that it skips.
		if r.commit == 0 && m.at >= r.at {
			r.at = m.at
			r.intake.Behind(0)
		}
		return nil
	}
	previous := r.previous
	r.previous = nil
	switch m.kind {
	case msgBegin:
		r.commit, r.xid = m.at, m.xid
		r.join(m.at)
	case msgCommit:
		return r.endTransaction(ctx, m)
	case msgRelation:
		if r.previous = m.relation; r.byOID[m.relation.oid] != nil {
			r.relations[m.relation.oid] = m.relation
		}
	case msgInsert, msgUpdate, msgDelete:
		for _, t := range r.byOID[m.oid] {
			if err := r.change(ctx, t, m, previous); err != nil {
				return err
			}
		}
	case msgTruncate:
		for _, oid := range m.truncated {
			for _, t := range r.byOID[oid] {
				if err := r.truncate(ctx, t); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (r *reader) endTransaction(ctx context.Context, m *message) error {
	for _, t := range r.touched {
		if err := t.flush(ctx); err != nil {
			return err
		}
		t.written, r.dirty = nil, true
	}
	r.touched, r.commit, r.at = r.touched[:0], 0, max(r.at, m.at)
	r.intake.Behind(max(time.Since(m.committed), time.Microsecond))
	r.join(r.at)
	return r.endUnit(ctx)
}

func (t *capturedTable) flush(ctx context.Context) error {
	if len(t.pending.list) == 0 {
		return nil
	}
	defer t.pending.reset()
	return t.to.Send(ctx, t.pending.list...)
}

// receives reports whether the current transaction applies to a table.
func (r *reader) receives(t *capturedTable) bool {
	if !t.following() {
		t.missed = r.commit
	}
	if !t.joined {
		return false
	}
	if !slices.Contains(r.touched, t) {
		r.touched = append(r.touched, t)
	}
	return true
}

func (r *reader) truncate(ctx context.Context, t *capturedTable) error {
	switch {
	case !r.receives(t):
		return nil
	case t.changed != nil:
		r.refresh(t, "the table was truncated during its snapshot")
		return nil
	}
	t.pending.reset()
	t.written = nil
	return t.to.Truncate(ctx)
}

// change applies an INSERT, UPDATE or DELETE. If a Relation message came directly before it, that is previous.
func (r *reader) change(ctx context.Context, t *capturedTable, m *message, previous *relation) error {
	// Before the first change of a partition, the server describes the partitioned table and then the partition.
	if t.joined && previous != nil && previous.oid != m.oid {
		if err := r.checkPartition(ctx, t, previous); err != nil {
			return err
		}
	}
	rel := r.relations[m.oid]
	if rel == nil || len(m.old) != 0 && len(m.old) != len(rel.columns) || m.kind != msgDelete && len(m.new) != len(rel.columns) {
		return fault.New(fault.Corrupted, "the server sent a change of table %s that does not match its description", t.upstream.sql())
	}
	if t.joined && t.relation != rel {
		if err := r.bind(ctx, t, rel); err != nil {
			return err
		}
	}
	if !r.receives(t) {
		return nil
	}
	old, row, unchanged := r.rows(t, m)
	switch {
	case t.changed != nil:
		if !t.changed.add(t.encoder.key, old) || !t.changed.add(t.encoder.key, row) {
			r.refresh(t, "too many rows have changed since its snapshot was interrupted")
		}
		return nil
	case !t.upstream.unique(t.Key) && t.duplicates(old, row):
		r.refresh(t, duplicateKey)
		return nil
	case row == nil:
		t.encoder.remove(&t.pending, old)
	case old == nil || !slices.ContainsFunc(t.encoder.key, func(k int) bool { return !bytes.Equal(old[k], row[k]) || (old[k] == nil) != (row[k] == nil) }):
		t.encoder.put(&t.pending, row, unchanged)
	case unchanged == nil: // the old row must go even if the new one is a dead letter
		t.encoder.remove(&t.pending, old)
		t.encoder.put(&t.pending, row, nil)
	default:
		t.encoder.put(&t.pending, row, unchanged).OldKey = t.encoder.rowKey(old)
	}
	if !t.pending.full() {
		return nil
	}
	return t.flush(ctx)
}

// rows arranges a message's tuples by the table's columns. A row is nil if the message lacks that tuple. The old tuple has only the replica identity.
func (r *reader) rows(t *capturedTable, m *message) (old, row [][]byte, unchanged []string) {
	r.old, r.new = r.old[:0], r.new[:0]
	for i, at := range t.indexes {
		var before, after datum
		if at >= 0 && len(m.old) > 0 {
			before = m.old[at]
		}
		if at >= 0 && len(m.new) > 0 {
			after = m.new[at]
		}
		if after.unchanged {
			if after.text = before.text; after.text == nil {
				unchanged = append(unchanged, t.Columns[i].Name)
			}
		}
		r.old, r.new = append(r.old, before.text), append(r.new, after.text)
	}
	if len(m.old) > 0 || m.kind == msgDelete {
		old = r.old
	}
	if m.kind != msgDelete {
		row = r.new
	}
	return old, row, unchanged
}

// bind prepares a table for the tuples that follow a Relation message, or makes it leave the reader.
func (r *reader) bind(ctx context.Context, t *capturedTable, rel *relation) error {
	identifies := t.upstream.partitioned() || rel.identifies(t.Key)
	if !identifies || !t.state.Layout.describes(rel) {
		if err := r.checkAfter(ctx, t); err != nil || !t.joined {
			return err
		}
	}
	// If the catalog is acceptable but the message is not, a change was reverted or the user has adapted the table since.
	if t.relation, t.indexes = rel, t.state.Layout.bind(rel, t.Columns); t.indexes == nil || !identifies {
		t.relation = nil
		r.refresh(t, "the log contains changes with other columns or another replica identity")
	}
	return nil
}

// checkPartition catches partitions that existed only between two looks at the catalog.
func (r *reader) checkPartition(ctx context.Context, t *capturedTable, partition *relation) error {
	if t.state.Layout.member(partition.oid) == nil || !partition.identifies(t.Key) {
		if err := r.checkAfter(ctx, t); err != nil || !t.joined {
			return err
		}
	}
	if t.state.Layout.member(partition.oid) == nil {
		r.stop(t, t.upstream.wrong("", "lost its partition %s, and PostgreSQL does not publish the removal of those rows", partition.name))
	} else if !partition.identifies(t.Key) {
		r.refresh(t, "the log contains changes of partition "+partition.name+" with another replica identity")
	}
	return nil
}

const (
	duplicateKey = "two upstream rows had the same key"
	// maxWritten bounds the rows of one transaction that duplicates remembers.
	maxWritten = 1 << 20
)

var rowSeed = maphash.MakeSeed()

// duplicates reports whether a change proves that two rows have had the same key in this transaction, as in UPDATE t SET id = id + 1 without a unique
// index. Applying such changes by key would lose a row. It relies on complete old rows; without them, a unique index of the partition exists.
func (t *capturedTable) duplicates(old, row [][]byte) bool {
	if slices.ContainsFunc(t.upstream.Leaves, func(l leaf) bool { return l.Identity != "f" }) {
		return false
	}
	hash := func(row [][]byte) (key, all uint64) {
		for i, text := range row {
			h := maphash.Bytes(rowSeed, text)
			if all = all*31 + h; slices.Contains(t.encoder.key, i) {
				key = key*31 + h
			}
		}
		return key, all
	}
	if old != nil {
		key, all := hash(old)
		if written, ok := t.written[key]; ok && written != all {
			return true
		}
		delete(t.written, key)
	}
	if row == nil || slices.ContainsFunc(t.encoder.key, func(k int) bool { return row[k] == nil }) {
		return false
	}
	if t.written == nil || len(t.written) >= maxWritten {
		t.written = map[uint64]uint64{}
	}
	key, all := hash(row)
	_, taken := t.written[key]
	t.written[key] = all
	return taken
}
