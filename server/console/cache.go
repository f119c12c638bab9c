package console

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/access"
)

const (
	// cacheLifetime is how long a cached value is used. Many open pages then cost the nodes as much as one.
	cacheLifetime = 900 * time.Millisecond
	// maxCachedRoles bounds the values in one cache.
	maxCachedRoles = 64
)

// cacheScope determines for whom, and until when, a cached value is valid.
type cacheScope interface {
	identifier
	CatalogIndex() uint64
}

// roleCache holds one value for each role, because roles differ in what they may see.
type roleCache[T any] struct {
	scope cacheScope

	mu sync.Mutex // held during a read, so that concurrent requests wait for its result
	by map[access.Key]cached[T]
}

type cached[T any] struct {
	at      time.Time
	catalog uint64 // Backend.CatalogIndex before the value was read
	value   T
}

func newRoleCache[T any](scope cacheScope) *roleCache[T] { return &roleCache[T]{scope: scope} }

// get returns the cached value if it is recent and the catalog has not changed, so that a page shows an object as soon as it is created.
func (c *roleCache[T]) get(ctx context.Context, read func(context.Context) (T, error)) (T, error) {
	var none T
	catalog := c.scope.CatalogIndex()
	who, err := roleKey(ctx, c.scope)
	if err != nil {
		return none, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if had, ok := c.by[who]; ok && had.catalog >= catalog && time.Since(had.at) < cacheLifetime {
		return had.value, nil
	}
	// The read continues if this request is canceled, because other requests may be waiting for it.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), loadTimeout)
	defer cancel()
	value, err := read(ctx)
	if err == nil {
		if c.by == nil || len(c.by) >= maxCachedRoles {
			c.by = map[access.Key]cached[T]{}
		}
		c.by[who] = cached[T]{time.Now(), catalog, value}
	}
	return value, err
}

// invalidate discards the values of all roles.
func (c *roleCache[T]) invalidate() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.by = nil
}
