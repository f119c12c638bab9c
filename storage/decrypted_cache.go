package storage

import (
	"bytes"
	"math/rand/v2"
	"sync"
)

const (
	decryptedEntryBytes = 4096 // the least that an entry counts, which bounds their number
	decryptedAdmission  = 32   // a full cache admits one in this many values
)

// decryptedCache keeps values of an encrypted store, which would otherwise be decrypted again on each read from the page cache. A value never changes
// and its place is never reused, so entries need no invalidation.
//
// A value is kept when it is read for the second time, because most are read only once. A full cache admits and evicts at random.
// Unlike with LRU, a scan of more than the cache still has hits, and copies little.
type decryptedCache struct {
	limit int64 // bytes; 0 disables the cache

	mu     sync.RWMutex
	values map[place][]byte // nil after the first read
	bytes  int64
}

// read copies a value to dst, and reports whether the cache has it.
func (c *decryptedCache) read(dst []byte, p place) bool {
	if c.limit == 0 {
		return false
	}
	c.mu.RLock()
	value := c.values[p]
	c.mu.RUnlock()
	copy(dst, value)
	return value != nil
}

// offer may keep a copy of a value.
func (c *decryptedCache) offer(p place, value []byte) {
	n := int64(len(value))
	if n < decryptedEntryBytes || n > c.limit/4 {
		return
	}
	c.mu.RLock()
	_, seen := c.values[p]
	full := c.bytes+n > c.limit
	c.mu.RUnlock()
	switch {
	case full && rand.IntN(decryptedAdmission) != 0:
	case seen:
		c.put(p, bytes.Clone(value))
	default:
		c.put(p, nil)
	}
}

func (c *decryptedCache) put(p place, value []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(p)
	c.bytes += entrySize(value)
	for other := range c.values {
		if c.bytes <= c.limit {
			break
		}
		c.remove(other)
	}
	c.values[p] = value
}

// remove requires the lock.
func (c *decryptedCache) remove(p place) {
	if value, ok := c.values[p]; ok {
		c.bytes -= entrySize(value)
		delete(c.values, p)
	}
}

func entrySize(value []byte) int64 { return int64(max(cap(value), decryptedEntryBytes)) }

func (c *decryptedCache) used() int64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.bytes
}

// forget removes the values of a file.
func (c *decryptedCache) forget(file uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for p := range c.values {
		if p.file == file {
			c.remove(p)
		}
	}
}
