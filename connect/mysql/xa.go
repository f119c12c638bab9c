package mysql

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"slices"
	"strings"
)

// The binary log has the changes of an XA transaction where it is prepared, and its outcome later. The changes wait in the tables' states in between. The
// transaction keeps its rows locked upstream, so no other change to those rows can intervene.

const (
	// maxPreparedBytes bounds the changes that wait in one table's state.
	maxPreparedBytes = 256 << 10
	// maxPrepared bounds the transactions in a position. The commit of a forgotten transaction causes new snapshots.
	maxPrepared = 80
)

// preparedChanges is what one prepared transaction does to one table.
type preparedChanges struct {
	Changes []change `json:"changes,omitempty"`
	Unknown bool     `json:"unknown,omitempty"` // the changes were too large or not seen, so a commit requires a snapshot
	Applied bool     `json:"applied,omitempty"` // the table has the changes already, so a rollback requires a snapshot; see legacy.go
}

// xaDigest shortens an XA ID as the log spells it.
func xaDigest(id string) string {
	sum := sha256.Sum256([]byte(strings.TrimSpace(id)))
	return base64.RawURLEncoding.EncodeToString(sum[:9])
}

func (f *feed) prepare(xid string, changes *preparedChanges) {
	if f.state.Prepared == nil {
		f.state.Prepared = map[string]*preparedChanges{}
	}
	f.state.Prepared[xid], f.dirty = changes, true
}

func (f *feed) preparedBytes() (size int) {
	for _, p := range f.state.Prepared {
		for _, c := range p.Changes {
			size += len(c.Key) + len(c.Value) + len(c.Invalid) + 32
		}
	}
	return size
}

// adoptPrepared marks the prepared transactions that a joining table has not seen.
func (r *reader) adoptPrepared(f *feed) {
	for _, xid := range r.prepared {
		if !slices.Contains(f.from.prepared, xid) && f.state.Prepared[xid] == nil {
			f.prepare(xid, &preparedChanges{Unknown: true})
		}
	}
}

// prepareXA moves the changes of the current transaction from the unit into the tables' states.
func (r *reader) prepareXA(ctx context.Context, e event) error {
	t := r.current()
	if body := e.body(); len(body) > 0 && body[0] != 0 { // XA COMMIT ... ONE PHASE
		for _, f := range t.incomplete {
			f.invalidate("an XA transaction was too large, or changed rows without logging them")
		}
		return r.commit(ctx, e)
	}
	changes := map[*feed][]change{}
	for _, c := range t.retained {
		changes[c.feed] = append(changes[c.feed], c.change)
	}
	for f, list := range changes {
		if f.prepare(t.xid, &preparedChanges{Changes: list}); f.preparedBytes() > maxPreparedBytes {
			t.markIncomplete(f)
		}
	}
	for _, f := range t.incomplete {
		f.prepare(t.xid, &preparedChanges{Unknown: true})
	}
	t.incomplete = nil
	r.prepared = append(r.prepared[max(0, len(r.prepared)+1-maxPrepared):], t.xid)
	if err := t.rollbackTo(t.start); err != nil {
		return err
	}
	return r.commit(ctx, e)
}

// applyXA handles the rest of a statement that starts with XA.
func (r *reader) applyXA(ctx context.Context, e event, rest tokens) error {
	t, verb := r.txn, rest.next().word()
	xid := xaDigest(rest.rest)
	switch verb {
	case "START", "BEGIN":
		t.explicit, t.xa = true, true
		return nil
	case "END":
		t.xid = xid
		return nil
	}
	seen := slices.Contains(r.prepared, xid)
	r.prepared = slices.DeleteFunc(r.prepared, func(other string) bool { return other == xid })
	if t.xa { // MariaDB logs a transaction that is rolled back before it is prepared like this
		if err := t.rollbackTo(t.start); err != nil {
			return err
		}
	}
	for _, f := range r.feeds {
		if f.phase != following {
			continue
		}
		p := f.state.Prepared[xid]
		if p != nil {
			delete(f.state.Prepared, xid)
			f.dirty = true
		}
		switch {
		case verb != "COMMIT":
			if p != nil && p.Applied {
				f.invalidate("an XA transaction was rolled back after its changes had been applied")
			}
		case p == nil && !seen, p != nil && p.Unknown:
			f.invalidate("an XA transaction committed whose changes were too large to keep or preceded the table's position")
		case p != nil:
			if err := r.emit(ctx, f, p.Changes); err != nil {
				return err
			}
		}
	}
	return r.commit(ctx, e)
}
