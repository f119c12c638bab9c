package partition

import (
	"bytes"
	"io"
	"math"
	"runtime"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/sealing"
	"github.com/millrace/millrace/partition/tiering"
	"github.com/millrace/millrace/storage"
)

const (
	// rebuildBytes is how much is rebuilt at once. Each time decodes all numbers of the file again, which takes almost as long, so a reader
	// that continues where a cached range ends gets up to replayBytes.
	rebuildBytes, replayBytes = 1 << 20, 8 << 20
	// maxRebuiltRanges bounds the entries of a rebuiltCache, which are searched in order.
	maxRebuiltRanges = 128
)

// errResealed means that a sealed batch was removed or restored after its stub was read, or a damaged one was repaired.
var errResealed = fault.New(fault.Unavailable, "the log has changed while it was read; retry")

// rebuiltCache rebuilds sealed batches from their column files. It keeps the recent ones, because consumers, replica copies and transactions
// read few batches in each call. A stub has the checksum of its payload, so an entry never has to be invalidated.
type rebuiltCache struct {
	buffers *buffer.Pool
	limit   int64
	turns   chan struct{} // bounds the rebuilds in progress, each of which needs a few megabytes

	mu     sync.Mutex
	ranges []rebuiltRange // the most recently used one is last
	bytes  int64
}

type rebuiltRange struct {
	log Log
	*sealing.Rebuilt
	idle bool // not used since dropIdle
}

func newRebuiltCache(buffers *buffer.Pool, limit int64) *rebuiltCache {
	return &rebuiltCache{buffers: buffers, limit: limit, turns: make(chan struct{}, runtime.GOMAXPROCS(0))}
}

func (c *rebuiltCache) size() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}

// get returns the range with a batch, or nil. The caller holds its lease, as do the callers of all functions in this file that return one.
func (c *rebuiltCache) get(h *logformat.Header, checksum uint32) *sealing.Rebuilt {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, r := range slices.Backward(c.ranges) {
		if r.log == (Log{h.Partition, h.Stream}) && r.Payload(h.Base, checksum) != nil {
			r.idle = false
			c.ranges = append(slices.Delete(c.ranges, i, i+1), r)
			r.Lease.Hold()
			return r.Rebuilt
		}
	}
	return nil
}

// bytesAt returns how much to rebuild from a batch on. The logs that are being read share the cache.
func (c *rebuiltCache) bytesAt(h *logformat.Header) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	logs, continues := map[Log]bool{}, false
	for _, r := range c.ranges {
		logs[r.log] = true
		continues = continues || r.log == Log{h.Partition, h.Stream} && r.End == h.Base
	}
	if !continues {
		return rebuildBytes
	}
	return int(min(max(c.limit/int64(len(logs)+2), rebuildBytes), replayBytes))
}

func (c *rebuiltCache) put(h *logformat.Header, r *sealing.Rebuilt) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r.Lease.Hold()
	c.ranges, c.bytes = append(c.ranges, rebuiltRange{log: Log{h.Partition, h.Stream}, Rebuilt: r}), c.bytes+int64(r.Bytes())
	for len(c.ranges) > 1 && (c.bytes > c.limit || len(c.ranges) > maxRebuiltRanges) {
		c.dropOldest()
	}
}

func (c *rebuiltCache) dropOldest() {
	c.bytes -= int64(c.ranges[0].Bytes())
	c.ranges[0].Lease.Release()
	c.ranges = slices.Delete(c.ranges, 0, 1)
}

// dropIdle frees what has not been used since the previous call.
func (c *rebuiltCache) dropIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.ranges) > 0 && c.ranges[0].idle {
		c.dropOldest()
	}
	for i := range c.ranges {
		c.ranges[i].idle = true
	}
}

// rebuildIn returns batches that include a sealed one, whose stub with a checksum is in the snapshot. Errors: those of the store; Corrupted.
func (c *rebuiltCache) rebuildIn(snapshot *storage.Snapshot, head *logformat.Header, checksum uint32) (*sealing.Rebuilt, error) {
	return c.rebuildFrom(head, checksum, func(use func(io.ReaderAt, int64) error) error {
		_, err := logformat.NextColumnFile(snapshot, head.Partition, head.Stream, head.Base, use)
		return err
	})
}

// rebuildArchived is rebuildIn for a file from the archive. Errors: tiering.ReasonArchiveDamaged.
func (c *rebuiltCache) rebuildArchived(file []byte, head *logformat.Header, checksum uint32) (*sealing.Rebuilt, error) {
	r, err := c.rebuildFrom(head, checksum, func(use func(io.ReaderAt, int64) error) error { return use(bytes.NewReader(file), int64(len(file))) })
	if err != nil {
		return nil, fault.Wrap(fault.Corrupted, err, "in the archive").WithReason(tiering.ReasonArchiveDamaged)
	}
	return r, nil
}

// rebuildFrom calls withFile for the file of a sealed batch, unless the batch is cached.
func (c *rebuiltCache) rebuildFrom(head *logformat.Header, checksum uint32, withFile func(use func(io.ReaderAt, int64) error) error) (r *sealing.Rebuilt, err error) {
	if r = c.get(head, checksum); r != nil {
		return r, nil
	}
	c.turns <- struct{}{}
	defer func() { <-c.turns }()
	err = withFile(func(file io.ReaderAt, size int64) (err error) {
		r, err = sealing.RebuildLeased(c.buffers, file, size, head.Base, ids.Offset(math.MaxInt64), c.bytesAt(head))
		if fault.KindOf(err) == fault.Corrupted { // the damage may concern only later batches
			r, err = sealing.Rebuild(file, size, head.Base, head.End(), 1)
		}
		return err
	})
	switch {
	case err != nil:
		return nil, logformat.DamageAt(head.Stream, head.Base, err)
	case r.Payload(head.Base, checksum) == nil:
		return nil, logformat.MissingColumnFile(head)
	}
	c.put(head, r)
	return r, nil
}

// unseal returns the payload of a sealed batch in the snapshot, in the form that it sets in the header.
func (c *rebuiltCache) unseal(snapshot *storage.Snapshot, head *logformat.Header, stub []byte) ([]byte, error) {
	checksum := logformat.StubChecksum(stub)
	r, err := c.rebuildIn(snapshot, head, checksum)
	if err != nil {
		return nil, err
	}
	return head.Unseal(stub, r.Payload(head.Base, checksum))
}
