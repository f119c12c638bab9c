package redis

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

const (
	// txBytes and txCommands bound a transaction. A commit that is larger, as the first rows of a large view, is written in several, of which the last one has
	// the tick.
	txBytes, txCommands = 64 << 20, 1_000_000
	// manyKeys is how many keys a command has at most.
	manyKeys = 1000
)

type sink struct {
	spec    connect.SinkSpec
	encoder *connect.Encoder
	keys    connect.Template
	text    bool   // rows are strings
	stream  string // instead of keys
	client  *client
	reader  *client // reads while client is in a transaction; it connects when it is first used
	notice  string
	checked time.Time // when the evictions were counted
	evicted int64

	// progress is the key of a hash with the epoch of the writer and the tick of the rows. written is that of a set with the keys of all rows, so that those
	// can be deleted that a Whole commit lacks; listed is the set that it is compared with.
	progress, written, listed string
}

func openSink(ctx context.Context, spec connect.SinkSpec) (connect.Sink, error) {
	o := spec.Options
	progress := progressKey(spec.ID)
	s := &sink{
		spec: spec, encoder: connect.NewEncoder(spec), text: o.Text("value") == "string", stream: o.Text("stream"),
		progress: progress, written: writtenKey(spec.ID), listed: progress + ":listed",
	}
	var err error
	if s.stream == "" {
		if len(spec.Key) == 0 {
			return nil, &connect.OptionError{Option: "key", Message: "rows without a key cannot be identified in Redis", Hint: "specify the key columns: key = 'id'; or write stream = '...' to add all rows to a stream"}
		}
		if s.keys, err = connect.NewTemplate(&spec, "key_format", s.format()); err != nil {
			return nil, err
		}
	} else if o.Has("key_format") {
		return nil, &connect.OptionError{Option: "key_format", Message: "the options key_format and stream cannot be used together"}
	}
	if s.client, err = dial(ctx, o, "sink-"+spec.Name); err != nil {
		return nil, err
	}
	s.reader = &client{dial: s.client.dial}
	return s, nil
}

// format returns the option key_format: without one the name of the sink and the columns of the key.
func (s *sink) format() string {
	text := s.spec.Options.Text("key_format")
	if text == "" {
		text = strings.NewReplacer("{", "{{", "}", "}}").Replace(s.spec.Name)
		for _, col := range s.spec.Key {
			text += ":{" + s.spec.Columns[col].Name + "}"
		}
	}
	return text
}

// Check implements connect.Sink.
func (s *sink) Check(ctx context.Context) error {
	if s.evicts(ctx) {
		s.notice = "this Redis evicts keys when its memory is full, and the sink does not write them again; VERIFY SINK finds missing rows, and maxmemory-policy noeviction prevents them"
	}
	if s.stream == "" {
		if _, fixed := s.keys.Fixed(); fixed {
			return &connect.OptionError{Option: "key_format", Message: "all rows would have the same key", Hint: "include a key column in it: 'hot:{id}'"}
		}
		return nil
	}
	kind, err := redis.String(s.client.one(ctx, "TYPE", s.stream))
	if err != nil {
		return err
	}
	return s.isStream(kind)
}

// Notice implements connect.Noticer.
func (s *sink) Notice() string { return s.notice }

// isStream refuses a key that has something else.
func (s *sink) isStream(kind string) error {
	if kind != "stream" && kind != "none" {
		return &connect.OptionError{Option: "stream", Message: fmt.Sprintf("Redis key %q holds a %s, not a stream", s.stream, kind)}
	}
	return nil
}

var errTaken = fault.New(fault.Stale, "another writer of the sink has taken over")

// errLost is the error of a Redis without what the sink has noted there, as after FLUSHALL or a restart without its data.
var errLost = fault.New(fault.Unavailable, "Redis has lost the sink's data, so all rows are written again")

// progressed returns the epoch and tick that are in Redis. From here on the next transaction fails if another writer takes over before its end.
func (s *sink) progressed() (epoch int64, tick uint64, err error) {
	if err := s.client.Send("WATCH", s.progress); err != nil {
		return 0, 0, err
	}
	fields, err := redis.Strings(s.client.Do("HMGET", s.progress, "epoch", "tick"))
	if err != nil {
		return 0, 0, err
	}
	epoch, _ = strconv.ParseInt(fields[0], 10, 64) // without one it is 0
	tick, _ = strconv.ParseUint(fields[1], 10, 64)
	if epoch > s.spec.Epoch {
		return 0, 0, errTaken
	}
	return epoch, tick, nil
}

// Position implements connect.Sink.
func (s *sink) Position(ctx context.Context) (tick uint64, kept bool, err error) {
	done, err := s.client.use(ctx)
	if err != nil {
		return 0, true, err
	}
	defer done()
	_, tick, err = s.progressed()
	if err == nil {
		calls := [][]any{{"HSET", s.progress, "epoch", s.spec.Epoch}}
		if s.stream == "" {
			calls = append(calls, []any{"SADD", registry, s.spec.ID})
		}
		_, err = s.client.together(calls...)
	}
	return tick, true, s.explain(err)
}

// callerError is an error of the node, which must not be reported as one of Redis.
type callerError struct{ error }

// explain classifies an error. EXEC answers with nil if a watched key has changed, which means that another writer has taken over.
func (s *sink) explain(err error) error {
	var caller callerError
	switch {
	case errors.As(err, &caller):
		return caller.error
	case errors.Is(err, redis.ErrNil):
		return errTaken
	}
	return explain(err, "Redis")
}

// Write implements connect.Sink.
func (s *sink) Write(ctx context.Context, c *connect.Commit) error {
	write, clients := (*transaction).writeKeys, []*client{s.client, s.reader}
	if s.stream != "" {
		if c.Replaces() {
			return connect.ErrCantReplace
		}
		write, clients = (*transaction).writeEntries, clients[:1]
	}
	s.reportEvictions(ctx)
	for _, client := range clients {
		done, err := client.use(ctx)
		if err != nil {
			return err
		}
		defer done()
	}
	t := &transaction{sink: s, pending: map[string]string{}}
	if t.begin(); t.err != nil { // a writer that was replaced must not touch the set of listed keys
		return s.explain(t.err)
	}
	if err := write(t, c); err != nil {
		return s.explain(err)
	}
	t.add("DEL", s.listed)
	t.add("HSET", s.progress, "tick", strconv.FormatUint(c.Tick, 10), "sink", s.spec.Name)
	t.end()
	return s.explain(t.err)
}

// transaction is a Redis transaction that fails if another writer has taken over. Commands are sent as they are added. After an error it does nothing.
type transaction struct {
	*sink
	commands, size int
	err            error
	split          bool // a part of the commit has taken effect
	// pending has the identities of the rows that this transaction writes under names that may collide, and "" for the names that it deletes.
	pending map[string]string
}

// splitIfFull executes a transaction that has reached its bounds, and starts the next one.
func (t *transaction) splitIfFull() error {
	if t.size >= txBytes || t.commands >= txCommands {
		t.end()
		t.begin()
		t.split = true
		clear(t.pending)
	}
	return t.err
}

func (t *transaction) begin() {
	if t.err != nil {
		return
	}
	epoch, _, err := t.progressed()
	if err == nil && epoch != t.spec.Epoch { // or Position wasn't asked
		err = errLost
	}
	if err == nil && t.stream != "" { // a command that fails wouldn't undo the others
		var kind string
		if kind, err = redis.String(t.client.Do("TYPE", t.stream)); err == nil {
			err = t.isStream(kind)
		}
	}
	if err == nil {
		err = t.client.Send("MULTI")
	}
	t.commands, t.size, t.err = 0, 0, err
}

func (t *transaction) add(command string, args ...any) {
	if t.err != nil {
		return
	}
	for _, a := range args {
		switch a := a.(type) {
		case string:
			t.size += len(a)
		case []byte:
			t.size += len(a)
		}
	}
	t.commands++
	// The replies are read regularly, so that the timeout of EXEC does not include a backlog of commands.
	if t.err = t.client.Send(command, args...); t.commands%manyKeys == 0 {
		t.await("")
	}
}

func (t *transaction) end() { t.await("EXEC") }

// await sends a command, unless it is empty, and checks the outstanding replies.
func (t *transaction) await(command string) {
	if t.err != nil {
		return
	}
	var answers []any
	answers, t.err = redis.Values(t.client.Do(command))
	for _, a := range answers {
		if err, failed := a.(redis.Error); failed {
			t.err = err
			return
		}
	}
}

// writeEntries adds an entry to the stream for each change.
func (t *transaction) writeEntries(c *connect.Commit) error {
	for change, err := range c.Changes {
		if err != nil {
			return callerError{err}
		}
		m := t.encoder.Encode(change)
		args := []any{t.stream, "*"}
		if m.Key != nil {
			args = append(args, connect.KeyHeader, m.Key)
		}
		args = append(args, "value", m.Value)
		for _, h := range m.Headers {
			args = append(args, h.Name, h.Value)
		}
		t.add("XADD", args...)
		if err := t.splitIfFull(); err != nil {
			return err
		}
	}
	return nil
}

// Drop implements connect.Dropper. The rows stay.
func (s *sink) Drop(ctx context.Context) error {
	if _, err := s.client.one(ctx, "DEL", s.progress, s.written, s.listed); err != nil {
		return err
	}
	_, err := s.client.one(ctx, "SREM", registry, s.spec.ID)
	return err
}

// Close implements connect.Sink.
func (s *sink) Close() error { return errors.Join(s.client.close(), s.reader.close()) }
