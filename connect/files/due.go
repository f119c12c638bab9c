package files

import (
	"time"

	"github.com/millrace/millrace/connect"
)

// When a sink counts as having caught up with its view: by the age of the last tick, or as nothing has come for a while.
const (
	fresh = 10 * time.Second
	quiet = 5 * time.Second
)

// mostSizes bounds what is gathered in all partitions, as a multiple of the size of a file.
const mostSizes = 8

// rolling decides when what is gathered is written. Ages are counted from ticks, which are microseconds, so that a sink that begins anew keeps to them.
type rolling struct {
	size int64
	age  time.Duration

	first uint64    // tick of the first change that is gathered; 0: none
	tick  uint64    // of the last commit
	begun time.Time // when the first change came in
	last  time.Time // when the last commit did
}

func newRolling(o connect.Options) rolling {
	return rolling{size: o.Size("size"), age: o.Duration("age")}
}

// took notes a commit. first is the tick of its first change; 0: it has none.
func (r *rolling) took(tick, first uint64, now time.Time) {
	r.tick, r.last = tick, now
	if r.first == 0 && first != 0 {
		r.first, r.begun = first, now
	}
}

func (r *rolling) full(largest, all int64) bool { return largest >= r.size || all >= mostSizes*r.size }

// old tells whether what is gathered, or that nothing came, is to be written because of its age. While a sink catches up after an outage all that it takes is old: then
// a file holds what comes within that time.
func (r *rolling) old(now time.Time, noted uint64) bool {
	from := r.first
	if from == 0 {
		from = noted
	}
	wall := now
	if tick := time.UnixMicro(int64(r.tick)); tick.After(now) { // this machine's clock is behind the cluster's
		wall = tick
	}
	if r.tick == 0 || wall.Sub(time.UnixMicro(int64(from))) < r.age {
		return false
	}
	return wall.Sub(time.UnixMicro(int64(r.tick))) < fresh || now.Sub(r.last) >= quiet || now.Sub(r.begun) >= r.age
}

func (r *rolling) wrote() { r.first = 0 }
