package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/testsize"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/poll"
)

// counter is an upstream system with two splits, each holding the numbers from 0 to limit. Its connections fail constantly.
type counter struct {
	limit     atomic.Int64
	opened    atomic.Int64
	mu        sync.Mutex
	confirmed map[string]int64
}

func (c *counter) connector() *connect.Connector {
	return &connect.Connector{
		Type: "counter", Source: []connect.Option{{Name: "start", Default: "0"}, {Name: "pw", Secret: true}},
		OpenSource: func(_ context.Context, spec connect.SourceSpec) (connect.Source, error) {
			if !strings.HasSuffix(spec.ID, "/new") && c.opened.Add(1)%4 == 2 { // CREATE would fail
				return nil, connect.Outage(errors.New("no route"), "the counter is away")
			}
			return &counting{c, spec}, nil
		},
	}
}

type counting struct {
	*counter
	spec connect.SourceSpec
}

func (c *counting) Describe(context.Context) (*connect.Description, error) {
	return &connect.Description{}, nil
}

func (c *counting) Read(ctx context.Context, from connect.Positions, to connect.Intake) error {
	at := map[string]int64{}
	for _, split := range []string{"a", "b"} {
		n, err := strconv.ParseInt(c.spec.Options.Text("start"), 10, 64)
		if p, ok := from[split]; ok {
			n, err = strconv.ParseInt(p, 10, 64)
		}
		if err != nil {
			return err
		}
		at[split] = n
	}
	rng := rand.New(rand.NewPCG(uint64(c.opened.Load()), 1))
	for fails := 500 + rng.IntN(4000); fails > 0; fails-- {
		for _, split := range []string{"a", "b"} {
			if at[split] == c.limit.Load() {
				select {
				case <-ctx.Done():
					return ctx.Err()
				case <-time.After(time.Millisecond):
				}
				continue
			}
			for range 1 + rng.IntN(5) { // one upstream transaction
				if at[split] == c.limit.Load() {
					break
				}
				if err := to.Send(ctx, connect.Record{Key: fmt.Append(nil, split, at[split]%7), Value: fmt.Appendf(nil, `{"split":%q,"n":%d}`, split, at[split])}); err != nil {
					return err
				}
				at[split]++
			}
			to.Reached(split, strconv.FormatInt(at[split], 10))
			to.Behind(split, c.limit.Load()-at[split], 0)
		}
	}
	if err := to.Send(ctx, connect.Record{Value: []byte(`{"split":"half","n":-1}`)}); err != nil { // its transaction never ends
		return err
	}
	return connect.Outage(errors.New("reset"), "the counter has gone")
}

func (c *counting) Confirm(_ context.Context, done connect.Positions) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for split, p := range done {
		n, err := strconv.ParseInt(p, 10, 64)
		if err != nil {
			return err
		}
		c.confirmed[split] = n
	}
	return nil
}

func (c *counting) Close() error { return nil }

// inProcess is a node in this process.
type inProcess struct {
	*victim
	at Addresses
}

func startHere(t *testing.T, change func(*Config)) *inProcess {
	t.Helper()
	cfg := DefaultConfig()
	cfg.DataDir = t.TempDir()
	cfg.Listen, cfg.Gossip, cfg.HTTP, cfg.PG, cfg.Kafka = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.Partitions, cfg.Memory = 4, 1<<30
	change(&cfg)
	n := &inProcess{victim: &victim{logged: &defects{Handler: slog.DiscardHandler}}}
	ctx, cancel := context.WithCancel(context.Background())
	ready, ended := make(chan Addresses, 1), make(chan error, 1)
	go func() {
		ended <- Run(ctx, cfg, slog.New(n.logged), func(a Addresses) error { ready <- a; return nil })
	}()
	n.stop = sync.OnceValue(func() error {
		cancel()
		return <-ended
	})
	t.Cleanup(func() {
		if err := n.stop(); err != nil {
			t.Error(err)
		}
		if found := n.logged.take(); len(found) > 0 {
			t.Errorf("the node's log: %s", strings.Join(found, "\n"))
		}
	})
	select {
	case n.at = <-ready:
	case err := <-ended:
		t.Fatal(err)
	}
	var err error
	if n.conn, err = grpc.NewClient("passthrough:///"+n.at.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.conn.Close() })
	return n
}

// awaitRedundancy waits until all nodes are voters and have all partitions. Before that, the cluster may not survive the stop of one of them.
func awaitRedundancy(t *testing.T, nodes []*inProcess) {
	t.Helper()
	for _, n := range nodes {
		eventually(t, func() string {
			status, err := millracev1.NewClusterClient(n.conn).Describe(t.Context(), &millracev1.DescribeRequest{})
			if err != nil || len(status.Moves) > 0 || slices.ContainsFunc(status.Nodes, func(m *millracev1.Node) bool { return !m.Voter }) ||
				slices.ContainsFunc(status.Partitions, func(p *millracev1.Partition) bool { return len(p.InSync) < len(nodes) }) {
				return fmt.Sprintf("the cluster is not redundant yet: %v (%v)", status, err)
			}
			return ""
		})
	}
}

// rows returns the result of a statement, one string per row.
func (n *inProcess) rows(t *testing.T, text string) []string {
	t.Helper()
	call, err := millracev1.NewSqlClient(n.conn).Execute(t.Context(), &millracev1.ExecuteRequest{Sql: text})
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for {
		resp, err := call.Recv()
		if errors.Is(err, io.EOF) {
			return out
		}
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		for _, r := range resp.GetRows().GetRows() {
			var line []string
			for _, v := range r.Values {
				m := v.ProtoReflect()
				if kind := m.WhichOneof(m.Descriptor().Oneofs().Get(0)); kind != nil {
					line = append(line, fmt.Sprint(m.Get(kind)))
				} else {
					line = append(line, "NULL")
				}
			}
			out = append(out, strings.Join(line, " "))
		}
	}
}

func (n *inProcess) sources(t *testing.T) []*internalv1.ConnectorStatus {
	t.Helper()
	resp, err := internalv1.NewQueryClient(n.conn).Stats(t.Context(), &internalv1.StatsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return resp.Connectors
}

// TestSources reads numbered records from a failing system while the reading node stops. Each record must be stored once, in order per key. It
// then drops and recreates the stream.
func TestSources(t *testing.T) {
	const limit = 15_000
	c := &counter{confirmed: map[string]int64{}}
	c.limit.Store(limit / 2)
	all := connect.Connectors{c.connector(), {Type: "told", OpenSource: func(_ context.Context, spec connect.SourceSpec) (connect.Source, error) {
		return &told{counting{c, spec}, tell}, nil
	}}, {Type: "odd", OpenSource: func(_ context.Context, spec connect.SourceSpec) (connect.Source, error) {
		return &told{counting{c, spec}, tellOdd}, nil
	}}}
	nodes := []*inProcess{startHere(t, func(cfg *Config) { cfg.Connectors = all })}
	for range 2 {
		nodes = append(nodes, startHere(t, func(cfg *Config) {
			cfg.Connectors, cfg.Join = all, []string{nodes[0].at.Gossip}
		}))
	}
	awaitRedundancy(t, nodes)
	t.Run("a table", func(t *testing.T) { clearTable(t, nodes[1]) })
	t.Run("odd records", func(t *testing.T) { oddRecords(t, nodes[1]) })
	nodes[0].rows(t, "CREATE STREAM numbers (split TEXT, n BIGINT) WITH (connector = 'counter')")
	both := func(n int) string {
		return fmt.Sprintf("[a %d %d 0 %d b %d %d 0 %d]", n, n, n-1, n, n, n-1)
	}
	const counts = "SELECT split, count(*), count(DISTINCT n), min(n), max(n) FROM numbers GROUP BY split ORDER BY split"
	eventually(t, func() string { return differs(nodes[0].rows(t, counts), both(limit/2)) })
	// When the reading node stops, the other one takes over.
	c.limit.Store(limit)
	reader := -1
	eventually(t, func() string { // no node reads while the source moves
		reader = slices.IndexFunc(nodes, func(n *inProcess) bool { return len(n.sources(t)) > 0 })
		if reader < 0 {
			return "nobody reads the source"
		}
		return ""
	})
	if err := nodes[reader].stop(); err != nil {
		t.Fatal(err)
	}
	n := nodes[(reader+1)%len(nodes)]
	eventually(t, func() string { return differs(n.rows(t, counts), both(limit)) })
	if got := n.rows(t, "SELECT count(*) FROM (SELECT n, lag(n) OVER (PARTITION BY _key ORDER BY _offset) AS before FROM numbers) AS x WHERE before <> n - 7"); fmt.Sprint(got) != "[0]" {
		t.Errorf("%v records aren't behind the one before of their key", got)
	}
	eventually(t, func() string {
		c.mu.Lock()
		defer c.mu.Unlock()
		return differs([]string{fmt.Sprint(c.confirmed)}, fmt.Sprintf("[map[a:%d b:%d]]", limit, limit))
	})
	consumeCommitted(t, n, "numbers", 2*limit)
	// Another stream of the same name has its own position.
	n.rows(t, "DROP STREAM numbers")
	n.rows(t, "CREATE STREAM numbers (split TEXT, n BIGINT) WITH (connector = 'counter', start = '14900')")
	eventually(t, func() string {
		return differs(n.rows(t, counts), "[a 100 100 14900 14999 b 100 100 14900 14999]")
	})
}

// consumeCommitted reads a source's stream as a Kafka consumer, which must see each record once and none of an aborted transaction.
func consumeCommitted(t *testing.T, n *inProcess, topic string, want int) {
	consumer, err := kgo.NewClient(kgo.SeedBrokers(n.at.Kafka), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for seen := map[string]bool{}; len(seen) < want; {
		for r := range consumer.PollFetches(ctx).RecordsAll() {
			if seen[string(r.Value)] || bytes.Contains(r.Value, []byte("half")) {
				t.Fatalf("the consumer got %s, a duplicate or an uncommitted record", r.Value)
			}
			seen[string(r.Value)] = true
		}
		if ctx.Err() != nil {
			t.Fatalf("the consumer got %d of %d records", len(seen), want)
		}
	}
}

// told is a source that sends the test's records once.
type told struct {
	counting
	read func(ctx context.Context, to connect.Intake) error
}

func (s *told) Read(ctx context.Context, from connect.Positions, to connect.Intake) error {
	if from["all"] == "" { // another node may have taken over half-way
		if err := s.read(ctx, to); err != nil {
			return err
		}
		to.Reached("all", "read")
	}
	<-ctx.Done()
	return ctx.Err()
}

func (s *told) Confirm(context.Context, connect.Positions) error { return nil }

// clearTable runs a source that writes rows, deletes some, and clears the table in the middle of a transaction.
func clearTable(t *testing.T, n *inProcess) {
	n.rows(t, "CREATE TABLE told (id BIGINT, name TEXT, PRIMARY KEY (id)) WITH (connector = 'told')")
	eventually(t, func() string {
		return differs(n.rows(t, "SELECT id, name FROM told ORDER BY id"), "[2 second 5 late 6 six]")
	})
}

func tell(ctx context.Context, to connect.Intake) error {
	row := func(id int, name string) connect.Record {
		return connect.Record{Value: fmt.Appendf(nil, `{"id":%d,"name":%q}`, id, name)}
	}
	if err := to.Send(ctx, row(1, "first"), row(2, "first"), row(3, "first"), connect.Record{Key: []byte("3")}); err != nil {
		return err
	}
	to.Reached("some", "1")
	if err := to.Send(ctx, row(4, "lost")); err != nil {
		return err
	}
	if err := to.(connect.Clearer).Clear(ctx); err != nil {
		return err
	}
	return to.Send(ctx, row(2, "second"), row(5, "late"), row(6, "six"))
}

// tellOdd sends unusual records, none of which may stop the source.
func tellOdd(ctx context.Context, to connect.Intake) error {
	value := []byte(`{"id":1}`)
	many := make([]connect.Header, 5000)
	for i := range many {
		many[i] = connect.Header{Name: "h", Value: []byte{byte(i)}}
	}
	for _, r := range []connect.Record{
		{Value: value},
		{Value: bytes.Repeat([]byte("x"), 7<<20), Split: "3", Place: 17},
		{Value: value, Key: bytes.Repeat([]byte("k"), 1<<20)},
		{Value: value, Key: bytes.Repeat([]byte("k"), 7<<20), Split: "3", Place: 18},
		{Value: value, Headers: many},
		{Value: value, Headers: slices.Repeat(many, 150), Key: []byte("many"), Split: "3", Place: 19},
		{Value: nil}, {Value: nil, Key: []byte("null")}, {Value: []byte{}, Key: []byte{}},
		{Value: value, Time: time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)},
		{Value: value, Time: time.Date(200_000_000, 1, 1, 0, 0, 0, 0, time.UTC)},
		{Value: value, Time: time.Date(1960, 1, 1, 0, 0, 0, 0, time.UTC)},
		{Value: value, Time: time.Date(-200_000_000, 1, 1, 0, 0, 0, 0, time.UTC)},
		{Value: value, Time: time.Unix(0, 0), Headers: []connect.Header{{}, {Name: "\xff\x00", Value: []byte{0}}}},
	} {
		if err := to.Send(ctx, r); err != nil {
			return err
		}
	}
	return to.Send(ctx, connect.Record{Value: []byte(`{"id":2}`)})
}

func oddRecords(t *testing.T, n *inProcess) {
	testsize.Long(t)
	for _, c := range []struct {
		format, columns, options string
		there, dead              int
	}{
		{"json", "(id BIGINT)", "", 9, 4},
		{"csv", "(id BIGINT)", "", 1, 12}, // the empty record
		{"protobuf", "(id BIGINT)", ", message = 'p.M', descriptor = 'CiUKB2EucHJvdG8SAXAiDwoBTRIKCgJpZBgBIAEoA2IGcHJvdG8z'", 1, 12},
		{"raw", "", "", 12, 3},
	} {
		name := "odd_" + c.format
		n.rows(t, "CREATE STREAM "+name+" "+c.columns+" WITH (connector = 'odd', format = '"+c.format+"'"+c.options+")")
		eventually(t, func() string {
			got := n.rows(t, "SELECT count(*) FROM "+name+" UNION ALL SELECT count(*) FROM dead_letters('"+name+"')")
			return differs(got, fmt.Sprintf("[%d %d]", c.there, c.dead))
		})
		if got := n.rows(t, "SELECT count(*) FROM dead_letters('"+name+"') WHERE error LIKE 'a record of % bytes is over the limit of %: partition 3, offset 1_'"); got[0] != "3" {
			t.Errorf("%s: %v dead letters tell of the 3 records that were too large", name, got)
		}
		awaitSource(t, n, name, "a record was stored in dead_letters('"+name+"')")
	}
}

func differs(got []string, want string) string {
	if fmt.Sprint(got) != want {
		return fmt.Sprintf("there is %s, not %s", got, want)
	}
	return ""
}

func eventually(t *testing.T, check func() string) {
	t.Helper()
	poll.Often.Require(t, poll.Complaint(check))
}
