package storage

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/test/kit/poll"
)

// A state store shrinks after its keys have been deleted, although nothing is written afterwards.
func TestQuietStateStoreShrinks(t *testing.T) {
	const keys = 60_000
	s := openState(t, vfs.NewMem(), func(o *Options) { o.MemTableBytes, o.reclaimAfter = 32<<20, 30*time.Millisecond })
	defer s.Close()
	change := func(write func(b *Batch, key []byte)) {
		b := s.NewBatch()
		defer b.Close()
		for i := range keys {
			sum := sha256.Sum256(fmt.Append(nil, i))
			write(b, StateKey(1, 0, SpaceState, sum[:]))
		}
		if err := s.Commit(b, false); err != nil {
			t.Fatal(err)
		}
	}
	change(func(b *Batch, key []byte) { b.Set(key, key) })
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	full := s.db.Metrics().Table.Local.LiveSize
	change((*Batch).Delete)
	poll.Until(t, "the tables shrink to a tenth", func() bool { return s.db.Metrics().Table.Local.LiveSize <= full/10 })
}
