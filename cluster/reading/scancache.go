package reading

import (
	"sync"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

const (
	// maxCachedRows is the size of the largest partition whose rows a ScanCache keeps. They are read with all columns and without key ranges.
	maxCachedRows = 1024
	// maxCachedBytes bounds a ScanCache.
	maxCachedBytes = 1 << 20
)

// ScanCache keeps the rows of small views and tables in this node's partitions, for several queries at one tick. The zero value is empty. It is
// safe for concurrent use.
type ScanCache struct {
	mu    sync.Mutex
	rows  map[cachedScan][]*record.Delta
	bytes int64 // of all rows that were offered
}

type cachedScan struct {
	logID
	tick ids.Tick
}

// isSmall reports whether a partition of a view is known to have few enough rows for a ScanCache.
func (pr *Partitions) isSmall(view logID) bool {
	rows := pr.views.RowsNow(view.stream, view.p)
	return rows > 0 && rows <= maxCachedRows
}

// scan passes the rows of a partition to push, which must not modify them. It calls read unless it has them. done is false if the cache is
// full and lacks them.
func (c *ScanCache) scan(key cachedScan, read func(func(*record.Delta) error) error, push func(*record.Delta) error) (done bool, err error) {
	c.mu.Lock()
	rows, found := c.rows[key]
	full := c.bytes > maxCachedBytes
	c.mu.Unlock()
	if !found {
		if full {
			return false, nil
		}
		return true, c.fill(key, read, push)
	}
	for _, d := range rows {
		if err := push(d); err != nil {
			return true, err
		}
	}
	return true, nil
}

// fill reads a partition, and keeps its rows if they are complete and fit.
func (c *ScanCache) fill(key cachedScan, read func(func(*record.Delta) error) error, push func(*record.Delta) error) error {
	var rows []*record.Delta
	fits := true
	err := read(func(d *record.Delta) error {
		if fits = c.reserve(d.Bytes()); fits {
			rows = append(rows, d.Clone())
		}
		return push(d)
	})
	if err != nil || !fits { // a query with LIMIT ends its scan with an error
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.rows == nil {
		c.rows = map[cachedScan][]*record.Delta{}
	}
	c.rows[key] = rows
	return nil
}

// reserve reports whether more bytes fit. After it has returned false, it always does.
func (c *ScanCache) reserve(bytes int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bytes += bytes
	return c.bytes <= maxCachedBytes
}
