package files

import (
	"bufio"
	"context"
	"errors"
	"io"

	"github.com/millrace/millrace/internal/tempfile"
)

// cacheSlack is the space of obsolete entries, in bytes, up to which a rowCache is not rewritten.
const cacheSlack = 16 << 20

// rowCache keeps 16 bytes for each row of a table's file in a temporary file: the key's digest, or the target of a position delete. The files are
// immutable, so no commit, rollback or other writer can invalidate an entry.
type rowCache struct {
	temp    *tempfile.File
	end     int64
	entries map[string]extent // by the file's URL
}

func (c *rowCache) has(url string) bool { _, ok := c.entries[url]; return ok }

// store records what fill adds. fill must not call store.
func (c *rowCache) store(url string, fill func(add func([16]byte) error) error) (err error) {
	if c.temp == nil {
		if c.temp, err = tempfile.New(""); err != nil {
			return err
		}
		c.entries = map[string]extent{}
	}
	w, e := bufio.NewWriter(io.NewOffsetWriter(c.temp, c.end)), extent{start: c.end}
	err = fill(func(item [16]byte) error {
		n, err := w.Write(append(w.AvailableBuffer(), item[:]...))
		e.size += int64(n)
		return err
	})
	if err == nil {
		err = w.Flush()
	}
	if err == nil {
		c.entries[url], c.end = e, c.end+e.size
	}
	return err
}

// each passes the items of a cached file to fn.
func (c *rowCache) each(ctx context.Context, url string, fn func(position int64, item *[16]byte)) error {
	e := c.entries[url]
	buf := make([]byte, min(e.size, 256<<10))
	for done := int64(0); done < e.size; {
		block := buf[:min(int64(len(buf)), e.size-done)]
		if _, err := c.temp.ReadAt(block, e.start+done); err != nil {
			return err
		}
		for ; len(block) > 0; block, done = block[16:], done+16 {
			fn(done/16, (*[16]byte)(block))
		}
	}
	return working(ctx)
}

// retain drops the other entries. It reclaims their space once that is more than half of the file.
func (c *rowCache) retain(ctx context.Context, keep map[string]*liveFile) error {
	used := int64(0)
	for url, e := range c.entries {
		if keep[url] == nil {
			delete(c.entries, url)
		} else {
			used += e.size
		}
	}
	if c.end <= 2*used+cacheSlack {
		return nil
	}
	temp, err := tempfile.New("")
	if err != nil {
		return err
	}
	next := rowCache{temp: temp, entries: map[string]extent{}}
	for url, e := range c.entries {
		_, err := io.Copy(temp, io.NewSectionReader(c.temp, e.start, e.size))
		if err = errors.Join(err, working(ctx)); err != nil {
			next.close()
			return err
		}
		next.entries[url], next.end = extent{next.end, e.size}, next.end+e.size
	}
	c.close()
	*c = next
	return nil
}

func (c *rowCache) close() {
	if c.temp != nil {
		c.temp.Close() // its contents are not needed
	}
	*c = rowCache{}
}
