package storage

import (
	"cmp"
	"context"
	"crypto/rand"
	"math/big"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
)

// tree describes Pebble's files at one moment.
type tree struct {
	tables    []table          // from the top level down
	garbage   map[uint64]int64 // by blob file, the bytes of the values to which no table refers
	files     map[string]bool
	blobNames map[uint64]string
}

type table struct {
	file            string
	bottom, virtual bool
	first, last     []byte
	endsBefore      bool          // last is the exclusive end of a range deletion
	oldest, newest  pebble.SeqNum // a compaction sets them to 0 where it has kept nothing but the only value of each key
	blobs           []uint64
}

func (s *Store) tree() (out tree) {
	_ = s.withTree(func(t tree) error { out = t; return nil })
	return out
}

// withTree calls use with the current tree, whose files are not removed meanwhile.
func (s *Store) withTree(use func(tree) error) error {
	// Pebble dismantles a version that nothing refers to, so an iterator has to hold it.
	v := s.db.DebugCurrentVersion()
	if it, err := s.db.NewIter(nil); err == nil { // it fails only for invalid options
		defer it.Close()
	}
	if s.db.DebugCurrentVersion() != v {
		return s.withTree(use)
	}
	out := tree{garbage: map[uint64]int64{}, files: map[string]bool{}, blobNames: map[uint64]string{}}
	for f := range v.BlobFiles.All() {
		id, name := uint64(f.FileID), pebblefile.BlobName(f.Physical.FileNum.String())
		out.garbage[id], out.blobNames[id], out.files[name] = int64(f.Physical.ValueSize), name, true
	}
	for level := range v.Levels {
		for m := range v.Levels[level].All() {
			t := table{
				file: pebblefile.TableName(m.TableBacking.DiskFileNum.String()), bottom: level == len(v.Levels)-1, virtual: m.Virtual,
				first: m.Smallest().UserKey, last: m.Largest().UserKey, oldest: m.SmallestSeqNum, newest: m.LargestSeqNum,
				endsBefore: m.Largest().IsExclusiveSentinel(),
			}
			for _, ref := range m.BlobReferences {
				t.blobs = append(t.blobs, uint64(ref.FileID))
				out.garbage[uint64(ref.FileID)] -= int64(ref.ValueSize)
			}
			out.tables, out.files[t.file] = append(out.tables, t), true
		}
	}
	return use(out)
}

// purgeTables moves all earlier writes to the bottom level, and then rewrites the tables there that may have tombstones or shadowed values.
func (s *Store) purgeTables(ctx context.Context) error {
	if err := s.flushTombstones(MetaKey(rand.Text())); err != nil {
		return err
	}
	var newest pebble.SeqNum
	for _, t := range s.tree().tables {
		newest = max(newest, t.newest)
	}
	if err := s.compactAll(ctx, func(t table) bool { return !t.bottom && t.oldest <= newest }); err != nil {
		return err
	}
	dirty := map[string]bool{}
	for _, t := range s.tree().tables {
		dirty[t.file] = t.bottom && t.oldest <= newest && (t.virtual || t.newest > 0)
	}
	return s.compactAll(ctx, func(t table) bool { return dirty[t.file] })
}

// purgeBlobs moves the live values out of the blob files that have garbage. Pebble's own rewriting waits for a minimum age, and cannot be requested.
func (s *Store) purgeBlobs(ctx context.Context) error {
	for attempts := len(s.tree().garbage) + 2; attempts > 0; attempts-- { // each attempt may find another damaged file
		if s.disk.badBlobs.any() {
			for _, step := range []func(context.Context) error{s.abandonBadValues, s.awaitReaders, s.purgeTables} {
				if err := step(ctx); err != nil {
					return err
				}
			}
			s.disk.badBlobs.clear()
		}
		garbage, interrupted := s.tree().garbage, false
		s.purger.rewriteBlobs.Store(true)
		err := s.compactAll(ctx, func(t table) bool {
			interrupted = interrupted || s.disk.badBlobs.any()
			return !interrupted && slices.ContainsFunc(t.blobs, func(file uint64) bool { return garbage[file] > 0 })
		})
		s.purger.rewriteBlobs.Store(false)
		if !interrupted && !isBadBlob(err) {
			return err
		}
	}
	return diskio.Corrupted("reads from the blob files in %s keep failing", s.dir)
}

// compactAll compacts tables until none is wanted. One table at a time needs little free space, and lets Pebble's own compactions keep up.
func (s *Store) compactAll(ctx context.Context, wanted func(table) bool) error {
	for {
		tables := s.tree().tables
		at := slices.IndexFunc(tables, wanted)
		if at < 0 {
			return nil
		}
		t := tables[at]
		lo, hi, err := t.first, append(slices.Clone(t.first), 0), cmp.Or(ctx.Err(), s.Spare())
		if t.bottom && err == nil { // Pebble compacts such a table only together with an overlapping one
			lo, hi = s.unusedKey(t.first, -1), s.unusedKey(t.last, 1)
			err = s.flushTombstones(lo, hi)
		}
		if err == nil {
			err = s.db.Compact(ctx, lo, hi, false)
		}
		if err != nil {
			return err
		}
	}
}

// unusedKey returns a key shortly before or after another one, depending on the sign of step. It copies only the part without user data.
func (s *Store) unusedKey(key []byte, step int64) []byte {
	prefix := make([]byte, StatePrefixLen)
	if s.kind == kindLog {
		prefix = make([]byte, LogKeyLen)
	}
	copy(prefix, key)
	n := new(big.Int).SetBytes(prefix)
	return append(n.Add(n, big.NewInt(step)).FillBytes(prefix), rand.Text()...)
}
