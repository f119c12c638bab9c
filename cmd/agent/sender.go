package agent

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/autoschema"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/ring"
)

// How long the sender waits after an error: twice as long each time.
const (
	firstPause = 100 * time.Millisecond
	longPause  = 10 * time.Second
)

// deniedFor is how long a stream is left as it is after its owner's role was asked for.
const deniedFor = time.Minute

// sender sends the entries of a queue, one after the other.
type sender struct {
	q       *queue
	connect func(context.Context) (*client.Client, error)
	create  string // the statement that makes the stream where it is missing; empty: the first records say what it is like
	mixed   bool   // some records do not have the columns that create declares
	log     *slog.Logger

	in     reader
	stream *client.StreamInfo // nil: has to be asked for
	def    *streamv1.Stream   // of stream
	key    func([]byte) ([]byte, bool)
	denied time.Time // when the stream got no columns from here: it is another role's
	native bool      // the stream has a column for every field of every record
	warned bool      // about a field without a column
}

// run sends until ctx ends.
func (s *sender) run(ctx context.Context) {
	defer s.in.close()
	backoff, told := retry.Backoff{Min: firstPause, Max: longPause}, ""
	for ctx.Err() == nil {
		e, lines, ok, err := s.q.head(&s.in)
		if err == nil && !ok {
			select {
			case <-s.q.more:
			case <-ctx.Done():
			}
			continue
		}
		if err != nil {
			// It can't be read, now or ever: what is behind it must not wait.
			s.log.Error("a buffer entry was lost", "error", err)
			if err := s.q.sent(lines); err != nil {
				s.log.Error("cannot write to the buffer", "error", err)
				_ = retry.Pause(ctx, longPause)
			}
			continue
		}
		if err = s.send(ctx, &e, lines); err == nil {
			if told != "" {
				s.log.Info("the cluster is accepting records again")
			}
			backoff.Reset()
			told = ""
			continue
		}
		if ctx.Err() != nil {
			return
		}
		if text := err.Error(); text != told {
			s.log.Warn("records are buffered on disk until the cluster accepts them", "error", text, "bytes", s.q.waiting())
			told = text
		}
		s.stream = nil // it may be another one by now
		_ = retry.Pause(ctx, backoff.Next())
	}
}

// send sends an entry as a batch for each of its partitions, and takes it out of the queue. lines is the producer's state before it. After an error it may be
// sent again: what is in the stream already is recognised.
func (s *sender) send(ctx context.Context, e *entry, lines map[uint32]line) error {
	if e.count == 0 { // positions alone
		return s.q.sent(lines)
	}
	c, err := s.connect(ctx)
	if err != nil {
		return err
	}
	if err := s.describe(ctx, c, e); err != nil {
		return err
	}
	if err := s.fit(ctx, c, e); err != nil {
		return err
	}
	if err := s.dropOversized(e); err != nil {
		return err
	}
	if e.count == 0 {
		return s.q.sent(lines)
	}
	for {
		if done, err := s.deliver(ctx, c, e, lines); done || err != nil {
			return err
		}
	}
}

// deliver appends the records of an entry that are not in the stream yet. If the stream has been widened, it records the new placement and returns
// false.
func (s *sender) deliver(ctx context.Context, c *client.Client, e *entry, lines map[uint32]line) (done bool, err error) {
	by := s.q.placement()
	unsaved := by.Width == 0
	by.Width = cmp.Or(by.Width, s.stream.Partitions)
	batches, err := s.batches(e, by)
	if err != nil {
		return false, err
	}
	for _, b := range batches {
		if _, known := lines[b.Partition]; !known {
			lines[b.Partition], unsaved = newLine(), true
		}
	}
	if unsaved { // the width and the producers' IDs must be the same after a crash
		if err := s.q.place(by, maps.Clone(lines)); err != nil {
			return false, err
		}
	}
	var g errgroup.Group
	results := make([]error, len(batches))
	for i, b := range batches {
		l := lines[b.Partition]
		b.ProducerId, b.Sequence, b.Width = l.Producer, l.Next, uint32(by.Width)
		b.MayDiffer = !s.native // see fit
		g.Go(func() error {
			_, results[i] = c.AppendBatch(ctx, s.q.stream, b)
			return nil
		})
	}
	g.Wait() //nolint:errcheck // the results have them
	var stale error
	for i, b := range batches {
		switch err := results[i]; {
		case client.Reason(err) == client.ReasonStaleWidth:
			stale = err
			continue
		case err == nil:
			lines[b.Partition] = line{b.ProducerId, b.Sequence + 1}
		case client.Reason(err) == "UNKNOWN_PRODUCER" || client.Reason(err) == "OUT_OF_SEQUENCE" || client.Reason(err) == "SEQUENCE_REUSED":
			// The partition has forgotten the producer, the stream is another one of the name, or a copy of this agent has the same producer.
			// Only this partition restarts its sequence; the other partitions keep theirs.
			return false, s.beginAnew(e.number, b, err)
		case refused(err):
			s.log.Error("records are dropped because the cluster rejected them", "records", b.Count, "error", err)
		default:
			return false, err
		}
		by.Stored = append(slices.Clip(by.Stored), share{by.Width, b.Partition})
	}
	if stale == nil {
		return true, s.q.sent(lines)
	}
	s.stream = nil
	if err := s.describe(ctx, c, e); err != nil {
		return false, err
	}
	if s.stream.Partitions == by.Width { // the node that was asked lags
		return false, stale
	}
	by.Width = s.stream.Partitions
	return false, s.q.place(by, maps.Clone(lines))
}

// beginAnew gives the producer another id in a partition, for the entry that is sent next.
func (s *sender) beginAnew(number uint64, b *millracev1.Batch, why error) error {
	_, lines, _, err := s.q.head(&s.in)
	if err != nil {
		return err
	}
	lines[b.Partition] = newLine()
	if err := s.q.renew(lines); err != nil {
		return err
	}
	return fmt.Errorf("entry %d is resent from its start in partition %d: %w", number, b.Partition, why)
}

// refused tells whether a batch will never be taken, whoever is asked and when.
func refused(err error) bool {
	kind := fault.KindOf(err)
	switch client.Reason(err) {
	case "HAS_SOURCE", "NOT_A_STREAM", "ONLY_SQL": // whoever made it can make another one
		return false
	}
	return kind == fault.Invalid || kind == fault.TooLarge
}

// describe asks for the stream, and makes it for an entry where it is missing.
func (s *sender) describe(ctx context.Context, c *client.Client, e *entry) error {
	if s.stream != nil {
		return nil
	}
	info, err := c.Stream(ctx, s.q.stream)
	if fault.KindOf(err) == fault.NotFound {
		if err := s.make(ctx, c, e); err != nil {
			return err
		}
		info, err = c.Stream(ctx, s.q.stream)
	}
	if err != nil {
		return err
	}
	s.key = nil
	def := streamv1.FromPublic(info.Stream)
	if formats.HasKey(def) {
		if s.key, err = formats.NewKeyExtractor(def); err != nil {
			return err
		}
	} else if !s.mixed && s.create == autoschema.CreateMetrics(s.q.stream) {
		s.key = seriesPlacement
	}
	s.stream, s.def = &info, def
	s.native = !s.mixed && s.create != "" && s.create == autoschema.CreateLike(def)
	return nil
}

// make makes the stream.
func (s *sender) make(ctx context.Context, c *client.Client, e *entry) error {
	statement := s.create
	if statement == "" {
		records, err := e.unpacked()
		if err != nil {
			return err
		}
		statement = autoschema.CreateFor(s.q.stream, records)
	}
	return execute(ctx, c, statement)
}

func execute(ctx context.Context, c *client.Client, statement string) error {
	rows, err := c.Query(ctx, statement)
	if err != nil {
		return err
	}
	return rows.Close()
}

// unpacked returns the records.
func (e *entry) unpacked() ([][]byte, error) {
	raw, err := formats.Decompress(nil, e.records, millracev1.Compression_COMPRESSION_ZSTD, e.size)
	if err != nil {
		return nil, err
	}
	records := make([][]byte, 0, e.count)
	it := formats.NewIter(raw)
	for it.Next() {
		records = append(records, it.Value())
	}
	return records, it.Err()
}

// fit gives the stream the columns that the records of an entry need, and each record the form that the stream takes, where it is one for any names. An entry that is
// sent again may have another form by then, but has the same records: the cluster knows them by their number.
func (s *sender) fit(ctx context.Context, c *client.Client, e *entry) error {
	if s.native {
		return nil
	}
	records, err := e.unpacked()
	if err != nil {
		return err
	}
	fitted, widen := autoschema.Fit(s.def, records)
	if widen != "" && time.Since(s.denied) > deniedFor {
		if err = execute(ctx, c, widen); autoschema.CannotWiden(err) {
			s.denied, err = time.Now(), nil
		}
		if err != nil {
			return err
		}
		s.stream = nil // somebody else may have given it columns, too
		if err := s.describe(ctx, c, e); err != nil {
			return err
		}
		fitted, _ = autoschema.Fit(s.def, records)
	}
	if len(records) == 0 {
		return nil
	}
	if field := autoschema.Undeclared(s.def, records[0]); field != "" && !s.warned {
		s.log.Warn("a field has no column, so queries do not show it; add that column or a column extra JSONB", "field", field)
		s.warned = true
	}
	if &fitted[0] == &records[0] {
		return nil
	}
	keepUndeclared(records, fitted)
	return e.replace(fitted)
}

// dropOversized removes the records that exceed the cluster's limit, because it would refuse their whole batch.
func (s *sender) dropOversized(e *entry) error {
	limit := s.stream.MaxRecordBytes
	if limit == 0 || e.size <= limit {
		return nil
	}
	records, err := e.unpacked()
	if err != nil {
		return err
	}
	return e.replace(slices.DeleteFunc(records, func(r []byte) bool {
		if len(r) > limit {
			s.log.Error("a record is dropped because it exceeds the cluster's --max-record", "bytes", len(r), "limit", limit)
		}
		return len(r) > limit
	}))
}

// replace changes the records of an entry in memory.
func (e *entry) replace(records [][]byte) (err error) {
	var b formats.BatchBuilder
	for _, r := range records {
		b.Add(nil, false, r)
	}
	e.count, e.size = len(records), len(b.Payload())
	e.records, err = formats.Compress(nil, b.Payload(), millracev1.Compression_COMPRESSION_ZSTD)
	return err
}

// batches splits an entry by the keys of its records, and leaves out the shares that are stored already. Without keys all records go to one partition,
// the next one with each entry. The result depends on nothing else, so a batch that is sent again is the same.
func (s *sender) batches(e *entry, by placement) ([]*millracev1.Batch, error) {
	partitions := uint32(by.Width)
	if s.key == nil {
		return []*millracev1.Batch{{
			Partition: uint32(e.number % uint64(partitions)), Count: uint32(e.count), Compression: millracev1.Compression_COMPRESSION_ZSTD,
			UncompressedBytes: uint32(e.size), Crc32C: formats.Checksum(e.records), Payload: e.records,
		}}, nil
	}
	raw, err := formats.Decompress(nil, e.records, millracev1.Compression_COMPRESSION_ZSTD, e.size)
	if err != nil {
		return nil, err
	}
	parts := make([]*formats.BatchBuilder, partitions)
	it := formats.NewIter(raw)
	for it.Next() {
		key, keyed := s.key(it.Value())
		partitionAt := func(width int) uint32 {
			if keyed {
				return uint32(ring.Partition(key, width))
			}
			return uint32(e.number % uint64(width))
		}
		if slices.ContainsFunc(by.Stored, func(x share) bool { return partitionAt(x.Width) == x.Partition }) {
			continue
		}
		at := partitionAt(by.Width)
		if parts[at] == nil {
			parts[at] = &formats.BatchBuilder{}
		}
		parts[at].Add(nil, false, it.Value())
	}
	if err := it.Err(); err != nil {
		return nil, err
	}
	var out []*millracev1.Batch
	for i, p := range parts {
		if p == nil {
			continue
		}
		packed, err := formats.Compress(nil, p.Payload(), millracev1.Compression_COMPRESSION_ZSTD)
		if err != nil {
			return nil, err
		}
		out = append(out, &millracev1.Batch{
			Partition: uint32(i), Count: uint32(p.Count()), Compression: millracev1.Compression_COMPRESSION_ZSTD, UncompressedBytes: uint32(len(p.Payload())),
			Crc32C: formats.Checksum(packed), Payload: packed, PlacedBy: s.def.Schema + 1,
		})
	}
	return out, nil
}
