package monitor

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"sync"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/yield"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/storage"
)

// KeyCensus serves the number and size of the keys in a node's stores, by prefix, as JSON. It shows what fills a disk.
type KeyCensus struct {
	Applied              *catalogcache.Applied
	LogStore, StateStore *storage.Store

	running sync.Mutex // a census reads every key, so only one runs at a time
}

// keyCount is the keys with one prefix. Bytes includes their values, before compression by the store.
type keyCount struct {
	Keys  int64 `json:"keys"`
	Bytes int64 `json:"bytes"`
}

func (k *KeyCensus) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !k.running.TryLock() {
		http.Error(w, "another request is counting the keys; retry when it has finished", http.StatusTooManyRequests)
		return
	}
	defer k.running.Unlock()
	c, counts := k.Applied.Current.Load(), map[string]*keyCount{}
	err := countKeys(r.Context(), k.LogStore, c, "log", describeLogKey, counts)
	if err == nil {
		err = countKeys(r.Context(), k.StateStore, c, "state", describeStateKey, counts)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	out := json.NewEncoder(w)
	out.SetIndent("", "  ")
	_ = out.Encode(counts) // the client has gone
}

// countKeys adds the keys of a store to counts, as "store/kind" or "store/kind/object".
func countKeys(ctx context.Context, store *storage.Store, c *catalogcache.Snapshot, name string, describe func([]byte) (string, ids.StreamID), counts map[string]*keyCount) error {
	it, err := store.Iter(nil, nil)
	if err != nil {
		return err
	}
	var turn yield.Turn
	var count *keyCount
	var lastKind string
	var lastObject ids.StreamID
	for ok := it.First(); ok && ctx.Err() == nil; ok = it.Next() {
		if kind, object := describe(it.Key()); count == nil || kind != lastKind || object != lastObject {
			prefix := name + "/" + kind
			if object != 0 {
				prefix += "/" + cmp.Or(c.Streams[object].GetStream().GetName(), c.Views[object].GetName(), "(dropped)")
			}
			count, lastKind, lastObject = cmp.Or(counts[prefix], &keyCount{}), kind, object
			counts[prefix] = count
		}
		count.Keys++
		count.Bytes += int64(len(it.Key()) + it.ValueLen())
		turn.Step()
	}
	return cmp.Or(it.Close(), ctx.Err())
}

func describeLogKey(key []byte) (string, ids.StreamID) {
	if kind, stream := logformat.DescribeKey(key); kind != "" {
		return kind, stream
	}
	if len(key) == storage.RaftLogKeyLen && key[0] == storage.RaftLogKey(0)[0] {
		return "raft", 0
	}
	return "other", 0
}

// spaceNames names the parts of a view's state. Space 0 has all parts of its earlier stages.
var spaceNames = map[byte]string{
	0: "earlier stages", storage.SpaceState: "operators", storage.SpaceRows: "rows", storage.SpaceDeltas: "changes", storage.SpaceIndex: "indexes",
}

func describeStateKey(key []byte) (string, ids.StreamID) {
	if view, _, space, _, ok := storage.ParseStateKey(key); ok {
		if space == storage.SpaceLocal && len(key) > storage.StatePrefixLen {
			return "column copy", view
		}
		return cmp.Or(spaceNames[space], "progress"), view
	}
	return "other", 0
}
