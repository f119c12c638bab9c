package client

import (
	"runtime"
	"sync"
)

const (
	// maxCompressing bounds how many batches of a producer are compressed at once.
	maxCompressing = 8
	// quickBytes is the size of a batch, in bytes, below which compressing it takes less than handing it to another goroutine.
	quickBytes = 8 << 10
)

// compressor compresses a producer's batches as soon as they are full, several side by side: that takes longer than all else that a producer does. Their records are still in the
// processor's cache then, and leave it to the next ones, however many batches wait for the nodes.
type compressor struct {
	compression Compression
	memory      *recordMemory
	most        int       // goroutines
	scratch     sync.Pool // of *[]byte, for one each

	mu      sync.Mutex
	queue   []*batch // the producer's buffer bounds it
	running int
	closed  bool
	tasks   sync.WaitGroup
}

func newCompressor(c Compression, memory *recordMemory) *compressor {
	return &compressor{compression: c, memory: memory, most: min(runtime.GOMAXPROCS(0), maxCompressing)}
}

// add takes a batch that was just sealed, unless whoever sends it prepares it as fast.
func (c *compressor) add(b *batch) {
	if c.compression == NoCompression || b.size < quickBytes {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	b.ready = make(chan struct{})
	c.queue = append(c.queue, b)
	if c.running < c.most {
		c.running++
		c.tasks.Go(c.run)
	}
}

// run compresses batches until none is left.
func (c *compressor) run() {
	scratch, ok := c.scratch.Get().(*[]byte)
	if !ok {
		scratch = new([]byte)
	}
	defer c.scratch.Put(scratch)
	for {
		c.mu.Lock()
		if len(c.queue) == 0 || c.closed {
			c.running--
			c.mu.Unlock()
			return
		}
		b := c.queue[0]
		c.queue[0] = nil
		c.queue = c.queue[1:]
		c.mu.Unlock()
		_ = b.prepare(c.compression, c.memory, scratch) // whoever sends it hears of the error
		close(b.ready)
	}
}

// close ends what is under way. Nobody may send any more.
func (c *compressor) close() {
	c.mu.Lock()
	c.closed, c.queue = true, nil
	c.mu.Unlock()
	c.tasks.Wait()
}
