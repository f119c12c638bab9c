package fileload

import (
	"context"
	"io"
)

// readAhead reads in a goroutine, so that decompression runs beside parsing and a reader that waits for input can be interrupted.
type readAhead struct {
	ctx    context.Context
	cancel context.CancelFunc
	done   chan struct{}
	chunks chan chunk
	free   chan []byte
	now    chunk
	taken  int
}

type chunk struct {
	data []byte
	n    int
	err  error
}

const (
	aheadChunks = 4
	chunkBytes  = 256 << 10
)

func newReadAhead(ctx context.Context, src io.Reader) *readAhead {
	r := &readAhead{done: make(chan struct{}), chunks: make(chan chunk, aheadChunks), free: make(chan []byte, aheadChunks)}
	r.ctx, r.cancel = context.WithCancel(ctx)
	for range aheadChunks {
		r.free <- make([]byte, chunkBytes)
	}
	go r.run(src)
	return r
}

func (r *readAhead) run(src io.Reader) {
	defer close(r.done)
	for {
		var c chunk
		select {
		case c.data = <-r.free:
		case <-r.ctx.Done():
			return
		}
		c.n, c.err = src.Read(c.data)
		r.chunks <- c // it has room for all chunks
		if c.err != nil {
			return
		}
	}
}

// Read fails with the context's error when the context ends.
func (r *readAhead) Read(dst []byte) (int, error) {
	for r.taken == r.now.n {
		if r.now.err != nil {
			return 0, r.now.err
		}
		if r.now.data != nil {
			r.free <- r.now.data
		}
		r.now, r.taken = chunk{}, 0
		if err := r.ctx.Err(); err != nil {
			return 0, err
		}
		select {
		case r.now = <-r.chunks:
		case <-r.ctx.Done():
			return 0, r.ctx.Err()
		}
	}
	n := copy(dst, r.now.data[r.taken:r.now.n])
	r.taken += n
	return n, nil
}

// close ends the goroutine and waits for it.
func (r *readAhead) close() {
	r.cancel()
	<-r.done
}

// abandon is close for a pipe or a terminal. The goroutine ends with its current read, which may outlast the process.
func (r *readAhead) abandon() { r.cancel() }
