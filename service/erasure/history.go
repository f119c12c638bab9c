package erasure

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/define"
)

// maxKeys bounds the rows of a table in one erasure.
const maxKeys = 100_000

// keyHash identifies a row of a table in one erasure.
type keyHash [12]byte

// hashKey hashes the values of a primary key, or of any row.
func hashKey(salt uint64, key []record.Value) keyHash {
	text := binary.LittleEndian.AppendUint64(nil, salt)
	for i := range key {
		var part []byte
		if !key[i].Null {
			part = record.AppendKey([]byte{1}, key[i:i+1])
		}
		text = append(binary.AppendUvarint(text, uint64(len(part))), part...)
	}
	sum := sha256.Sum256(text)
	return keyHash(sum[:])
}

// The values of the column changelog_op that remove a row.
const (
	opDelete       = 2
	opUpdateDelete = 4
)

// version is a record of one key, in a table's log or in a changelog.
type version struct {
	position
	order     int64
	deletes   bool // it ends the row
	retracts  bool // it repeats the previous version, as a changelog does before an update or for a deletion
	satisfies bool // the statement's condition
}

// erasable returns the versions of one key that can be erased without changing its current row, and whether those are all of them.
//
// If a version of a deleted row satisfies the condition, that row goes with all versions before it. Of a row that still exists, only the
// earlier versions that satisfy it go. A tombstone has no values but the key, so it counts only for itself.
func erasable(versions []version) (out []position, all bool) {
	slices.SortStableFunc(versions, func(a, b version) int { return cmp.Compare(a.order, b.order) })
	deleted, matched := 0, false
	for i, v := range versions {
		tombstone := v.deletes && !v.retracts
		if matched = matched || v.satisfies && (!tombstone || i == deleted); v.deletes && matched {
			deleted, matched = i+1, false
		}
	}
	previous := false
	for i, v := range versions {
		switch {
		case i < deleted:
			previous = true
		case v.retracts && i > deleted: // it shares the fate of the version that it repeats
		default:
			previous = v.satisfies && !v.deletes && i < len(versions)-1
		}
		if previous {
			out = append(out, v.position)
		}
	}
	return out, deleted == len(versions)
}

// history searches the versions of a table's rows, in its log or in one of its changelogs.
type history struct {
	def  *internalv1.StreamDef
	salt uint64
	key  []string
	// byValues reports that a changelog lacks the columns of the table's key, so that all its columns stand in.
	byValues bool

	matched map[position]bool
	newest  ids.Tick              // of those
	keys    map[keyHash][]version // the keys that are wanted
	found   positions
}

func newHistory(def *internalv1.StreamDef, key []string, salt uint64) *history {
	h := &history{def: def, key: key, salt: salt, matched: map[position]bool{}, keys: map[keyHash][]version{}}
	if own := rowColumns(def); slices.ContainsFunc(key, func(name string) bool { return !slices.Contains(own, name) }) {
		h.key, h.byValues = own, true
	}
	return h
}

// rowColumns returns the names of a log's columns, without those that a changelog adds.
func rowColumns(def *internalv1.StreamDef) []string {
	names := catalogcache.ColumnNames(catalogcache.SchemaOf(def.Stream.Columns))
	if def.ChangelogOf != 0 {
		names = names[:slices.Index(names, define.ChangelogOp)]
	}
	return names
}

// match notes the versions that a search finds. Those of aborted transactions can be erased in any case.
func (h *history) match(ctx context.Context, s search) error {
	err := s.each(ctx, append([]string{plan.ColTick}, h.key...), func(at position, row []record.Value) error {
		h.matched[at], h.keys[hashKey(h.salt, row[1:])], h.newest = true, nil, max(h.newest, ids.Tick(row[0].Int))
		if len(h.matched) > maxRanges || len(h.keys) > maxKeys {
			return errTooMany
		}
		return nil
	})
	if err != nil {
		return err
	}
	return h.found.addAll(ctx, s.aborted())
}

func (h *history) want(keys map[keyHash]bool) {
	for key := range keys {
		h.keys[key] = nil
	}
}

// load reads all versions of h.keys.
func (h *history) load(ctx context.Context, service *Service) error {
	all, err := service.newSearch(h.def.Stream, "true")
	if err != nil || len(h.keys) == 0 {
		return err
	}
	columns, count := []string{plan.ColTick, plan.ColDeleted}, 0
	if h.def.ChangelogOf != 0 {
		columns = []string{define.ChangelogRowID, define.ChangelogOp}
	}
	return all.each(ctx, append(columns, h.key...), func(at position, row []record.Value) error {
		key := hashKey(h.salt, row[2:])
		versions, wanted := h.keys[key]
		if !wanted {
			return nil
		}
		v := version{position: at, order: row[0].Int, deletes: row[1].Int != 0, satisfies: h.matched[at]}
		if h.def.ChangelogOf != 0 {
			v.deletes, v.retracts = row[1].Int == opDelete, row[1].Int == opDelete || row[1].Int == opUpdateDelete
		}
		if h.keys[key], count = append(versions, v), count+1; count > maxRanges {
			return errTooMany
		}
		return nil
	})
}

// addAborted adds the records of some keys in aborted transactions.
func (h *history) addAborted(ctx context.Context, service *Service, keys map[keyHash]bool) error {
	all, err := service.newSearch(h.def.Stream, "true")
	if err != nil || len(keys) == 0 {
		return err
	}
	return all.aborted().each(ctx, h.key, func(at position, key []record.Value) error {
		if keys[hashKey(h.salt, key)] {
			return h.found.add(at)
		}
		return nil
	})
}
