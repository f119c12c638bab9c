package storage

import (
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/storage/diskio"
)

// pageCache bounds what replicas take of the operating system's cache. A log is read from its partition's primary, which is another node; here it is
// wanted when that is lost, and then from where readers were. So what was written last stays, and what came before leaves its memory to the logs
// that this node leads, and to the views' state. The next writes find pages at once, instead of taking memory that has never been used: on a virtual machine that
// gets its own when it touches it, that costs more than all else of an append.
type pageCache struct {
	limit int64 // bytes
	parts []cachedPart
	bytes int64 // of parts
}

// cachedPart is a stretch of a value file with nothing but replicas.
type cachedPart struct {
	file     uint64
	from, to int64
}

const (
	// replicasCached is how much of what replicas wrote last stays in the cache, in bytes: some seconds of the most that a node takes. It is as much of logs that are
	// read here, where memory is dear (see pagePrice).
	replicasCached = 512 << 20
	// cachedPiece is how much leaves it at once, at most.
	cachedPiece = 4 << 20
)

// add notes what was written to a file.
func (c *pageCache) add(file uint64, from, to int64) {
	c.bytes += to - from
	if n := len(c.parts); n > 0 {
		if last := &c.parts[n-1]; last.file == file && last.to == from && to-last.from <= cachedPiece {
			last.to = to
			return
		}
	}
	c.parts = append(c.parts, cachedPart{file, from, to})
}

// trim returns the oldest parts, which are beyond the limit.
func (c *pageCache) trim() (old []cachedPart) {
	n := 0
	for c.bytes > c.limit && n < len(c.parts)-1 {
		c.bytes -= c.parts[n].to - c.parts[n].from
		n++
	}
	old, c.parts = c.parts[:n:n], c.parts[n:]
	return old
}

// pagePrice finds out whether memory that was never used is dear: writes to the operating system's cache show it. On a virtual machine that gives back to its host what it
// doesn't use, such a page takes 4 µs, and one that was just used 0.5 µs. There, what is read here is worth less in the cache than its memory for the next writes, after a while;
// on other machines it stays as long as the operating system has room.
type pagePrice struct {
	slow, all int // writes
	dear      bool
}

const (
	// dearPage is the time for each page from which on a write counts as slow, and pricedWrites of how many half must be.
	dearPage     = 2 * time.Microsecond
	pricedWrites = 512
)

// note takes in a write of so many bytes.
func (p *pagePrice) note(bytes int, took time.Duration) {
	p.all++
	if took > dearPage*time.Duration(1+bytes/4096) {
		p.slow++
	}
}

// add takes in others. Once memory was dear it stays so: the next pages are cheap because of that.
func (p *pagePrice) add(o pagePrice) {
	if p.dear {
		return
	}
	p.slow += o.slow
	if p.all += o.all; p.all >= pricedWrites {
		*p = pagePrice{dear: 2*p.slow > p.all}
	}
}

// trimCache notes which of the values that are on the disk are replicas, and takes older ones out of the cache.
func (v *values) trimCache(writes []largeWrite, price pagePrice) {
	v.mu.Lock()
	v.price.add(price)
	for _, w := range writes {
		if from, to := w.offset, w.offset+int64(len(w.value)); w.replica {
			v.replicas.add(w.file.number, from, to)
		} else if v.price.dear {
			v.led.add(w.file.number, from, to)
		}
	}
	old := append(v.replicas.trim(), v.led.trim()...)
	v.mu.Unlock()
	for _, p := range old {
		v.uncache(p)
	}
}

// evictBytes is the unit in which values are evicted for their verification. Linux caches a file in aligned pieces up to this size, and keeps a
// piece that is only partly within the range.
const evictBytes = 2 << 20

// evictions are the pieces of value files that one snapshot has evicted.
type evictions map[place]bool

// FromDisk makes the snapshot's iterators read value files from the disk, because the caches would hide damage. It returns the snapshot, which
// only one goroutine may then use, and only for some megabytes.
func (n *Snapshot) FromDisk() *Snapshot {
	n.evicted = evictions{}
	return n
}

// evict removes a value from the caches. It does nothing if e is nil.
func (e evictions) evict(v *values, p place) {
	if e == nil {
		return
	}
	header := v.d.headerSize() // the pieces are aligned in the file on the disk
	for at := (p.offset+header)&^(evictBytes-1) - header; at < p.offset+int64(p.length); at += evictBytes {
		if piece := (place{p.file, at, evictBytes}); !e[piece] {
			e[piece] = true
			v.decrypted.forget(p.file)
			v.uncache(cachedPart{p.file, at, at + evictBytes})
		}
	}
}

func (v *values) uncache(p cachedPart) {
	if r, err := v.acquire(p.file); err == nil { // else it has been removed, or its readers get the same error
		dropCached(r.File, p.from, p.to-p.from)
		v.release(r)
	}
}

// dropCached is diskio.Evict for a file that may be encrypted.
func dropCached(f vfs.File, from, length int64) {
	f, from = unencrypted(f, from)
	diskio.Evict(f, from, length)
}
