package connect

import (
	"context"
	"strings"
)

// Comparer is a Sink whose target can be read by key. VERIFY SINK and ALTER SINK ... RESYNC require it, and use it only for sinks that have a key.
//
// The node calls these methods between Writes, or on a Sink whose Position was never called. They must not change the target or fence a writer. A target
// that does not exist has no rows.
type Comparer interface {
	Sink
	// Compare looks up at most CompareRows rows by their keys and returns one result for each row, in the same order. No row is a deletion.
	Compare(ctx context.Context, rows []Change) ([]Comparison, error)
	// Keys calls fn once for each row of the target, in any order, with the text that Comparison.Key has for that row. It omits rows that belong to
	// other writers. Its memory must not grow with the size of the target.
	Keys(ctx context.Context, fn func(key string) error) error
}

// CompareRows is the largest number of rows in one call of Compare.
const CompareRows = 1000

// Comparison is the state of one row in the target.
type Comparison struct {
	Found bool   // the target has a row with this key
	Equal bool   // that row has the same values; decide this with package readback, not with the encoder of Write
	Key   string // identifies the row that was found, readably; see Comparer.Keys
}

// Differences is the result of VERIFY TABLE and VERIFY SINK. The copy is the captured table, or the sink's target.
type Differences struct {
	Rows      int64      // of the original
	Missing   Difference // rows that only the original has
	Extra     Difference // rows that only the copy has
	Different Difference // rows whose values differ
}

// Difference counts the rows that differ in one way.
type Difference struct {
	Count int64
	Keys  []string // of the first sampleKeys rows
}

// A Difference keeps sampleKeys keys, each cut to sampleBytes.
const (
	sampleKeys  = 10
	sampleBytes = 200
)

// Add counts a row. The key may contain any bytes.
func (d *Difference) Add(key string) {
	d.Count++
	if len(d.Keys) == sampleKeys {
		return
	}
	if len(key) > sampleBytes {
		key = key[:sampleBytes] + "..."
	}
	d.Keys = append(d.Keys, ValidText(key))
}

// ValidText replaces the bytes that a TEXT value cannot contain.
func ValidText(text string) string {
	return strings.ReplaceAll(strings.ToValidUTF8(text, "\uFFFD"), "\x00", "\uFFFD")
}
