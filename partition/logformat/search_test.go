package logformat

import (
	"log/slog"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage"
)

func TestSearchBeyondStoredBatches(t *testing.T) {
	o := storage.DefaultOptions()
	o.FS, o.Logger, o.ReserveBytes = vfs.NewMem(), slog.New(slog.DiscardHandler), 0
	store, err := storage.OpenLog("log", o)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	value := make([]byte, HeaderLen)
	(&Header{Stream: 1, Count: 5, LSN: 1}).Encode(value)
	b := store.NewBatch()
	defer b.Close()
	b.Set(storage.LogKey(0, 1, 0), value)
	if err := store.Commit(b, true); err != nil {
		t.Fatal(err)
	}
	none := func(*Header) bool { return false }
	if at, err := Search(store, 0, 1, 0, 5, none); err != nil || at.Base != 5 {
		t.Errorf("within the stored batches: %v, %v", at, err)
	}
	if at, err := Search(store, 0, 1, 0, 18, none); fault.KindOf(err) != fault.Unavailable {
		t.Errorf("beyond them: %v, %v", at, err)
	}
}
