package series

import (
	"container/list"
	"sync"
)

// Cache keeps the most recently used parts of the indexes of files. A file is known by the hash of its contents, so nothing becomes outdated.
// It is safe for concurrent use.
type Cache struct {
	mu           sync.Mutex
	bytes, limit int
	items        map[cacheKey]*list.Element
	recent       list.List // of cacheItem, the newest first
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

type cacheItem struct {
	key   cacheKey
	value any
	bytes int
}

// itemBytes estimates the memory of an item without its value.
const itemBytes = 256

// NewCache returns a cache of at most the given bytes.
func NewCache(limit int) *Cache { return &Cache{limit: limit, items: map[cacheKey]*list.Element{}} }

// Bytes estimates the cache's memory.
func (c *Cache) Bytes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}

// cached returns an immutable part of a file. load also returns its size in memory.
func cached[T any](f *File, kind cacheKind, number int64, load func() (T, int, error)) (T, error) {
	key := cacheKey{f.hash, kind, number}
	if value, ok := f.cache.get(key).(T); ok {
		return value, nil
	}
	value, bytes, err := load()
	if err == nil && f.cache != nil {
		f.cache.put(cacheItem{key, value, bytes + itemBytes})
	}
	return value, err
}

func (c *Cache) get(key cacheKey) any {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.items[key]
	if e == nil {
		return nil
	}
	c.recent.MoveToFront(e)
	return e.Value.(cacheItem).value
}

func (c *Cache) put(item cacheItem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.items[item.key] == nil {
		c.items[item.key], c.bytes = c.recent.PushFront(item), c.bytes+item.bytes
	}
	for c.bytes > c.limit {
		oldest := c.recent.Remove(c.recent.Back()).(cacheItem)
		c.bytes -= oldest.bytes
		delete(c.items, oldest.key)
	}
}
