package tiering

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/lru"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/sealing"
	"github.com/millrace/millrace/storage/objstore"
)

const (
	fetchTimeout      = 15 * time.Second // of one request for a block
	failurePause      = time.Second      // readers get a request's error for this long, instead of repeating the request
	blockIdle         = 30 * time.Second // a block that is unused for this long is dropped
	maxPendingBlocks  = 1024
	maxWakersPerBlock = 256 // further readers rely on their own timers
)

var errNoArchive = errors.New("this node has no archive")

type blockID struct {
	segment string
	index   int
	// withoutFile selects only the headers and stubs of a block that has a column file.
	withoutFile bool
}

// Block is a block of a segment as readers need it.
type Block struct {
	*logformat.Block
	Rebuilt *sealing.Rebuilt // has the payloads of all its sealed batches, unless File is set
	File    []byte           // a verified column file that is sealing.RebuiltInParts
}

// memory returns the size of the decoded block.
func (id blockID) memory(g *logformat.Segment) int64 {
	b := g.Blocks[id.index]
	if id.withoutFile {
		return int64(b.RawSize)
	}
	return int64(b.RawSize) + int64(b.RebuiltSize)
}

// decodeBlock verifies and decodes the i-th block of a segment. stored may include its column file. Errors: Corrupted, version.Newer.
func decodeBlock(g *logformat.Segment, i int, stored []byte) (b *Block, err error) {
	d := g.Blocks[i]
	b = &Block{}
	if b.Block, err = logformat.DecodeBlock(d, stored[:d.Size]); err != nil || len(stored) == int(d.Size) {
		return b, err
	}
	if file := stored[d.Size:]; sealing.RebuiltInParts(file) {
		b.File = bytes.Clone(file) // stored may be a part of a whole segment
		_, err := sealing.Check(file)
		return b, err
	}
	if b.Rebuilt, err = sealing.Rebuild(bytes.NewReader(stored[d.Size:]), int64(d.FileSize), ids.Offset(d.Base), g.Last[i].End(), math.MaxInt); err != nil {
		return nil, err
	}
	for j := range b.Len() {
		if h, stub := b.Batch(j); h.Form == logformat.Sealed && b.Rebuilt.Payload(h.Base, logformat.StubChecksum(stub)) == nil {
			return nil, logformat.MissingColumnFile(&h)
		}
	}
	return b, nil
}

// cachedBlock is a block that has been requested.
type cachedBlock struct {
	id     blockID
	size   int64
	window atomic.Int32 // see Tier.Prefetch

	done  chan struct{} // closed once block or err is set
	block *Block
	err   error

	// The cache's lock guards the rest.
	wakers []func()
	used   time.Time
	unread bool // no reader has reached its end
	ready  bool // its request has ended
}

// blockCache fetches blocks from the archive and keeps them for readers. Concurrent readers of a block share one request.
type blockCache struct {
	tier     *Tier
	limit    int64
	inFlight *semaphore.Weighted // bytes, half of limit
	fetches  sync.WaitGroup

	mu        sync.Mutex
	blocks    map[blockID]*cachedBlock
	completed lru.Map[blockID, *cachedBlock]
	unread    int64 // bytes, including pending blocks
	pending   int
	closed    bool

	// The run of requests that could not reach the archive, if the last one could not.
	failure                 error
	firstFailed, lastFailed time.Time
}

func newBlockCache(t *Tier, limit int64) *blockCache {
	return &blockCache{tier: t, limit: limit, inFlight: semaphore.NewWeighted(limit / 2), blocks: map[blockID]*cachedBlock{}}
}

// memory returns the bytes of the blocks that have been fetched.
func (c *blockCache) memory() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.completed.Bytes()
}

// request returns a block's entry, and starts fetching it if necessary. If the entry is not ready, wake is called when it is.
func (c *blockCache) request(g *logformat.Segment, id blockID, wake func()) (b *cachedBlock, ready bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b = c.blocks[id]
	if b != nil && b.ready && b.err != nil && time.Since(b.used) > failurePause {
		c.drop(b)
		b = nil
	}
	switch {
	case b == nil && (c.closed || c.pending >= maxPendingBlocks):
		return nil, false, archiveUnavailable(errors.New("too many requests are pending, or the node is stopping"))
	case b == nil:
		b = c.start(g, id)
	case b.ready && b.err == nil:
		b.used = time.Now()
		c.completed.Get(id)
	}
	if !b.ready && wake != nil && len(b.wakers) < maxWakersPerBlock {
		b.wakers = append(b.wakers, wake)
	}
	return b, b.ready, nil
}

// prefetch requests a block for a sequential reader. It returns false if that could displace blocks that other readers have not read yet.
func (c *blockCache) prefetch(g *logformat.Segment, i, window int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	id := blockID{segment: g.Name, index: i}
	b := c.blocks[id]
	if b == nil {
		if c.closed || c.pending >= maxPendingBlocks/2 || c.unread+id.memory(g) > c.limit/2 {
			return false
		}
		b = c.start(g, id)
	}
	b.window.Store(max(b.window.Load(), int32(window)))
	return true
}

// consumed records that a reader has reached the end of a block.
func (c *blockCache) consumed(id blockID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if b := c.blocks[id]; b != nil {
		c.markRead(b)
	}
}

func (c *blockCache) markRead(b *cachedBlock) {
	if b.unread {
		b.unread, c.unread = false, c.unread-b.size
	}
}

// start requires mu.
func (c *blockCache) start(g *logformat.Segment, id blockID) *cachedBlock {
	b := &cachedBlock{id: id, size: id.memory(g), done: make(chan struct{}), unread: true}
	c.blocks[b.id], c.pending, c.unread = b, c.pending+1, c.unread+b.size
	c.fetches.Go(func() {
		b.block, b.err = c.fetch(g, id)
		for _, wake := range c.complete(b) {
			wake()
		}
	})
	return b
}

func (c *blockCache) fetch(g *logformat.Segment, id blockID) (*Block, error) {
	weight := min(id.memory(g), c.limit/2)
	if err := c.inFlight.Acquire(c.tier.stopCtx, weight); err != nil {
		return nil, archiveUnavailable(err)
	}
	defer c.inFlight.Release(weight)
	return c.tier.fetchBlock(c.tier.stopCtx, g, id)
}

// complete publishes a fetched block, and returns the functions to call.
func (c *blockCache) complete(b *cachedBlock) (wakers []func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.completed.Len() > 0 && c.completed.Bytes()+b.size > c.limit {
		c.drop(c.victim())
	}
	if b.err != nil {
		c.markRead(b)
	}
	b.used, b.ready = time.Now(), true
	c.completed.Put(b.id, b, b.size)
	c.noteOutcome(b.err, b.used)
	c.pending--
	close(b.done)
	wakers, b.wakers = b.wakers, nil
	return wakers
}

// noteRequest records the outcome of a request that bypasses the cache.
func (c *blockCache) noteRequest(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noteOutcome(err, time.Now())
}

func (c *blockCache) noteOutcome(err error, now time.Time) {
	if fault.ReasonOf(err) != ReasonArchiveUnavailable || isCold(err) {
		c.failure = nil
		return
	}
	if c.failure == nil || now.Sub(c.lastFailed) > blockIdle {
		c.firstFailed = now
	}
	c.failure, c.lastFailed = errors.Unwrap(err), now
}

// failing returns for how long readers have been unable to reach the archive, and why.
func (c *blockCache) failing() (time.Duration, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failure == nil || time.Since(c.lastFailed) > blockIdle {
		return 0, nil
	}
	return c.lastFailed.Sub(c.firstFailed), c.failure
}

// victim prefers blocks that have been read. Otherwise a fast reader would displace what was fetched for a slow one.
func (c *blockCache) victim() (oldest *cachedBlock) {
	for _, b := range c.completed.All {
		if !b.unread {
			return b
		}
		oldest = cmp.Or(oldest, b)
	}
	return oldest
}

func (c *blockCache) drop(b *cachedBlock) {
	c.markRead(b)
	c.completed.Delete(b.id)
	delete(c.blocks, b.id)
}

// expire drops the idle blocks, which frees the read-ahead of readers that have left.
func (c *blockCache) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range c.completed.All {
		if time.Since(b.used) <= blockIdle {
			break
		}
		c.drop(b)
	}
}

// close waits for the pending requests, which end with the host's context.
func (c *blockCache) close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.fetches.Wait()
}

// fetchBlock reads and verifies one block, and records whether it is damaged. Errors have ReasonArchiveUnavailable or ReasonArchiveDamaged.
func (t *Tier) fetchBlock(ctx context.Context, g *logformat.Segment, id blockID) (b *Block, err error) {
	store := t.cfg.Store
	if store == nil {
		return nil, archiveUnavailable(errNoArchive)
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	i := id.index
	size := g.Blocks[i].Size
	if !id.withoutFile {
		size += g.Blocks[i].FileSize
	}
	stored := make([]byte, size)
	t.counts.blocksFetched.Add(1)
	if err = store.ReadAt(ctx, g.Name, stored, int64(g.Blocks[i].Position)); err == nil {
		t.counts.bytesFetched.Add(int64(len(stored)))
		b, err = decodeBlock(g, i, stored)
	}
	if err == nil {
		t.damage.clear(id)
		return b, nil
	}
	t.counts.archiveErrors.Add(1)
	if !isDamage(err) && !isCold(err) {
		return nil, archiveUnavailable(err)
	}
	return nil, t.damage.report(damageOf(g, i, store, err))
}

// isDamage distinguishes what the archive contains from failures to read it.
func isDamage(err error) bool {
	return errors.Is(err, objstore.ErrMissing) || errors.Is(err, objstore.ErrShort) || fault.KindOf(err) == fault.Corrupted
}
