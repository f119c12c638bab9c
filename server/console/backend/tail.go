package backend

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/logreader"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/server/console"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// tailEvery is the interval between polls of a stream's newest records. With many partitions it is tailPartition per partition.
	tailEvery     = 250 * time.Millisecond
	tailPartition = 5 * time.Millisecond
	// tailLook is how many records one poll decodes, across all partitions, to find those that match a filter. That is at most 40,000 per
	// second, or a few percent of a core.
	tailLook = 10_000
	// tailBytes bounds what one poll reads of a partition, apart from its last batch.
	tailBytes = 4 << 20
	// tailReaders is how many partitions are read at a time.
	tailReaders = 4
)

// Tail implements console.Backend. It polls the newest records and skips any that arrive faster, so its cost does not grow with the stream's
// rate.
func (b *Backend) Tail(ctx context.Context, t console.Tail, take func(*console.Tailed) error) error {
	def, err := b.logFor(ctx, t.Stream)
	if err != nil {
		return err
	}
	leave, err := b.Readers.Enter(ctx)
	if err != nil {
		return err
	}
	defer leave()
	def = proto.CloneOf(def)
	def.Topic = nil // from here on, partition numbers are the stream's
	tail := &tail{backend: b, def: def, want: t, next: map[ids.PartitionID]uint64{}, size: map[ids.PartitionID]uint64{}}
	if tail.plan, err = tailPlan(def, t.Where); err != nil {
		return err
	}
	for {
		begun := time.Now()
		if err := b.Auth.Allow(ctx, access.Select, b.Auth.Relation(t.Stream)); err != nil { // the privilege may have been revoked
			return err
		}
		parts := b.Applied.Snapshot().PartitionsOf(def) // the stream may have been widened
		out, err := tail.look(ctx, parts)
		if err != nil {
			return err
		}
		if err := take(out); err != nil {
			return err
		}
		if err := retry.Pause(ctx, max(tailEvery, time.Duration(parts)*tailPartition)-time.Since(begun)); err != nil {
			return err
		}
	}
}

// onlyStream is a catalog with a single stream, so that a filter can read nothing else.
type onlyStream struct{ o *sql.Object }

// Lookup implements sql.Catalog.
func (s onlyStream) Lookup(name string) (*sql.Object, bool) { return s.o, name == s.o.Name }

// Names implements sql.Catalog.
func (s onlyStream) Names() []string { return []string{s.o.Name} }

// tailColumns is the number of metadata columns before the stream's own.
const tailColumns = 3

// tailPlan plans a query for the records of a stream that match a filter.
func tailPlan(def *streamv1.Stream, where string) (*plan.Plan, error) {
	text := `SELECT _partition, _offset, _time, * FROM records`
	if strings.TrimSpace(where) != "" {
		text += " WHERE (" + where + "\n)"
	}
	all, err := parser.Parse(text)
	if err != nil {
		return nil, placeless(err)
	}
	query, ok := all[0].(*syntax.Select)
	if !ok || len(all) > 1 {
		return nil, fault.SQL(fault.Invalid, "42601", "a filter is one condition, such as: ms > 10 AND page LIKE '/help%%'")
	}
	p, err := compile.PlanSelect(query, onlyStream{&sql.Object{Kind: syntax.ObjectStream, ID: def.Id, Name: "records", Columns: catalogcache.SchemaOf(def.Columns), Stream: def}})
	if err != nil {
		return nil, placeless(err)
	}
	if len(p.Stages) > 2 || !reading.Linear(&p.Stages[0]) || reading.LeafOf(&p.Stages[0]) < 0 {
		return nil, fault.SQL(fault.Unsupported, "0A000", "a filter can refer only to the current record; use the SQL page for other queries")
	}
	return p, nil
}

// placeless removes an error's position, which refers to generated SQL that the user has not seen.
func placeless(err error) error {
	var f *fault.Error
	if !errors.As(err, &f) || f.Place == nil {
		return err
	}
	out := *f
	if out.Message, out.Place = f.Place.Message, nil; f.Place.Hint != "" {
		out.Message += "; " + f.Place.Hint
	}
	return &out
}

// tail is a live tail of one stream.
type tail struct {
	backend *Backend
	def     *streamv1.Stream
	want    console.Tail
	plan    *plan.Plan

	mu   sync.Mutex                 // guards the fields below while partitions are read
	next map[ids.PartitionID]uint64 // the first unseen offset
	size map[ids.PartitionID]uint64 // recent average size of a record
	out  *console.Tailed
	rows int // how many rows the current poll returns
}

// look polls the newest records of all partitions.
func (t *tail) look(ctx context.Context, parts int) (*console.Tailed, error) {
	if t.rows = t.want.Rows; t.out == nil {
		t.rows = t.want.First
	}
	t.out = &console.Tailed{Columns: t.plan.Output[tailColumns:], At: time.Now()}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(tailReaders)
	for p := range parts {
		g.Go(t.backend.Scope.Guarded(func() error {
			err := t.partition(ctx, ids.PartitionID(p), parts)
			if fault.Retryable(err) && ctx.Err() == nil {
				t.mu.Lock()
				defer t.mu.Unlock()
				t.out.Missing++ // the partition is moving or its node is down; show the others
				return nil
			}
			return err
		}))
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	slices.SortFunc(t.out.Rows, func(a, b console.Row) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	t.out.Rows = t.out.Rows[max(0, len(t.out.Rows)-t.rows):]
	return t.out, nil
}

func (t *tail) partition(ctx context.Context, p ids.PartitionID, parts int) error {
	newest := uint64(t.rows)
	if t.want.Where != "" { // most records may not match, so read more than are shown
		newest = max(newest, uint64(tailLook/parts))
	}
	t.mu.Lock()
	from, again := t.next[p]
	if size := t.size[p]; size > 0 {
		newest = min(newest, max(1, tailBytes/size))
	}
	t.mu.Unlock()
	at, log, ok := t.backend.Applied.Snapshot().Place(t.def, int(p))
	if !ok {
		return fault.New(fault.NotFound, "%q has no partition %d", t.def.Name, p)
	}
	req := &internalv1.RecordsRequest{Stream: uint64(log), Partition: uint32(at), Offset: from, Newest: newest}
	read, first, start := 0, true, uint64(0)
	err := t.backend.Records.Records(ctx, req, func(b *internalv1.RecordsResponse) error {
		if first { // the first response has only the extent of the log
			first, start = false, b.StartOffset
			t.mu.Lock()
			defer t.mu.Unlock()
			if t.next[p] = b.EndOffset; again {
				t.out.Came += b.EndOffset - min(from, b.EndOffset)
			}
			return nil
		}
		raw, skipped, err := t.since(b, start)
		if err != nil {
			return err
		}
		read += len(raw)
		if err := t.add(ctx, p, b, raw, skipped); err != nil || read > tailBytes {
			return cmp.Or(err, logreader.ErrStop)
		}
		return nil
	})
	if errors.Is(err, logreader.ErrStop) {
		return nil
	}
	return err
}

// since removes the records before an offset from a batch, and returns how many it removed.
func (t *tail) since(b *internalv1.RecordsResponse, offset uint64) (raw []byte, skipped uint64, err error) {
	if offset <= b.BaseOffset {
		return b.Raw, 0, nil
	}
	skipped = min(offset-b.BaseOffset, uint64(b.Count))
	if skipped == uint64(b.Count) {
		return nil, skipped, nil
	}
	if t.def.Source != nil {
		return formats.GeneratedPayload(b.Count - uint32(skipped)), skipped, nil
	}
	if b.Kafka {
		raw, err = recordbatch.Behind(b.Raw, int32(skipped))
		return raw, skipped, err
	}
	it := formats.NewIter(b.Raw)
	it.Skip(int(skipped))
	return it.Rest(), skipped, it.Err()
}

// add decodes records and keeps those that match the filter. Without a filter it also keeps dead letters.
func (t *tail) add(ctx context.Context, p ids.PartitionID, b *internalv1.RecordsResponse, raw []byte, skipped uint64) error {
	if len(raw) == 0 {
		return nil
	}
	first := &t.plan.Stages[0]
	leaf := reading.LeafOf(first)
	columns, table := first.Ops[leaf].Scan.Columns, len(t.def.PrimaryKey) > 0
	if table { // a table's log also has deletions
		columns = append(slices.Clone(columns), plan.ColDeleted)
	}
	dec, err := dataflow.NewDecoder(t.def, columns)
	if err != nil {
		return err
	}
	dec.AvroSource = t.backend.Avro.Source(ctx)
	frag, err := dataflow.New(first.Ops, operator.Env{Mode: dataflow.AdHoc, NowTick: ids.Tick(b.Tick), Partition: p, AppendOnly: true})
	if err != nil {
		return err
	}
	rows := record.NewDelta(dec.Schema(), 0)
	var found []console.Row
	at := time.UnixMicro(b.TimeUs)
	meta := formats.Meta{Partition: p, BaseOffset: ids.Offset(b.BaseOffset + skipped), Tick: ids.Tick(b.Tick), TimeMicros: b.TimeUs, Schema: b.Schema, Kafka: b.Kafka}
	err = dec.Decode(raw, meta, rows, func(offset ids.Offset, _ []byte, _ bool, value []byte, derr error) {
		if t.want.Where == "" {
			found = append(found, console.Row{Partition: uint32(p), Offset: uint64(offset), Time: at, Error: derr.Error(),
				Cells: []console.Cell{console.TextCell(reading.Printable(value))}})
		}
	})
	if err != nil {
		return err
	}
	deleted := map[int64]bool{} // by offset
	if table {
		last, offsets := len(rows.Cols)-1, slices.Index(columns, plan.ColOffset)
		for i := range rows.N {
			if rows.Cols[last].Bools[i] {
				deleted[rows.Cols[offsets].Ints[i]] = true
			}
		}
		rows.Cols = rows.Cols[:last] // the plan does not have this column
	}
	if err := frag.Push(leaf, rows); err != nil {
		return err
	}
	d, err := frag.EndTick(ids.Tick(b.Tick), operator.NoMarks)
	if err != nil {
		return err
	}
	matched := uint64(len(found))
	if d != nil {
		matched += uint64(d.N)
		d = reading.Scaled(t.plan.Output, d)
		// Only the newest rows can be shown.
		for i := max(0, d.N-t.rows); i < d.N; i++ {
			found = append(found, console.Row{Partition: uint32(p), Offset: uint64(d.Cols[1].Ints[i]), Time: at, Cells: console.Cells(d, i, tailColumns),
				Deleted: deleted[d.Cols[1].Ints[i]]})
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if records := uint64(b.Count) - skipped; records > 0 {
		t.size[p] = uint64(len(raw)) / records
		t.out.Looked += records
	}
	t.out.Matched += matched
	t.out.Rows = append(t.out.Rows, found...)
	return nil
}
