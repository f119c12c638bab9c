package node

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"math"
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/sql"
)

var (
	callsSeed   = flag.Uint64("calls.seed", 1, "seed of TestCalls; 0: a new one")
	callsRounds = flag.Int("calls.rounds", 25, "how often TestCalls makes each call")
)

// defects collects the errors that a node logs, and its warnings about calls that do not end.
type defects struct {
	slog.Handler
	mu    sync.Mutex
	found []string
}

func (d *defects) Handle(_ context.Context, r slog.Record) error {
	text := r.Message
	r.Attrs(func(a slog.Attr) bool {
		text += fmt.Sprintf(" %s=%v", a.Key, a.Value)
		return true
	})
	if r.Level >= slog.LevelError || strings.Contains(text, "calls did not end") {
		d.mu.Lock()
		d.found = append(d.found, text)
		d.mu.Unlock()
	}
	return nil
}

func (d *defects) take() (found []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	found, d.found = d.found, nil
	return found
}

func (d *defects) Enabled(context.Context, slog.Level) bool { return true }
func (d *defects) WithAttrs([]slog.Attr) slog.Handler       { return d }
func (d *defects) WithGroup(string) slog.Handler            { return d }

// victim is a running node with some objects, and an untyped connection to it.
type victim struct {
	conn    *grpc.ClientConn
	logged  *defects
	methods []protoreflect.MethodDescriptor
	node    string
	cluster string
	plans   [][]byte
	nowhere string // a reserved address without a listener; the only address that messages contain
	stop    func() error
}

// startVictim runs a node in this process: a panic in any goroutine ends the test.
func startVictim(t testing.TB, folder string) *victim {
	t.Helper()
	cfg := DefaultConfig()
	cfg.DataDir = folder
	cfg.Listen, cfg.Gossip, cfg.HTTP, cfg.PG, cfg.Kafka = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.Partitions, cfg.Memory = 3, 1<<30
	v := &victim{logged: &defects{Handler: slog.DiscardHandler}}
	ctx, cancel := context.WithCancel(context.Background())
	ready, ended := make(chan Addresses, 1), make(chan error, 1)
	go func() {
		ended <- Run(ctx, cfg, slog.New(v.logged), func(a Addresses) error { ready <- a; return nil })
	}()
	v.stop = func() error {
		cancel()
		select {
		case err := <-ended:
			return err
		case <-time.After(time.Minute):
			return fmt.Errorf("the node doesn't stop")
		}
	}
	var at Addresses
	select {
	case at = <-ready:
	case err := <-ended:
		t.Fatal(err)
	}
	var err error
	if v.conn, err = grpc.NewClient("passthrough:///"+at.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy()); err != nil {
		t.Fatal(err)
	}
	closed, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closed.Close() })
	go func() {
		for conn, err := closed.Accept(); err == nil; conn, err = closed.Accept() {
			conn.Close()
		}
	}()
	v.nowhere = closed.Addr().String()
	return v
}

// furnish creates objects for messages to name, and the object kept, which no message names.
func (v *victim) furnish(t testing.TB) {
	t.Helper()
	if why := v.execute(`CREATE TABLE kept (a BIGINT PRIMARY KEY); INSERT INTO kept SELECT * FROM generate_series(1, 100);
		CREATE STREAM s (k TEXT, n BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at) WITH (key = 'k');
		CREATE MATERIALIZED VIEW v AS SELECT k, count(*) AS c FROM s GROUP BY k;
		CREATE TABLE t (a BIGINT PRIMARY KEY, b TEXT); INSERT INTO t VALUES (1, 'x'); CREATE VIEW w AS SELECT * FROM v`); why != nil {
		t.Fatal(why)
	}
	d, err := millracev1.NewClusterClient(v.conn).Describe(t.Context(), &millracev1.DescribeRequest{})
	if err != nil {
		t.Fatal(err)
	}
	v.node, v.cluster = d.Nodes[0].Id, d.Cluster
	v.methods = registered(t, v.conn)
	v.plans = somePlans(t)
}

func (v *victim) execute(text string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	call, err := millracev1.NewSqlClient(v.conn).Execute(ctx, &millracev1.ExecuteRequest{Sql: text})
	for err == nil {
		_, err = call.Recv()
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// registered lists the node's methods through reflection.
func registered(t testing.TB, conn *grpc.ClientConn) (out []protoreflect.MethodDescriptor) {
	t.Helper()
	call, err := reflectionv1.NewServerReflectionClient(conn).ServerReflectionInfo(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := call.Send(&reflectionv1.ServerReflectionRequest{MessageRequest: &reflectionv1.ServerReflectionRequest_ListServices{}}); err != nil {
		t.Fatal(err)
	}
	resp, err := call.Recv()
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range resp.GetListServicesResponse().GetService() {
		d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(s.Name))
		if err != nil {
			d, err = exporter(protoreflect.FullName(s.Name))
		}
		if err != nil {
			t.Fatalf("%s: %v", s.Name, err)
		}
		methods := d.(protoreflect.ServiceDescriptor).Methods()
		for i := range methods.Len() {
			out = append(out, methods.Get(i))
		}
	}
	slices.SortFunc(out, func(a, b protoreflect.MethodDescriptor) int {
		return strings.Compare(string(a.FullName()), string(b.FullName()))
	})
	if len(out) < 25 {
		t.Fatalf("the node tells of %d calls only", len(out))
	}
	return out
}

// exporter describes an OTLP service, whose descriptor is not linked into the binary.
func exporter(service protoreflect.FullName) (protoreflect.Descriptor, error) {
	takes := map[protoreflect.Name]protoreflect.FullName{
		"LogsService": "opentelemetry.proto.logs.v1.LogsData", "MetricsService": "opentelemetry.proto.metrics.v1.MetricsData", "TraceService": "opentelemetry.proto.trace.v1.TracesData",
	}[service.Name()]
	input, err := protoregistry.GlobalFiles.FindDescriptorByName(takes)
	if err != nil {
		return nil, err
	}
	file, err := protodesc.NewFile(&descriptorpb.FileDescriptorProto{
		Name: proto.String(string(service)), Package: proto.String(string(service.Parent())), Dependency: []string{input.ParentFile().Path()},
		Service: []*descriptorpb.ServiceDescriptorProto{{Name: proto.String(string(service.Name())), Method: []*descriptorpb.MethodDescriptorProto{{
			Name: proto.String("Export"), InputType: proto.String("." + string(takes)), OutputType: proto.String("." + string(takes)),
		}}}},
	}, protoregistry.GlobalFiles)
	if err != nil {
		return nil, err
	}
	return file.Services().Get(0), nil
}

// somePlans returns encoded plans for the test to corrupt.
func somePlans(t testing.TB) (out [][]byte) {
	for id := uint64(1); id < 6; id++ {
		p := reading.ScanAll(&sql.Object{ID: id, Name: "v", Columns: catalogcache.SchemaOf([]*millracev1.Column{{Name: "k", Type: "text"}, {Name: "c", Type: "bigint"}})})
		if id%2 == 0 {
			p.Stages[0].Ops[0].Scan.Kind = plan.ScanStream
		}
		b, err := plan.Marshal(p)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, b)
	}
	return out
}

// maker generates messages from a seed. Many are nearly valid, so that they pass the first checks.
type maker struct {
	*rand.Rand
	v *victim
}

var oddNumbers = []uint64{0, 1, 2, 3, 4, 5, 7, 8, 100, 4095, 4096, 1 << 16, 1 << 20, math.MaxInt32, math.MaxUint32, 1 << 40, math.MaxInt64, math.MaxInt64 + 1, math.MaxUint64 - 1, math.MaxUint64}

func (m *maker) number() uint64 {
	if m.IntN(2) == 0 {
		return uint64(m.IntN(6))
	}
	if m.IntN(8) == 0 {
		return uint64(time.Now().UnixMicro()) + uint64(m.IntN(1e7)) - 5e6 // a tick
	}
	return oddNumbers[m.IntN(len(oddNumbers))]
}

func (m *maker) text(field string) string {
	if m.IntN(8) > 0 || slices.Contains([]string{"grpc", "gossip", "http", "pg", "sql"}, field) {
		switch field {
		case "cluster_id":
			return m.v.cluster
		case "to", "from", "node", "id", "primary", "replicas", "in_sync", "handover_to":
			return m.v.node
		case "grpc", "gossip", "http", "pg":
			return m.v.nowhere
		case "sql":
			return []string{"SELECT * FROM v", "SELECT 1; SELECT", "SUBSCRIBE TO v", "SHOW VIEWS", "BEGIN; INSERT INTO t VALUES (2, 'y')"}[m.IntN(5)]
		case "type":
			return []string{"text", "bigint", "numeric", "text[]", "struct<a text>", "nothing"}[m.IntN(6)]
		}
	}
	switch m.IntN(8) {
	case 0:
		return ""
	case 1:
		return strings.Repeat("x", m.IntN(100_000))
	case 2:
		return "\x00é\n\"'"
	}
	return []string{"s", "v", "t", "w", "k", "a", m.v.node, "new" + fmt.Sprint(m.IntN(20))}[m.IntN(8)]
}

func (m *maker) bytes(field string) []byte {
	if field == "plan" && m.IntN(4) > 0 {
		b := slices.Clone(m.v.plans[m.IntN(len(m.v.plans))])
		if m.IntN(2) == 0 && len(b) > 0 {
			b[m.IntN(len(b))] ^= byte(1 << m.IntN(8))
		}
		return b
	}
	b := make([]byte, []int{0, 1, 2, 16, 40, 48, 100, 5000}[m.IntN(8)])
	for i := range b {
		b[i] = byte(m.Uint32() >> (8 * m.IntN(4)) & uint32(m.IntN(256)))
	}
	return b
}

func (m *maker) value(f protoreflect.FieldDescriptor, depth int, msg func() protoreflect.Value) protoreflect.Value {
	switch f.Kind() {
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(m.IntN(2) == 0)
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber([]int32{0, 1, 2, 3, 4, 5, 6, 7, 99, -1, math.MaxInt32}[m.IntN(11)]))
	case protoreflect.Int32Kind, protoreflect.Sint32Kind, protoreflect.Sfixed32Kind:
		return protoreflect.ValueOfInt32(int32(m.number()))
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		if f.Name() == "version" && m.IntN(8) > 0 {
			return protoreflect.ValueOfUint32(uint32(1 + m.IntN(3)))
		}
		n := uint32(m.number())
		// Thousands of partitions are a valid request, which takes one node minutes under the race detector.
		if f.Name() == "partitions" && !f.IsList() && n > 100 && n <= catalog.MaxPartitions {
			n = 6
		}
		return protoreflect.ValueOfUint32(n)
	case protoreflect.Int64Kind, protoreflect.Sint64Kind, protoreflect.Sfixed64Kind:
		return protoreflect.ValueOfInt64(int64(m.number()))
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return protoreflect.ValueOfUint64(m.number())
	case protoreflect.FloatKind:
		return protoreflect.ValueOfFloat32(float32(math.Inf(1 - 2*m.IntN(2))))
	case protoreflect.DoubleKind:
		return protoreflect.ValueOfFloat64([]float64{0, 1, -1, math.NaN(), math.Inf(1), 1e300}[m.IntN(6)])
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(strings.ToValidUTF8(m.text(string(f.Name())), ""))
	case protoreflect.BytesKind:
		return protoreflect.ValueOfBytes(m.bytes(string(f.Name())))
	}
	v := msg()
	m.fill(v.Message(), depth+1)
	return v
}

// fill sets some fields of a message. One in eight messages stays empty.
func (m *maker) fill(msg protoreflect.Message, depth int) {
	if depth > 6 || m.IntN(8) == 0 {
		return
	}
	fields := msg.Descriptor().Fields()
	one := -1 // the chosen field of a oneof, which is often the whole message
	if o := msg.Descriptor().Oneofs(); o.Len() > 0 && !o.Get(0).IsSynthetic() {
		one = int(o.Get(0).Fields().Get(m.IntN(o.Get(0).Fields().Len())).Number())
	}
	for i := range fields.Len() {
		f := fields.Get(i)
		if o := f.ContainingOneof(); o != nil && !o.IsSynthetic() && int(f.Number()) != one || one < 0 && m.IntN(5) == 0 {
			continue
		}
		switch {
		case f.IsMap():
			if f.MapValue().Kind() == protoreflect.StringKind {
				msg.Mutable(f).Map().Set(protoreflect.ValueOfString(m.text("")).MapKey(), protoreflect.ValueOfString(m.text("")))
			}
		case f.IsList():
			n := m.IntN(4)
			if m.IntN(40) == 0 {
				switch f.Kind() {
				case protoreflect.MessageKind:
				case protoreflect.StringKind, protoreflect.BytesKind:
					n = 500
				default:
					n = 50_000
				}
			}
			list := msg.Mutable(f).List()
			for range n {
				list.Append(m.value(f, depth, list.NewElement))
			}
		default:
			msg.Set(f, m.value(f, depth, func() protoreflect.Value { return msg.NewField(f) }))
		}
	}
}

// call sends a few messages to a method and waits briefly for responses.
func (m *maker) call(d protoreflect.MethodDescriptor) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	name := fmt.Sprintf("/%s/%s", d.Parent().FullName(), d.Name())
	stream, err := m.v.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, name)
	if err != nil {
		return
	}
	n := 1
	if d.IsStreamingClient() {
		n = 1 + m.IntN(5)
	}
	for range n {
		msg := dynamicpb.NewMessage(d.Input())
		m.fill(msg, 0)
		if stream.SendMsg(msg) != nil {
			break
		}
	}
	if !d.IsStreamingClient() || m.IntN(2) == 0 {
		_ = stream.CloseSend()
	}
	patience := 60 // streams may never end
	if !d.IsStreamingClient() && !d.IsStreamingServer() {
		patience = 300 // some calls wait for events that never happen
	}
	timer := time.AfterFunc(time.Duration(m.IntN(patience))*time.Millisecond, cancel)
	defer timer.Stop()
	for stream.RecvMsg(dynamicpb.NewMessage(d.Output())) == nil {
	}
}

// TestCalls sends malformed messages to every method of a node, including the internal ones. No call may panic, the node must keep running,
// and it must restart with its data.
func TestCalls(t *testing.T) {
	seed := *callsSeed
	if seed == 0 {
		seed = rand.Uint64N(1e9)
	}
	t.Logf("again with -run TestCalls -calls.seed=%d", seed)
	folder := t.TempDir()
	v := startVictim(t, folder)
	v.furnish(t)
	v.refuses(t)
	before := heapInUse()
	var wg sync.WaitGroup
	for i := range 4 {
		seeds := rand.NewPCG(seed, uint64(i))
		wg.Go(func() {
			for range max(*callsRounds/4, 1) {
				for _, d := range v.methods {
					// A call that fails early draws fewer numbers, which must not change the later messages.
					m := &maker{rand.New(rand.NewPCG(seed, seeds.Uint64())), v}
					m.call(d)
				}
			}
		})
	}
	wg.Wait()
	if grown := heapInUse() - before; grown > 64<<20 {
		t.Errorf("the messages left %d MiB in memory", grown>>20)
	}
	v.works(t)
	v.end(t)
	v = startVictim(t, folder)
	v.works(t)
	v.end(t)
}

// heapInUse returns the live heap in bytes. It collects twice, because only the second collection empties the pools.
func heapInUse() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// works checks that the node runs statements and still has its data.
func (v *victim) works(t *testing.T) {
	t.Helper()
	if err := v.execute("SELECT 1 / (CASE WHEN count(*) = 100 AND sum(a) = 5050 THEN 1 ELSE 0 END) FROM kept"); err != nil {
		t.Errorf("the node has lost rows, or can't read them: %v", err)
	}
	if err := v.execute("CREATE TABLE after (a BIGINT PRIMARY KEY); INSERT INTO after VALUES (1); SELECT * FROM after; DROP TABLE after"); err != nil {
		t.Errorf("the node doesn't work any more: %v", err)
	}
}

// end stops the node and reports the errors that it logged.
func (v *victim) end(t *testing.T) {
	t.Helper()
	v.conn.Close()
	if err := v.stop(); err != nil {
		t.Errorf("the node ended with %v", err)
	}
	for i, text := range v.logged.take() {
		if i < 5 {
			t.Errorf("the node logged %.3000s", text)
		}
	}
}

// refuses sends messages that once crashed a node, or would have at every start.
func (v *victim) refuses(t *testing.T) {
	t.Helper()
	query, control := internalv1.NewQueryClient(v.conn), internalv1.NewControlClient(v.conn)
	propose := func(cmd *internalv1.Command) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := control.Propose(ctx, &internalv1.ProposeRequest{Command: cmd})
			return err
		}
	}
	view := func(def *internalv1.ViewDef) func(context.Context) error {
		return propose(&internalv1.Command{Op: &internalv1.Command_CreateView{CreateView: &internalv1.CreateView{Def: def}}})
	}
	stream := func(s *streamv1.Stream) func(context.Context) error {
		return propose(&internalv1.Command{Op: &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{Def: &internalv1.StreamDef{Stream: s}}}})
	}
	for name, call := range map[string]func(context.Context) error{
		"changes of no partitions": func(ctx context.Context) error {
			call, err := query.Changes(ctx, &internalv1.ChangesRequest{View: 1})
			if err == nil {
				_, err = call.Recv()
			}
			return err
		},
		"a scan of a partition that isn't there": func(ctx context.Context) error {
			call, err := query.Scan(ctx, &internalv1.ScanRequest{Plan: v.plans[0], Partitions: []uint32{math.MaxUint32}})
			if err == nil {
				_, err = call.Recv()
			}
			return err
		},
		"a view without a plan":        view(&internalv1.ViewDef{Name: "bad"}),
		"a view whose plan is no plan": view(&internalv1.ViewDef{Name: "bad", Plan: []byte("\x00plan")}),
		"rows of no table":             view(&internalv1.ViewDef{Name: "bad", Table: 1 << 40}),
		"a column of no type":          stream(&streamv1.Stream{Name: "bad", Format: "json", Columns: []*millracev1.Column{{Name: "a", Type: "nothing"}}}),
		"a stream of no format":        stream(&streamv1.Stream{Name: "bad", Format: "nothing", Columns: []*millracev1.Column{{Name: "a", Type: "text"}}}),
		"a state that isn't known": propose(&internalv1.Command{Op: &internalv1.Command_SetMemberState{
			SetMemberState: &internalv1.SetMemberState{Id: v.node, State: 99}}}),
		"what the leader alone decides": propose(&internalv1.Command{Op: &internalv1.Command_ForceMajority{
			ForceMajority: &internalv1.ForceMajority{Voter: v.node, Ceiling: math.MaxUint64}}}),
	} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		if err := call(ctx); status.Code(err) != codes.InvalidArgument {
			t.Errorf("%s: %v", name, err)
		}
		cancel()
	}
}

// FuzzCalls is TestCalls for any seed, one call at a time.
func FuzzCalls(f *testing.F) {
	for i := range uint64(3) {
		f.Add(i, uint16(i))
	}
	v := startVictim(f, f.TempDir())
	v.furnish(f)
	f.Cleanup(func() {
		v.conn.Close()
		_ = v.stop()
	})
	f.Fuzz(func(t *testing.T, seed uint64, call uint16) {
		m := &maker{rand.New(rand.NewPCG(seed, 0)), v}
		m.call(v.methods[int(call)%len(v.methods)])
		if found := v.logged.take(); len(found) > 0 {
			t.Fatalf("the node logged %.3000s", found[0])
		}
	})
}
