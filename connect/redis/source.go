package redis

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/gomodule/redigo/redis"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

const (
	// maxEntries and readBytes bound what is read at once; the number follows from the size of the last entries.
	maxEntries, readBytes = 5000, 4 << 20
	// blockFor is how long Redis is asked to wait for an entry.
	blockFor = 5 * time.Second
)

type source struct {
	spec   connect.SourceSpec
	stream string
	field  string
	start  connect.Start
	client *client
}

func openSource(ctx context.Context, spec connect.SourceSpec) (connect.Source, error) {
	o := spec.Options
	start, err := connect.ParseStart(o)
	if err != nil {
		return nil, err
	}
	s := &source{spec: spec, stream: o.Text("stream"), field: o.Text("field"), start: start}
	s.client, err = dial(ctx, o, "source-"+spec.Name)
	return s, err
}

// Describe implements connect.Source.
func (s *source) Describe(ctx context.Context) (*connect.Description, error) {
	kind, err := redis.String(s.client.one(ctx, "TYPE", s.stream))
	if err != nil {
		return nil, err
	}
	d := &connect.Description{Splits: 1}
	switch kind {
	case "stream":
	case "none":
		d.Notice = fmt.Sprintf("Redis has no key %q yet; reading starts when the stream is created", s.stream)
	default:
		return nil, &connect.OptionError{Option: "stream", Message: fmt.Sprintf("Redis key %q holds a %s, not a stream", s.stream, kind)}
	}
	return d, nil
}

// id is that of an entry: the time in milliseconds, and a number.
type id struct{ ms, seq uint64 }

func parseID(text string) (id, error) {
	ms, seq, _ := strings.Cut(text, "-")
	var out id
	var err, err2 error
	out.ms, err = strconv.ParseUint(ms, 10, 64)
	out.seq, err2 = strconv.ParseUint(seq, 10, 64)
	if err = errors.Join(err, err2); err != nil {
		return out, fault.New(fault.Corrupted, "%q is not a stream entry ID", text)
	}
	return out, nil
}

func (i id) String() string {
	return strconv.FormatUint(i.ms, 10) + "-" + strconv.FormatUint(i.seq, 10)
}

func (i id) before(other id) bool {
	return i.ms < other.ms || i.ms == other.ms && i.seq < other.seq
}

// position is how far a stream was read.
type position struct {
	last id
	// count is the number of entries that were ever added up to the last one, as Redis 7 and later count them, or -1 if it is unknown.
	count int64
	// sum is the checksum of the last entry, or empty. It reveals a recreated stream whose writer reuses IDs.
	sum string
}

func parsePosition(text string) (position, error) {
	last, rest, _ := strings.Cut(text, " ")
	count, sum, _ := strings.Cut(rest, " ")
	p := position{count: -1, sum: sum}
	if n, err := strconv.ParseInt(count, 10, 64); err == nil {
		p.count = n
	}
	var err error
	p.last, err = parseID(last)
	return p, err
}

func (p position) String() string {
	return strings.TrimSpace(fmt.Sprintf("%s %d %s", p.last, p.count, p.sum))
}

// Read implements connect.Source. The only split is the stream.
func (s *source) Read(ctx context.Context, from connect.Positions, to connect.Intake) error {
	if err := connect.Halted(from); err != nil {
		return err
	}
	done, err := s.client.use(ctx)
	if err != nil {
		return err
	}
	defer done()
	at, err := s.begin(from[s.stream], to)
	if err != nil {
		return err
	}
	for most := 100; ; {
		before := at
		entries, end, err := s.next(&at, most, to)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			return err
		case len(entries) == 0:
			if at != before {
				to.Reached(s.stream, at.String())
			}
			to.Behind(s.stream, 0, 0)
			// What comes is read again, together with what comes at once behind it.
			if _, err := s.client.Do("XREAD", "COUNT", 1, "BLOCK", blockFor.Milliseconds(), "STREAMS", s.stream, at.last.String()); err != nil && ctx.Err() == nil {
				return explain(err, "Redis")
			}
			continue
		}
		records, size := make([]connect.Record, len(entries)), 1
		for i, e := range entries {
			records[i] = s.record(e)
			for _, field := range e.fields {
				size += len(field)
			}
		}
		if err := to.Send(ctx, records...); err != nil {
			return err
		}
		to.Reached(s.stream, at.String())
		to.Behind(s.stream, -1, time.Duration(end.ms-min(at.last.ms, end.ms))*time.Millisecond)
		most = min(maxEntries, max(1, readBytes*len(entries)/size))
	}
}

// begin returns the position behind which reading begins.
func (s *source) begin(from string, to connect.Intake) (position, error) {
	switch {
	case from != "":
		return parsePosition(from)
	case s.start.Latest:
		at := position{}
		info, err := parseInfo(s.client.Do("XINFO", "STREAM", s.stream))
		if err != nil {
			return at, explain(err, "Redis")
		}
		at.last, at.count = info.end, info.added
		to.Reached(s.stream, at.String()) // so that what comes while this node is away is read too
		return at, nil
	case !s.start.At.IsZero():
		return position{last: id{uint64(max(1, s.start.At.UnixMilli()) - 1), math.MaxUint64}, count: -1}, nil
	}
	return position{count: -1}, nil
}

// info is what Redis says of a stream.
type info struct {
	there         bool
	end           id    // of the last entry that was added
	length, added int64 // entries that there are, and that were added ever; added is 0 before Redis 7
	first         id    // of the oldest remaining entry
	deleted       id    // the highest that XDEL has removed
}

// parseInfo reads the answer to XINFO STREAM. A stream that isn't there has nothing in it.
func parseInfo(answer any, err error) (info, error) {
	out := info{}
	if err, failed := answer.(redis.Error); failed { // within a transaction
		return parseInfo(nil, err)
	}
	fields, err := redis.Values(answer, err)
	if err != nil {
		if strings.Contains(err.Error(), "no such key") {
			err = nil
		}
		return out, err
	}
	out.there = true
	for i := 0; i+1 < len(fields) && err == nil; i += 2 {
		name, _ := fields[i].([]byte)
		switch value := fields[i+1]; string(name) {
		case "last-generated-id":
			var text string
			if text, err = redis.String(value, nil); err == nil {
				out.end, err = parseID(text)
			}
		case "length":
			out.length, err = redis.Int64(value, nil)
		case "entries-added":
			out.added, err = redis.Int64(value, nil)
		case "max-deleted-entry-id":
			var text string
			if text, err = redis.String(value, nil); err == nil {
				out.deleted, err = parseID(text)
			}
		case "recorded-first-entry-id":
			var text string
			if text, err = redis.String(value, nil); err == nil {
				out.first, err = parseID(text)
			}
		}
	}
	return out, err
}

// entry is one of a stream, with the fields' names and values in turn.
type entry struct {
	at     id
	fields [][]byte
}

// parseEntries reads the answer to XREAD of one stream: [[stream, [[id, [name, value, ...]], ...]]], or nothing.
func parseEntries(answer any) ([]entry, error) {
	if err, failed := answer.(redis.Error); failed {
		return nil, err
	}
	if answer == nil {
		return nil, nil
	}
	streams, _ := answer.([]any)
	if len(streams) != 1 {
		return nil, errEntry
	}
	stream, _ := streams[0].([]any)
	if len(stream) != 2 {
		return nil, errEntry
	}
	return parseRange(stream[1])
}

// parseRange reads a list of entries, as XRANGE returns it.
func parseRange(answer any) ([]entry, error) {
	found, err := redis.Values(answer, nil)
	out := make([]entry, len(found))
	for i := range out {
		pair, _ := found[i].([]any)
		if len(pair) != 2 {
			return nil, errEntry
		}
		at, err := redis.String(pair[0], nil)
		if err == nil {
			out[i].at, err = parseID(at)
		}
		if err == nil {
			out[i].fields, err = redis.ByteSlices(pair[1], nil)
		}
		if err != nil {
			return nil, err
		}
	}
	return out, err
}

var errEntry = fault.New(fault.Corrupted, "Redis returned a response that is not a stream entry")

func (e entry) checksum() string {
	sum := crc32.NewIEEE()
	for _, field := range e.fields {
		sum.Write(binary.AppendUvarint(nil, uint64(len(field))))
		sum.Write(field)
	}
	return fmt.Sprintf("%08x", sum.Sum32())
}

// next reads the entries after a position, advances the position, and returns the ID at the stream's end. It uses one transaction, so that the counters
// describe the same state as the entries.
func (s *source) next(at *position, most int, to connect.Intake) (entries []entry, end id, err error) {
	answers, err := s.client.together(
		[]any{"XINFO", "STREAM", s.stream},
		[]any{"XRANGE", s.stream, at.last.String(), at.last.String()},
		[]any{"XREAD", "COUNT", most, "STREAMS", s.stream, at.last.String()},
	)
	if err != nil {
		return nil, end, explain(err, "Redis")
	}
	about, err := parseInfo(answers[0], nil)
	var last []entry
	if err == nil {
		last, err = parseRange(answers[1])
	}
	if err == nil {
		entries, err = parseEntries(answers[2])
	}
	if err != nil {
		return nil, end, explain(err, "Redis")
	}
	if at.last == (id{}) && at.count < 0 { // reading starts with the oldest remaining entry
		at.count = about.added - about.length
	}
	if recreated(&about, at, last) {
		return nil, end, connect.Halt(to, s.spec.Anew("stream "+s.stream, "entry "+at.last.String()))
	}
	if len(last) > 0 { // an earlier release stored no checksum
		at.sum = last[0].checksum()
	}
	// Once no entry up to the position remains, every further removed entry is an unread one.
	if lost := about.added - about.length - at.count; at.count >= 0 && lost > 0 && (about.length == 0 || at.last.before(about.first)) {
		return nil, end, s.spec.Gone(fmt.Sprintf("%d entries after %s of stream %s", lost, at.last, s.stream))
	}
	if about.added == 0 && at.last != (id{}) && at.last.before(about.end) && (about.length == 0 || at.last.before(about.first)) {
		connect.Warn(to, "stream %s was trimmed beyond entry %s, which was read last; Redis before version 7 cannot tell whether unread entries were removed", s.stream, at.last)
	}
	read := len(entries)
	entries = limitBytes(entries)
	s.advance(at, &about, entries, read == most || len(entries) < read, to)
	return entries, about.end, nil
}

// limitBytes returns the first entries that reach readBytes. Entries may be much larger than the earlier ones from which their number was chosen.
func limitBytes(entries []entry) []entry {
	size := 0
	for i, e := range entries {
		for _, field := range e.fields {
			size += len(field)
		}
		if size >= readBytes {
			return entries[:i+1]
		}
	}
	return entries
}

// recreated reports whether the stream is not the one in which the position was taken. last is the entry that now has the position's ID, if any.
func recreated(about *info, at *position, last []entry) bool {
	counted := about.added > 0 && at.count >= 0
	switch {
	case at.last == (id{}) || at.count < 0 && at.sum == "": // no entry was read
		return false
	case !about.there, about.end.before(at.last):
		return true
	case len(last) > 0:
		return at.sum != "" && at.sum != last[0].checksum()
	}
	// Only trimming removes an entry above the highest one that XDEL removed, and it removes all earlier ones too. After an XDEL the count may be too high.
	return counted && about.deleted == (id{}) && about.added-about.length < at.count
}

// advance moves the position past entries, after which there may be more. At the stream's end, the counters show whether XDEL removed entries that were never read.
func (s *source) advance(at *position, about *info, entries []entry, more bool, to connect.Intake) {
	if n := len(entries); n > 0 {
		at.last, at.sum = entries[n-1].at, entries[n-1].checksum()
	}
	if at.count >= 0 {
		at.count += int64(len(entries))
	}
	if at.last != about.end && (more || about.end.before(at.last)) {
		return
	}
	if lost := about.added - at.count; at.count >= 0 && lost > 0 {
		connect.Warn(to, "%d entries of stream %s up to %s were removed by XDEL before they were read", lost, s.stream, about.end)
	}
	if at.count = about.added; at.last != about.end {
		at.last, at.sum = about.end, ""
	}
}

// record returns the record for an entry. If a field occurs twice, its last value counts.
func (s *source) record(e entry) connect.Record {
	when := time.UnixMilli(int64(min(e.at.ms, math.MaxInt64)))
	fields := map[string][]byte{}
	for i := 0; i+1 < len(e.fields); i += 2 {
		fields[string(e.fields[i])] = e.fields[i+1]
	}
	if s.field == "" {
		value, err := s.object(fields)
		return connect.Record{Value: value, Time: when, Invalid: err}
	}
	body, ok := fields[s.field]
	if !ok { // in a table, an empty body would delete a row
		value, _ := s.object(fields)
		return connect.Record{Value: value, Time: when, Invalid: fmt.Errorf("entry %s has no field %q", e.at, s.field)}
	}
	var headers []connect.Header
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if name != s.field && name != connect.KeyHeader {
			headers = append(headers, connect.Header{Name: name, Value: fields[name]})
		}
	}
	var key []byte
	if s.field != connect.KeyHeader {
		key = fields[connect.KeyHeader]
	}
	return s.spec.Received(key, body, headers, when)
}

// object returns fields as a JSON object of strings. JSON cannot hold bytes that are not UTF-8, so these are written as BYTEA is, and no other column accepts them.
func (s *source) object(fields map[string][]byte) (value []byte, invalid error) {
	value = []byte{'{'}
	for i, name := range slices.Sorted(maps.Keys(fields)) {
		if i > 0 {
			value = append(value, ',')
		}
		v := record.Value{Type: record.Text, Bytes: fields[name]}
		if !utf8.Valid(v.Bytes) {
			v.Type = record.Bytea
			if slices.ContainsFunc(s.spec.Columns, func(f record.Field) bool { return strings.EqualFold(f.Name, name) && f.Type != record.Bytea }) && s.spec.Format == formats.JSON {
				invalid = fmt.Errorf("field %q is not valid UTF-8; declare its column BYTEA", name)
			}
		}
		value = record.AppendJSONValue(append(connect.AppendJSONText(value, name), ':'), v)
	}
	return append(value, '}'), invalid
}

// Confirm implements connect.Source: the stream is trimmed by those who write it.
func (s *source) Confirm(context.Context, connect.Positions) error { return nil }

// Close implements connect.Source.
func (s *source) Close() error { return s.client.close() }
