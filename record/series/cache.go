package series

import (
	"sync"

	"github.com/millrace/millrace/internal/lru"
)

// Cache keeps the most recently used parts of the indexes of files. A file is known by the hash of its contents, so nothing becomes outdated.
// It is safe for concurrent use.
type Cache struct {
	mu    sync.Mutex
	limit int64
	items lru.Map[cacheKey, any]
}

type cacheKind uint8

const (
	cachedDirectory cacheKind = iota
	cachedSymbols
	cachedCounts
)

type cacheKey struct {
	file   uint64
	kind   cacheKind
	number int64
}

// itemBytes estimates the memory of an item without its value.
const itemBytes = 256

// NewCache returns a cache of at most the given bytes.
func NewCache(limit int) *Cache { return &Cache{limit: int64(limit)} }

// Bytes estimates the cache's memory.
func (c *Cache) Bytes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return int(c.items.Bytes())
}

// cached returns an immutable part of a file. load also returns its size in memory.
func cached[T any](f *File, kind cacheKind, number int64, load func() (T, int, error)) (T, error) {
	key := cacheKey{f.hash, kind, number}
	if value, ok := f.cache.get(key).(T); ok {
		return value, nil
	}
	value, bytes, err := load()
	if err == nil && f.cache != nil {
		f.cache.put(key, value, bytes+itemBytes)
	}
	return value, err
}

func (c *Cache) get(key cacheKey) any {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.items.Get(key)
}

func (c *Cache) put(key cacheKey, value any, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.items.Put(key, value, int64(bytes))
	c.items.Trim(c.limit, nil)
}
