package sinks

import (
	"context"
	"hash/maphash"
	"strings"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// compareBytes bounds the rows of one call of Comparer.Compare, unless a single row is larger.
const compareBytes = 4 << 20

// Comparable returns an error that names the reason if the definition of a sink rules out VERIFY and RESYNC.
func (w *Work) Comparable() error {
	switch {
	case w.Stream:
		return w.notComparable("it reads a stream, which has no current rows")
	case len(w.Sink.Key) == 0:
		return w.notComparable("its rows have no key")
	}
	return nil
}

func (w *Work) notComparable(reason string) error {
	return fault.New(fault.Unsupported, "VERIFY and RESYNC are not supported for sink %q: %s; ALTER SINK ... RESUME WITH (start = 'earliest') writes all rows again",
		w.Sink.Name, reason)
}

// comparer returns the sink if its target can be read by key.
func (w *Work) comparer(ctx context.Context, sink connect.Sink) (connect.Comparer, error) {
	if err := w.Comparable(); err != nil {
		return nil, err
	}
	c, ok := sink.(connect.Comparer)
	if !ok {
		return nil, w.notComparable("the " + w.Connector.Type + " connector cannot read its target by key")
	}
	// Some connectors support it only with certain options.
	_, err := c.Compare(ctx, nil)
	return c, err
}

// Compare compares the target with the rows of the feed as of a tick. It uses a connection of its own, so canceling it does not disturb the writer.
func Compare(ctx context.Context, w *Work, tick ids.Tick) (*connect.Differences, error) {
	c := &comparison{work: w, found: newKeyFilter(), watchdog: &watchdog{limit: stallLimit}}
	err := c.watchdog.run(ctx, func(ctx context.Context) error { return c.run(ctx, tick) })
	return &c.Differences, err
}

// comparison is the state of one Compare.
type comparison struct {
	connect.Differences
	work     *Work
	target   connect.Comparer
	found    *keyFilter // the keys of the target's rows that the feed has too
	watchdog *watchdog  // cancels the comparison when the target stops answering
}

func (c *comparison) run(ctx context.Context, tick ids.Tick) error {
	sink, err := c.work.Connector.OpenSink(ctx, c.work.Sink)
	if err != nil {
		return err
	}
	defer sink.Close()
	if c.target, err = c.work.comparer(ctx, sink); err != nil {
		return err
	}
	if err := c.work.Feed.Rows(ctx, tick, func(d *record.Delta) error { return c.compareAll(ctx, d) }); err != nil {
		return err
	}
	return c.findExtra(ctx)
}

// compareAll looks up a part of the feed's rows in the target.
func (c *comparison) compareAll(ctx context.Context, d *record.Delta) error {
	var rows []connect.Change
	size := 0
	for i := range d.N {
		row := make([]record.Value, len(c.work.Pick))
		for j, column := range c.work.Pick {
			row[j] = d.Cols[column].Value(i)
			size += len(row[j].Bytes)
		}
		if rows = append(rows, connect.Change{Row: row}); len(rows) < connect.CompareRows && size < compareBytes && i < d.N-1 {
			continue
		}
		if err := c.compare(ctx, rows); err != nil {
			return err
		}
		rows, size = rows[:0], 0
	}
	return nil
}

func (c *comparison) compare(ctx context.Context, rows []connect.Change) error {
	c.watchdog.Advance()
	results, err := c.target.Compare(ctx, rows)
	if err != nil {
		return err
	}
	if len(results) != len(rows) {
		return fault.New(fault.Internal, "the connector returned %d results for %d rows", len(results), len(rows))
	}
	c.Rows += int64(len(rows))
	for i, result := range results {
		if !result.Found {
			c.Missing.Add(c.work.keyText(rows[i].Row))
			continue
		}
		if c.found.add(result.Key); !result.Equal {
			c.Different.Add(c.work.keyText(rows[i].Row))
		}
	}
	return nil
}

// findExtra lists the target's keys. The filter never mistakes a row of the feed for an extra row, but it can overlook extra rows when the target is very
// large. The difference of the counts includes those.
func (c *comparison) findExtra(ctx context.Context) error {
	listed := int64(0)
	err := c.target.Keys(ctx, func(key string) error {
		listed++
		c.watchdog.Advance()
		if !c.found.mayContain(key) {
			c.Extra.Add(key)
		}
		return nil
	})
	c.Extra.Count = max(c.Extra.Count, listed-(c.Rows-c.Missing.Count))
	return err
}

// keyText returns the key of a row for messages.
func (w *Work) keyText(row []record.Value) string {
	parts := make([]string, len(w.Sink.Key))
	for i, column := range w.Sink.Key {
		if parts[i] = string(record.AppendTextValue(nil, row[column])); row[column].Null {
			parts[i] = "NULL"
		}
	}
	if len(parts) == 1 {
		return parts[0]
	}
	return "(" + strings.Join(parts, ", ") + ")"
}

// A keyFilter has filterBits bits (16 MiB) and sets filterHashes of them per key. With 10 million keys, it has 0.4% false positives.
const (
	filterBits   = 1 << 27
	filterHashes = 4
)

// keyFilter is a Bloom filter.
type keyFilter struct {
	words []uint64
	seed  maphash.Seed
}

func newKeyFilter() *keyFilter {
	return &keyFilter{words: make([]uint64, filterBits/64), seed: maphash.MakeSeed()}
}

// positions derives the bits of a key by double hashing.
func (f *keyFilter) positions(key string) (bits [filterHashes]uint64) {
	hash := maphash.String(f.seed, key)
	for i := range bits {
		bits[i] = (hash + uint64(i)*(hash>>32|1)) % filterBits
	}
	return bits
}

func (f *keyFilter) add(key string) {
	for _, bit := range f.positions(key) {
		f.words[bit/64] |= 1 << (bit % 64)
	}
}

func (f *keyFilter) mayContain(key string) bool {
	for _, bit := range f.positions(key) {
		if f.words[bit/64]&(1<<(bit%64)) == 0 {
			return false
		}
	}
	return true
}
