package backend

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/server/console"
	"github.com/millrace/millrace/sql/syntax"
)

// logFor returns the log of a stream or table if the client of ctx may read it.
func (b *Backend) logFor(ctx context.Context, name string) (*streamv1.Stream, error) {
	def, err := b.logOf(ctx, name)
	if err == nil {
		err = b.Auth.Allow(ctx, access.Select, b.Auth.Relation(name))
	}
	return def, err
}

// logOf finds the log of a stream or table.
func (b *Backend) logOf(ctx context.Context, name string) (*streamv1.Stream, error) {
	var def *streamv1.Stream
	_, err := b.Applied.Lookup(ctx, func(c *catalogcache.Snapshot) bool {
		if o := c.ByName[name]; o != nil && o.Kind == syntax.ObjectTable {
			def = c.Streams[ids.StreamID(o.Stream.Id)].GetStream()
		} else if o != nil {
			def = o.Stream
		}
		return def != nil
	})
	if err == nil && def == nil {
		err = fault.SQL(fault.NotFound, "42P01", "stream or table %q does not exist", name).WithReason("UNKNOWN_STREAM")
	}
	return def, err
}

// Record implements console.Backend.
func (b *Backend) Record(ctx context.Context, stream string, partition uint32, offset uint64) (*millracev1.ReadRecord, error) {
	def, err := b.logFor(ctx, stream)
	if err != nil {
		return nil, err
	}
	return b.Records.Record(ctx, def, partition, offset)
}

// deadSince are the periods in which dead letters are searched, shortest first. The whole log, 0, is searched last.
var deadSince = []time.Duration{10 * time.Second, 5 * time.Minute, time.Hour, 24 * time.Hour, 0}

// deadPatience is how long the search continues once it has found a dead letter.
const deadPatience = 2 * time.Second

// Dead implements console.Backend.
func (b *Backend) Dead(ctx context.Context, stream string, limit int, expected uint64) ([]console.Row, error) {
	def, err := b.logFor(ctx, stream)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	impatient := time.AfterFunc(math.MaxInt64, cancel)
	defer impatient.Stop()
	var rows []console.Row
	take := func(resp *millracev1.ReadResponse) error {
		if len(rows) == 0 {
			impatient.Reset(deadPatience)
		}
		rows = keepNewest(rows, resp.Records, limit)
		return nil
	}
	for _, period := range deadSince {
		req := &millracev1.ReadRequest{Stream: stream, Dead: true}
		if period > 0 {
			req.FromTimeUs = time.Now().Add(-period).UnixMicro()
		}
		err = b.Records.Read(ctx, def, req, take)
		if err = cmp.Or(err, ctx.Err()); err != nil || uint64(len(rows)) >= min(expected, uint64(limit)) {
			break
		}
	}
	if len(rows) > 0 {
		return rows, nil // even if the search was cut short
	}
	return nil, err
}

// keepNewest merges dead letters into rows, and returns up to limit distinct rows, the newest first.
func keepNewest(rows []console.Row, dead []*millracev1.ReadRecord, limit int) []console.Row {
	for _, d := range dead[max(0, len(dead)-limit):] { // they are from one partition, the oldest first
		cell := console.TextCell(reading.Printable(d.Value))
		cell.Text = strings.Clone(cell.Text) // releases the rest of a large record
		rows = append(rows, console.Row{Partition: d.Partition, Offset: d.Offset, Time: time.UnixMicro(d.TimeUs), Error: d.Error, Cells: []console.Cell{cell}})
	}
	slices.SortFunc(rows, func(a, b console.Row) int {
		return cmp.Or(b.Time.Compare(a.Time), cmp.Compare(b.Partition, a.Partition), cmp.Compare(b.Offset, a.Offset))
	})
	rows = slices.CompactFunc(rows, func(a, b console.Row) bool { return a.Partition == b.Partition && a.Offset == b.Offset })
	return rows[:min(len(rows), limit)]
}
