package store

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/yield"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/columnar"
)

const (
	// refreshShare bounds the part of a copy's usable files that one scan builds again, so that no query pays for all of them.
	refreshShare = 16
	// installEvery is how many files a scan builds before it adds them to the copy.
	installEvery = 32
	// failurePause is how many scans build nothing after a failure.
	failurePause = 16
	// builderCopies is how many times a builder holds the rows of a file: decoded, in the writer, and encoded.
	builderCopies = 3
)

// dueParts returns for each part whether to build it again, or nil if there is none. A file is due when merging its changed rows has cost as much
// as building it would.
func (s *copyScanner) dueParts() (due []bool) {
	if s.FileRows == 0 {
		return nil
	}
	small := func(i int) bool {
		f := s.parts[i].file
		return f != nil && f.rows < s.FileRows/4 && f.bytes < s.FileBytes/32
	}
	refreshes := 1 + len(s.parts)/refreshShare
	for i, p := range s.parts {
		if p.file != nil && !p.file.damaged.Load() {
			if refreshes == 0 || p.file.merged.Load()*changeCost <= int64(max(p.file.rows, s.MinRows)) {
				continue
			}
			refreshes--
		}
		if due == nil {
			due = make([]bool, len(s.parts))
		}
		// Small neighbors are joined with it, or deletions and splits would leave more and more of them.
		due[i] = true
		if i > 0 && small(i-1) {
			due[i-1] = true
		}
		if i+1 < len(due) && small(i+1) {
			due[i+1] = true
		}
	}
	return due
}

// startBuilding reports whether a scan may build files. If so, endBuilding must follow. The caller holds turn.
func (c *columnCopy) startBuilding(free func() uint64, fileBytes int64) bool {
	if c.pause.Load() > 0 {
		c.pause.Add(-1)
		return false
	}
	if c.building.Load() || !c.all.hasRoom(free()) {
		return false
	}
	if c.all.builders.Add(1) > c.all.MaxBuilders {
		c.all.builders.Add(-1)
		return false
	}
	c.all.Account(builderCopies * fileBytes)
	c.building.Store(true)
	return true
}

func (c *columnCopy) endBuilding(fileBytes int64) {
	c.building.Store(false)
	c.all.Account(-builderCopies * fileBytes)
	c.all.builders.Add(-1)
}

// copyBuffers is the memory of a builder.
type copyBuffers struct {
	writer columnar.Writer
	rows   record.Delta // of the next file
}

var pooledCopyBuffers = sync.Pool{New: func() any { return new(copyBuffers) }}

// builtPart is a part that is not in the copy yet.
type builtPart struct {
	copyPart
	end string // empty: it is the last part
}

// copyBuilder writes the rows that a scan reads to files. Its failures do not affect the scan.
type copyBuilder struct {
	*copyBuffers
	scan   *copyScanner
	schema record.Schema
	free   uint64 // disk space when it began
	start  string // of the next file
	built  []builtPart
	failed bool
	turn   yield.Turn
}

func newCopyBuilder(s *copyScanner) *copyBuilder {
	b := &copyBuilder{copyBuffers: pooledCopyBuffers.Get().(*copyBuffers), scan: s, free: s.Free()}
	b.writer.Fast, b.writer.Step, b.writer.Coefficients = true, b.turn.Check, b.coefficients
	reusable := len(b.rows.Cols) == len(s.copy.codec.schema)
	for i, f := range s.copy.codec.schema {
		b.schema = append(b.schema, record.Field{Name: CopyColumn(i), Type: f.Type})
		reusable = reusable && b.rows.Cols[i].Type == f.Type
	}
	if !reusable {
		b.rows = *record.NewDelta(b.schema, 0)
	}
	return b
}

// coefficients is columnar.Writer.Coefficients. The key's columns stay text, because readKeys encodes them.
func (b *copyBuilder) coefficients(name string, text, out *record.Column) bool {
	return !slices.Contains(b.scan.copy.codec.key, b.schema.Index(name)) && number.ToCoefficients(text, out)
}

// begin starts a range of keys, at the start of a part.
func (b *copyBuilder) begin(start string) {
	b.start = start
	b.rows.Reset()
}

// add takes the next rows.
func (b *copyBuilder) add(ctx context.Context, d *record.Delta) {
	if b.rows.N >= b.scan.FileRows || b.rows.N > 0 && b.rows.Bytes() >= b.scan.FileBytes {
		b.endFile(ctx, string(b.scan.keyOf(d, 0)))
	}
	if b.failed {
		return
	}
	for i := range d.Cols {
		b.rows.Cols[i].AppendAll(&d.Cols[i])
	}
	b.rows.N += d.N
}

// endFile stores the rows, which are all that precede a key.
func (b *copyBuilder) endFile(ctx context.Context, end string) {
	defer b.begin(end)
	if b.failed {
		return
	}
	f := &copyFile{id: rand.Uint64(), rows: b.rows.N}
	if f.rows > 0 && !b.store(ctx, f) {
		b.fail(ctx)
		return
	}
	b.scan.copy.all.disk.Add(f.bytes) // until install
	if b.built = append(b.built, builtPart{copyPart{start: b.start, file: f}, end}); len(b.built) >= installEvery {
		b.install(ctx)
	}
	b.failed = b.failed || !b.scan.copy.all.hasRoom(b.free)
}

func (b *copyBuilder) store(ctx context.Context, f *copyFile) bool {
	c := b.scan.copy
	file, err := b.writer.Write(b.schema, &b.rows, f.metadata())
	if err != nil {
		return false
	}
	f.bytes = int64(len(file))
	batch := c.all.Store.NewBatch()
	defer batch.Close()
	batch.Set(fileKey(c.prefix, f.id), file)
	return c.commit(ctx, batch, false) == nil
}

func (b *copyBuilder) fail(ctx context.Context) {
	if b.failed = true; ctx.Err() == nil {
		b.scan.copy.pause.Store(failurePause)
	}
}

// finish adds the remaining files to the copy, and frees the builder.
func (b *copyBuilder) finish(ctx context.Context) {
	b.install(ctx)
	b.writer.Step, b.writer.Coefficients = nil, nil
	pooledCopyBuffers.Put(b.copyBuffers)
}

// install adds the stored files to the copy. A scan that has been canceled waits only briefly for that.
func (b *copyBuilder) install(ctx context.Context) {
	if len(b.built) == 0 {
		return
	}
	c, built := b.scan.copy, b.built
	b.built = nil
	for _, p := range built {
		c.all.disk.Add(-p.file.bytes)
	}
	wait, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(maintainPatience, cancel) })()
	if c.lock(wait) != nil {
		c.drop() // nothing else would delete the files
		b.failed = true
		return
	}
	defer c.unlock()
	retained := false
	_ = c.source.WithRows(wait, false, func(p *Partition, _ ids.Tick) error { // after an error, the files are not used
		retained = p.Floor() <= b.scan.now.tick
		return nil
	})
	for _, p := range built {
		if retained {
			c.replace(p)
			c.all.unsynced.Add(p.file.bytes)
		} else {
			c.discard(&p.copyPart)
		}
	}
	if b.failed = b.failed || !retained; !retained {
		return
	}
	// The new files lack the changes since the snapshot, so the copy follows those again. The other parts already list them.
	if b.scan.now.tick < c.at.tick {
		c.at = b.scan.now
	}
	if c.measure(); c.follow(wait) != nil || c.checkpoint(wait, time.Now()) != nil {
		b.fail(ctx)
	}
}

// replace puts a part in the place of those with its keys. It starts where one of them does. If it ends within one, the rest of that has no file.
func (c *columnCopy) replace(p builtPart) {
	lo, hi, with := c.partOf([]byte(p.start)), len(c.parts), []copyPart{p.copyPart}
	if p.end != "" {
		if hi = c.partOf([]byte(p.end)); c.parts[hi].start != p.end {
			hi, with = hi+1, append(with, copyPart{start: p.end})
		}
	}
	for i := lo; i < hi; i++ {
		c.discard(&c.parts[i])
	}
	c.parts = slices.Replace(c.parts, lo, hi, with...)
}
