// Package sourcecheck tests sources that capture a table: it is the table, as a cluster would have it.
package sourcecheck

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// Table is what a source fills. Records count with the position behind them, and what a reader sent after its last position is lost with it.
type Table struct {
	Spec      connect.SourceSpec
	Reader    connect.Source
	Positions connect.Positions // for the next reader; set them while none runs
	Notice    string            // of the description

	t      *testing.T
	cancel context.CancelFunc
	ended  chan error

	mu      sync.Mutex
	changed chan struct{} // closed at the next commit
	sent    []sent
	rows    map[string]string // by key
	upserts int
	commits int
	after   int // commits after which the reader ends; 0: it doesn't
}

type sent struct {
	key, value []byte
	clear      bool
}

// New describes what the options name, and declares the table so; columns and key: or with these.
func New(t *testing.T, c *connect.Connector, options map[string]string, columns record.Schema, key ...string) *Table {
	t.Helper()
	o, err := connect.ParseOptions(slices.Concat(c.Connection, c.Source), options)
	if err != nil {
		t.Fatal(err)
	}
	x := &Table{t: t, changed: make(chan struct{}), rows: map[string]string{},
		Spec: connect.SourceSpec{ID: "cluster/" + t.Name() + fmt.Sprint(time.Now().UnixNano()), Name: "here", Options: o, Columns: columns, Key: key, Table: true, Log: slog.New(slog.DiscardHandler)}}
	open := func() connect.Source {
		s, err := c.OpenSource(context.Background(), x.Spec)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := open()
	d, err := s.Describe(t.Context())
	if err = errors.Join(err, s.Close()); err != nil {
		t.Fatal(err)
	}
	if x.Notice = d.Notice; x.Spec.Columns == nil {
		x.Spec.Columns = d.Columns
	}
	if x.Spec.Key == nil {
		x.Spec.Key = d.Key
	}
	x.Reader = open()
	t.Cleanup(func() {
		_ = x.Stop()
		_ = x.Reader.Close()
	})
	return x
}

// Start begins to read behind the last position.
func (x *Table) Start(c *connect.Connector) {
	x.t.Helper()
	_ = x.Reader.Close()
	var err error
	if x.Reader, err = c.OpenSource(x.t.Context(), x.Spec); err != nil {
		x.t.Fatal(err)
	}
	var ctx context.Context
	ctx, x.cancel = context.WithCancel(context.Background())
	from, ended, reader := maps.Clone(x.Positions), make(chan error, 1), x.Reader
	x.ended, x.sent = ended, nil
	go func() { ended <- reader.Read(ctx, from, x) }()
}

// StartFor is Start for a reader that ends as a crash does, after some commits; it returns when it has ended.
func (x *Table) StartFor(c *connect.Connector, commits int) {
	x.t.Helper()
	x.after = x.commits + commits
	x.Start(c)
	<-x.ended
	x.ended <- nil
	x.after = 0
}

// Stop ends the reader as a crash does, and returns why it had ended already.
func (x *Table) Stop() error {
	if x.cancel == nil {
		return nil
	}
	x.cancel()
	err := <-x.ended
	x.cancel = nil
	return err
}

// End waits until the reader ends by itself, and returns why.
func (x *Table) End() error {
	x.t.Helper()
	select {
	case err := <-x.ended:
		x.ended <- err
		_ = x.Stop()
		return err
	case <-time.After(time.Minute):
		x.t.Fatalf("the reader goes on; there is\n%.600s", x.Rows())
		return nil
	}
}

// Send implements connect.Intake.
func (x *Table) Send(ctx context.Context, records ...connect.Record) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, r := range records {
		x.sent = append(x.sent, sent{key: bytes.Clone(r.Key), value: bytes.Clone(r.Value)})
	}
	return ctx.Err()
}

// Clear implements connect.Clearer.
func (x *Table) Clear(context.Context) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.sent = append(x.sent, sent{clear: true})
	return nil
}

// Behind implements connect.Intake.
func (x *Table) Behind(string, int64, time.Duration) {}

// Reached implements connect.Intake.
func (x *Table) Reached(split, position string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.after > 0 && x.commits >= x.after {
		x.cancel()
		return
	}
	for _, r := range x.sent {
		if r.clear {
			clear(x.rows)
		} else {
			x.apply(r)
		}
	}
	if len(x.sent) > 0 {
		x.commits++
	}
	x.sent, x.Positions = nil, connect.Positions{split: position}
	if err := x.Reader.Confirm(context.Background(), x.Positions); err != nil {
		x.t.Error(err)
	}
	close(x.changed)
	x.changed = make(chan struct{})
}

// apply decodes a record as a node does.
func (x *Table) apply(r sent) {
	s := &millracev1.Stream{Name: "here", Format: "json", PrimaryKey: x.Spec.Key}
	var names []string
	for _, f := range x.Spec.Columns {
		c := &millracev1.Column{Name: f.Name, Type: f.Type.String()}
		if f.Declared.Kind != record.DeclaredNothing {
			c.Declared = f.Declared.String()
		}
		s.Columns, names = append(s.Columns, c), append(names, f.Name)
	}
	d, err := record.NewDecoder(s, append(names, "_deleted"))
	if err != nil {
		x.t.Fatal(err)
	}
	var b record.BatchBuilder
	b.Add(r.key, r.key != nil, r.value)
	out := record.NewDelta(d.Schema(), 1)
	if err = d.Decode(b.Payload(), record.Meta{}, out, func(_ ids.Offset, _ []byte, _ bool, value []byte, err error) {
		x.t.Errorf("a record is dead: %.200s: %v", value, err)
	}); err != nil || out.N != 1 {
		return
	}
	texts := make([]string, len(names))
	for i := range names {
		if texts[i] = string(record.AppendText(nil, &out.Cols[i], 0)); out.Cols[i].Null(0) {
			texts[i] = "NULL"
		}
	}
	var key []string
	for _, k := range x.Spec.Columns.Positions(x.Spec.Key) {
		key = append(key, texts[k])
	}
	if out.Cols[len(names)].Bools[0] {
		delete(x.rows, strings.Join(key, "|"))
		return
	}
	x.upserts++
	x.rows[strings.Join(key, "|")] = strings.Join(texts, "|")
}

// Rows returns the rows as lines, sorted by their texts.
func (x *Table) Rows() string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return strings.Join(slices.Sorted(maps.Values(x.rows)), "\n")
}

// Count returns how many rows there are, and how many were written for that.
func (x *Table) Count() (rows, upserts int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.rows), x.upserts
}

// Position returns the last one.
func (x *Table) Position() string {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, p := range x.Positions {
		return p
	}
	return ""
}

// Until waits for a condition that commits bring about.
func (x *Table) Until(what string, met func() bool) {
	x.t.Helper()
	deadline := time.After(time.Minute)
	for {
		x.mu.Lock()
		changed := x.changed
		x.mu.Unlock()
		if met() {
			return
		}
		select {
		case <-changed:
		case <-time.After(50 * time.Millisecond): // for what the other system says
		case err := <-x.ended:
			x.ended <- err
			x.t.Fatalf("the reader has ended before %s: %v", what, err)
		case <-deadline:
			x.t.Fatalf("no %s; there is\n%.2000s", what, x.Rows())
		}
	}
}

// Is waits until the rows are these lines, in any order.
func (x *Table) Is(lines string) {
	x.t.Helper()
	sorted := strings.Split(lines, "\n")
	slices.Sort(sorted)
	want := strings.Join(sorted, "\n")
	x.Until(fmt.Sprintf("rows as upstream:\n%.2000s", want), func() bool { return x.Rows() == want })
}
