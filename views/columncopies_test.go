package views

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/columnar"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/store"
)

// copiedRows implements store.CopyReader.
type copiedRows struct {
	rows      map[string]int64
	file      []columnar.Vector
	fromFiles int
}

func (r *copiedRows) Load(file io.ReaderAt, size int64, _ []byte) error {
	var reader columnar.Reader
	err := reader.Open(file, size)
	r.file = make([]columnar.Vector, len(reader.Columns))
	for c := 0; c < len(r.file) && err == nil; c++ {
		err = reader.Read(&reader.Columns[c], nil, &r.file[c])
	}
	return err
}

func (r *copiedRows) Emit(lo, hi int) error {
	d := &record.Delta{N: hi - lo}
	for _, v := range r.file {
		column := record.NewColumn(v.Values.Type, d.N)
		for i := lo; i < hi; i++ {
			column.AppendFrom(&v.Values, v.Index(int32(i)))
		}
		d.Cols = append(d.Cols, column)
	}
	r.fromFiles += d.N
	return r.Push(d)
}

func (r *copiedRows) Push(d *record.Delta) error {
	addRows(r.rows, d)
	return nil
}

func plentyOfSpace() uint64 { return 1 << 40 }

// checkCopied compares a view in a cluster with one partition with its model, and returns how many rows have come from column files.
func (c *testCluster) checkCopied(view ids.StreamID, v testView, m *model) int {
	c.t.Helper()
	c.check(view, v, m, c.tick)
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	r := &copiedRows{rows: map[string]int64{}}
	done, err := c.primary(0).rt.Reader().ReadCopied(ctx, view, 0, store.CopyScan{Tick: c.tick, Reader: r, FileRows: 16, FileBytes: 1 << 10, Free: plentyOfSpace})
	if want := v.naive(m, c.tick); err != nil || done && !maps.Equal(r.rows, want) {
		c.t.Fatalf("the copy at tick %d has error %v and\n  %s\nwant\n  %s", c.tick, err, show(r.rows), show(want))
	}
	return r.fromFiles
}

// addKeys closes a tick with a record for each of n random keys.
func (c *testCluster) addKeys(rng *rand.Rand, n int) {
	next := c.tick + 5000
	var events []event
	for len(events) < n {
		events = append(events, randomEvents(rng, next, n)...)
	}
	for i := range events {
		events[i].k = fmt.Sprint("key", rng.IntN(100))
	}
	c.append(0, next, events)
	c.closeTick(next, []int{0})
}

// TestColumnCopiesInCluster reads through column copies while the primary moves and nodes crash, so that state is recomputed, shipped and replaced.
func TestColumnCopiesInCluster(t *testing.T) {
	t.Parallel()
	for _, seed := range seedsOf(1, 2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 7))
			c := newTestCluster(t, 2, 1, func(cfg *Config) {
				cfg.Ship.BacklogBytes, cfg.Ship.CopyPause = int64(seed%2)<<20, time.Millisecond
				cfg.RetainTicks, cfg.FlushInterval = 40_000, time.Millisecond
			})
			v := perKey()
			m, fromFiles := c.createView(100, v, false), 0
			c.addKeys(rng, 300)
			for round := range 60 {
				c.addKeys(rng, 1+rng.IntN(3))
				switch n := c.nodes[rng.IntN(2)]; rng.IntN(8) {
				case 0, 1:
					c.move(0, rng.IntN(2))
				case 2:
					c.crash(n, rng)
				case 3:
					if err := n.rt.Reader().Copies().Maintain(t.Context(), time.Now().Add(time.Duration(round)*time.Minute/4), plentyOfSpace); err != nil {
						t.Fatal(err)
					}
				}
				c.addKeys(rng, 1)
				fromFiles += c.checkCopied(100, v, m)
			}
			if fromFiles < 1000 {
				t.Errorf("only %d rows have come from column files", fromFiles)
			}
		})
	}
}

func TestColumnCopyIsLocal(t *testing.T) {
	t.Parallel()
	c, v, rng := newTestCluster(t, 2, 1, nil), perKey(), rand.New(rand.NewPCG(1, 7))
	m := c.createView(100, v, false)
	c.addKeys(rng, 300)
	c.checkCopied(100, v, m)
	c.addKeys(rng, 1)
	c.check(100, v, m, c.tick)
	c.awaitShipped(t, c.shardsOf(100))
	lo, hi := storage.CopyRange(100, 0)
	for _, n := range c.nodes {
		snap := n.store.Snapshot()
		chunks := 0
		err := storage.Export(snap, lo, hi, 1<<20, func([]byte) error { chunks++; return nil })
		if err != nil || (chunks > 0) != (n == c.primary(0)) {
			t.Errorf("%s has %d chunks of a copy, with error %v", n.id, chunks, err)
		}
		err = StateChunks(snap, 100, 0, 1<<20, func(chunk []byte) error {
			if bytes.Contains(chunk, lo) {
				t.Errorf("the backup of %s has the copy", n.id)
			}
			return nil
		})
		if err := errors.Join(err, snap.Close()); err != nil {
			t.Error(err)
		}
	}
	n := c.primary(0)
	c.stop(n)
	c.start(n)
	c.addKeys(rng, 1)
	if c.checkCopied(100, v, m) == 0 {
		t.Error("the first scan after a restart reads no column file")
	}
}
