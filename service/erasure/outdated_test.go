package erasure

import (
	"testing"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

func TestDirectoryFromBeforeTheUpgrade(t *testing.T) {
	const upgradedAt = 50
	for name, c := range map[string]struct {
		erasedAt         uint64
		hasData, refused bool
	}{
		"a new node":                    {60, false, false},
		"an erasure before the upgrade": {40, true, false},
		"an erasure after the upgrade":  {60, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			store, err := storage.OpenLog(t.TempDir(), storage.DefaultOptions())
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()
			b := store.NewBatch()
			defer b.Close()
			if b.Set(storage.ReplicaKey(0, "state"), []byte{1}); c.hasData {
				if err := store.Commit(b, true); err != nil {
					t.Fatal(err)
				}
			}
			st := &internalv1.ClusterState{Version: catalog.CurrentVersion, Index: 70, ErasedIndex: c.erasedAt, Members: []*internalv1.Member{{Id: "a"}, {Id: "b"}}}
			if err := New(Deps{Self: "a", LogStore: store}).CheckDirectory(st, upgradedAt); (err != nil) != c.refused {
				t.Errorf("got %v", err)
			}
		})
	}
}
