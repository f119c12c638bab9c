package source

import (
	"cmp"
	"errors"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/logrows"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shuffle"
)

// pushRows is how many decoded rows go to the operators at a time.
const pushRows = 4096

// expansion is how many times Config.ChunkBytes the operators may produce before a chunk ends early. Flow control acts only between chunks.
const expansion = 16

// chunk reads a bounded piece of the log for one scan and makes steps of it.
type chunk struct {
	beforeStart bool // the current batch counts only for its event times; see view.start

	source *Source
	scan   *scan
	closed ids.Tick // what is read is closed; of the history, up to its end
	stops  map[ids.Offset]bool
	until  ids.Offset     // the chunk ends here, because later batches have not arrived from the archive; 0: no bound
	waits  bool           // nothing was read for that reason
	reader logrows.Reader // only a backfill opens its column files

	steps  []*shuffle.Step
	tick   ids.Tick // being built; 0: none
	pushed bool     // rows of it
	bytes  int      // of encoded records so far
	rows   uint64   // records, or rows of a stage's output, so far
	cut    bool     // ended before the closed tick
	live   bool     // what is read has just come: other views read it too
	logErr bool     // the error is the log's
}

func (c *chunk) read() error {
	s, sc := c.source, c.scan
	if c.waits = !c.prefetch(); c.waits {
		return nil
	}
	if err := c.prepare(); err != nil {
		return err
	}
	if s.up != nil {
		return c.readOutput()
	}
	if s.plan.Log.ID == 0 {
		sc.pos.Through = c.closed
		c.steps = append(c.steps, &shuffle.Step{Through: c.closed, Position: sc.pos})
		return nil
	}
	c.reader = logrows.Reader{Partition: s.p, Decoder: sc.dec, Buffer: &s.workspace.buf}
	if sc.pos.Through >= s.view.Created {
		c.live = true
		return c.readLog(c.closed, c.liveBatch, func() error {
			if c.tick == 0 {
				sc.pos.Through = c.closed
				c.steps = append(c.steps, &shuffle.Step{Through: c.closed, Position: sc.pos})
				return nil
			}
			return c.finish(false, c.closed)
		})
	}
	return c.backfillLog()
}

// prepare makes what the first chunk of a scan needs.
func (c *chunk) prepare() error {
	s, sc := c.source, c.scan
	var err error
	if s.workspace, err = s.set.workspaces[s.plan.Index].take(s); err != nil {
		return err
	}
	if l := s.plan.Log; l != nil && l.ID != 0 && sc.dec == nil {
		columns := l.Columns
		if sc.skipping = l.TimesOnly || s.view.StartNow && sc.pos.Through < s.view.Created; sc.skipping {
			columns = nil // only event times matter
		}
		if sc.dec, err = s.host.decoded.decoder(l, columns); err != nil {
			return err
		}
		sc.dec.HasEventTime, sc.dec.MaxEventTime = sc.pos.HasEvent, sc.pos.MaxEvent
		sc.in = record.NewDelta(sc.dec.Schema(), 0)
		if err := c.findOpen(); err != nil {
			c.logErr = true
			return err
		}
	}
	return nil
}

// readLog hands the log's batches up to limit to fn, and calls atEnd unless fn cut the chunk short.
func (c *chunk) readLog(limit ids.Tick, fn func(*logformat.Batch) (bool, error), atEnd func() error) error {
	s, sc := c.source, c.scan
	var own error
	err := s.readLog(sc.pos.Offset, limit, func(b *logformat.Batch) (bool, error) {
		if b.BaseOffset+b.Trimmed != sc.pos.Offset {
			// Trimmed in spite of the reader, which is checked again.
			return false, fault.New(fault.Unavailable, "expected offset %d, but the log continues at offset %d", sc.pos.Offset, b.BaseOffset)
		}
		more, err := fn(b)
		own = err
		return more, err
	})
	if err == nil && !c.cut {
		return atEnd()
	}
	var f *fault.Error
	c.logErr = err != nil && (own == nil || c.logErr || errors.As(own, &f) && f.GetReason() == formats.ReasonNewSchema)
	return err
}

// full tells whether the chunk has read enough.
func (c *chunk) full() bool {
	most := c.source.host.cfg.ChunkBytes
	return c.bytes >= most || c.source.account.Held() >= int64(expansion*most) || c.until != 0 && c.scan.pos.Offset >= c.until
}

func (c *chunk) liveBatch(b *logformat.Batch) (bool, error) {
	if c.tick != 0 && (b.Tick != c.tick || c.full()) {
		part, through := b.Tick == c.tick, b.Tick-1
		// A bulk transaction may still fill the sub-ticks before b.Tick. It locks the table, so an ordinary batch proves that they are empty.
		// That must be reported: a target cannot take the first part of a large tick, and return credit, until all earlier ticks are complete.
		if b.Bulk() {
			if through = max(c.scan.pos.Through, b.Tick-min(b.Tick, progress.TickStep)); !part {
				through = max(through, c.tick)
			}
		}
		if err := c.finish(part, through); err != nil {
			return false, err
		}
		if c.full() {
			c.cut = true
			return false, nil
		}
	}
	if b.Bulk() && b.Committed {
		return c.bulkCommitted(b)
	}
	c.tick = b.Tick
	return true, c.decode(b)
}

func (c *chunk) decode(b *logformat.Batch) error {
	cost, err := 0, error(nil)
	switch {
	case b.Committed:
		cost, err = c.committed(b)
	case b.Control, b.Transactional: // its records count at the marker, or never
	case b.Redundant && c.source.plan.Log.OwnTable: // each row would be looked up, and found unchanged
		cost = len(b.Payload)
	default:
		cost, err = c.records(b)
	}
	if err != nil {
		return err
	}
	return c.pass(b, cost)
}

// pass moves the scan behind a batch.
func (c *chunk) pass(b *logformat.Batch, cost int) error {
	sc := c.scan
	sc.pos.Offset, sc.pos.LastTick = b.BaseOffset+ids.Offset(b.Count), b.Tick
	sc.noteOpen(b)
	return c.took(cost)
}

// took accounts for decoded records, and pushes them to the operators once there are enough.
func (c *chunk) took(cost int) error {
	s, sc := c.source, c.scan
	c.bytes += max(cost, 1)
	if err := cmp.Or(s.watch(0), s.account.Meter().Check()); err != nil {
		return err
	}
	sc.pos.HasEvent, sc.pos.MaxEvent = sc.dec.HasEventTime, sc.dec.MaxEventTime
	if sc.skipping || c.beforeStart {
		sc.in.Reset()
	}
	if s.workspace.frag != nil && sc.in.N >= pushRows {
		return c.push()
	}
	return nil
}

// records appends a batch's rows to the scan's in, and returns what they cost.
func (c *chunk) records(b *logformat.Batch) (cost int, err error) {
	s, sc := c.source, c.scan
	c.rows += uint64(b.Count)
	if c.live && !sc.skipping && b.Trimmed == 0 {
		before := eventTime{sc.dec.HasEventTime, sc.dec.MaxEventTime}
		if batch := s.host.decoded.get(s.p, s.plan.Log, before, b); batch != nil && s.findColumns(batch) {
			sc.dec.HasEventTime, sc.dec.MaxEventTime = batch.after.has, batch.after.micros
			return batch.cost, c.share(batch)
		}
	}
	before, rows := madeBytes(sc.in), sc.in.N
	res, err := c.reader.Append(b, sc.in)
	if err != nil {
		c.logErr = c.logErr || res.Unreadable // a sealed batch is read only when it is decoded
		return 0, err
	}
	s.host.decoded.noteDecoded(s.p, s.plan.Log, b, sc.in.N-rows)
	return batchCost(b, res.RawBytes, madeBytes(sc.in)-before), nil
}

// batchCost is what a batch counts against ChunkBytes, of which so many bytes of rows were made. Its own size doesn't tell: Kafka's clients have compressed it, and a
// stream with a source has no records.
func batchCost(b *logformat.Batch, rawBytes, made int) int {
	return max(rawBytes, made, int(b.Count))
}

// madeBytes is what a delta's rows take.
func madeBytes(d *record.Delta) int {
	n := 8 * d.N * len(d.Cols)
	for i := range d.Cols {
		n += len(d.Cols[i].Bytes)
	}
	return n
}

// leastShared is how many rows a shared batch has at least that goes to the operators as it is. Smaller ones are put together first.
const leastShared = 128

// share takes the rows of a shared batch, whose columns findColumns has found.
func (c *chunk) share(batch *decodedBatch) error {
	s, in := c.source, c.scan.in
	if s.workspace.frag == nil || batch.rows.N < leastShared {
		for i, from := range s.sharedAt {
			in.Cols[i].AppendAll(&batch.rows.Cols[from])
		}
		in.N += batch.rows.N
		return nil
	}
	if in.N > 0 {
		if err := c.push(); err != nil {
			return err
		}
	}
	rows := &s.workspace.input
	rows.N, rows.Cols = batch.rows.N, rows.Cols[:0]
	for _, from := range s.sharedAt {
		rows.Cols = append(rows.Cols, batch.rows.Cols[from])
	}
	c.pushed = true
	return s.workspace.push(rows)
}

func (c *chunk) push() error {
	c.pushed = true
	c.admitLateRows()
	err := c.source.workspace.push(c.scan.in)
	c.scan.in.Reset()
	return err
}

// finish makes a step of what was read since the last one.
func (c *chunk) finish(part bool, through ids.Tick) error {
	s, sc := c.source, c.scan
	sc.pos.Through = through
	if part && through < s.view.Created {
		sc.pos.Through = 0
	}
	c.dropMovedRows()
	c.admitLateRows()
	st := &shuffle.Step{Tick: c.tick, Partial: part, Through: sc.pos.Through, Position: sc.pos}
	switch {
	case s.workspace.frag == nil:
		switch {
		case sc.in.N == 0:
		case s.plan.Exchange != nil:
			st.Parts = s.workspace.split.Split(s.unhashed(), sc.in, s.want)
			sc.in.Reset()
		default:
			in := sc.in
			sc.in = s.spares.NewDelta(sc.dec.Schema(), in)
			if s.want[s.to] {
				st.Parts = []shuffle.Part{s.spares.Part(s.to, in)}
			}
		}
	case sc.in.N > 0 || c.pushed:
		if sc.in.N > 0 {
			if err := c.push(); err != nil {
				return err
			}
		}
		out, err := s.endTick(c.tick)
		if err != nil {
			return err
		}
		st.Parts = s.workspace.split.Split(s.unhashed(), out, s.want)
		s.workspace.frag.Release()
		st.Counts = s.workspace.frag.TakeCounts()
	}
	if sc.skipping && !s.plan.Log.TimesOnly && through >= s.view.Created {
		sc.dec = nil // from here on the columns are wanted
	}
	c.steps = append(c.steps, st)
	c.tick, c.pushed = 0, false
	return nil
}
