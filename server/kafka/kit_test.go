package kafka

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/leaks"
	"github.com/millrace/millrace/partition"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// kit is a cluster of one node without Raft: its state changes at once.
type kit struct {
	cutOff        atomic.Bool // from the cluster's leader
	t             testing.TB
	host          *partition.Host
	srv           *Server
	addr          string
	lines, defect atomic.Pointer[string] // the last line of the log, and the last error in it
	policy        atomic.Pointer[access.Policy]
	events        chan access.Event // of logins and refusals, as many as fit
	statements    chan string       // that were run for clients
	certs         *certs.Store
	tls           certs.Mode
	off           atomic.Int64 // by how many nanoseconds this machine's clock is wrong

	unready, readinessChecked atomic.Bool

	mu      sync.Mutex // of who changes the state
	state   atomic.Pointer[internalv1.ClusterState]
	changed atomic.Pointer[chan struct{}]
	ticks   chan struct{}
}

const kitPartitions = 2

// newKit starts a server on a port of its own; change may set bounds.
func newKit(t testing.TB, change func(*Config)) *kit { return newSafeKit(t, change, nil, certs.Off) }

// newSafeKit is newKit with TLS.
func newSafeKit(t testing.TB, change func(*Config), trust *certs.Store, mode certs.Mode) *kit {
	k := &kit{t: t, ticks: make(chan struct{}, 1), events: make(chan access.Event, 1000), statements: make(chan string, 100), certs: trust, tls: mode}
	k.policy.Store(access.NewPolicy(nil))
	first, changed := &internalv1.ClusterState{
		Version: 6, ClusterId: "kit", Index: 1, PartitionCount: kitPartitions, Replicas: 1, NextObjectId: 10,
		Members: []*internalv1.Member{{Id: "n1", State: internalv1.MemberState_MEMBER_STATE_ALIVE}},
	}, make(chan struct{})
	k.state.Store(first)
	k.changed.Store(&changed)
	for p := range kitPartitions {
		first.Partitions = append(first.Partitions, &internalv1.PartitionConfig{
			Id: uint32(p), Epoch: 1, EpochIndex: 1, Primary: "n1", Replicas: []string{"n1"}, InSync: []string{"n1"},
		})
	}
	log := slog.New(&lastLine{Handler: slog.NewTextHandler(io.Discard, nil), line: &k.lines, defect: &k.defect})
	o := storage.DefaultOptions()
	o.FS, o.Logger, o.ReserveBytes, o.MemTableBytes, o.CacheBytes = vfs.NewMem(), log, 0, 8<<20, 1<<20
	store, err := storage.OpenLog("log", o)
	if err != nil {
		t.Fatal(err)
	}
	cfg := partition.DefaultConfig()
	cfg.Node, cfg.Coordinator = "n1", k
	cfg.Now = func() time.Time { return time.Now().Add(time.Duration(k.off.Load())) }
	if k.host, err = partition.NewHost(cfg, store, k, log); err != nil {
		t.Fatal(err)
	}
	bounds := DefaultConfig()
	if change != nil {
		change(&bounds)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	k.addr = l.Addr().String()
	k.srv = New(Deps{
		Config: bounds, Self: "n1", Logs: k.host, Peers: k, Address: k.addr, Log: log, Refused: &fault.Counts{},
		Catalog: k, Consensus: k, Appender: k, ViewTopics: k, Roles: k, Audit: k, Status: k, Metrics: k,
		Logins: access.NewLogins(func() error { return nil }, k.policy.Load, k.note, "the folder's"),
		Certs:  k.certs, TLS: k.tls,
	})
	ctx, cancel := context.WithCancel(context.Background())
	var tasks sync.WaitGroup
	tasks.Go(func() {
		if err := k.host.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	tasks.Go(func() {
		ticker := time.NewTicker(5 * time.Millisecond)
		defer ticker.Stop()
		for {
			k.host.Tick(ids.Tick(time.Now().UnixMicro()), k.state.Load().Index)
			select {
			case <-ticker.C:
			case <-k.ticks:
			case <-ctx.Done():
				return
			}
		}
	})
	tasks.Go(func() {
		if err := k.srv.Serve(l); err != nil {
			t.Error(err)
		}
	})
	k.host.Configure(first)
	for p := range kitPartitions { // the first answers are those of a cluster that is up
		wait(t, func() bool {
			end, err := k.host.End(ids.PartitionID(p), 1)
			return err == nil && end.Established
		})
	}
	t.Cleanup(func() {
		if text := k.defect.Load(); text != nil {
			t.Error(*text)
		}
		l.Close()
		over, done := context.WithTimeout(context.Background(), 10*time.Second)
		k.srv.Shutdown(over)
		done()
		cancel()
		tasks.Wait()
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	return k
}

func (k *kit) Ready() (bool, string) {
	k.readinessChecked.Store(true)
	return !k.unready.Load(), "stopping"
}

// note keeps an event for the test.
func (k *kit) note(e access.Event) {
	select {
	case k.events <- e:
	default:
	}
}

// ran returns the next statement that was run for a client; empty: none was.
func (k *kit) ran() string {
	select {
	case text := <-k.statements:
		return text
	default:
		return ""
	}
}

// allow changes who may do what.
func (k *kit) allow(a *internalv1.Access) {
	k.mu.Lock()
	defer k.mu.Unlock()
	st := proto.CloneOf(k.state.Load())
	st.Access = a
	k.state.Store(st)
	k.policy.Store(access.NewPolicy(a))
	next := make(chan struct{})
	close(*k.changed.Swap(&next))
}

// Propose applies the commands that this package sends.
func (k *kit) Propose(_ context.Context, cmd *internalv1.Command) (*internalv1.CommandResult, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	st := proto.CloneOf(k.state.Load())
	res := &internalv1.CommandResult{}
	switch op := cmd.Op.(type) {
	case *internalv1.Command_RegisterBroker:
		st.LastBroker = 1
		st.Members[0].Broker, st.Members[0].Kafka = 1, op.RegisterBroker.Kafka
	case *internalv1.Command_CreateStream:
		def := proto.CloneOf(op.CreateStream.Def)
		def.Stream.Id = st.NextObjectId
		if t := def.Stream.Topic; t != nil {
			t.ClusterPartitions = kitPartitions
		}
		st.NextObjectId++
		st.Streams = append(st.Streams, def)
	case *internalv1.Command_SetKafkaEntities:
		for _, e := range op.SetKafkaEntities.Entities {
			st.KafkaEntities = slices.DeleteFunc(st.KafkaEntities, func(old *internalv1.KafkaEntity) bool { return old.Key == e.Key })
			if len(e.Value) > 0 {
				st.KafkaEntities = append(st.KafkaEntities, e)
			}
		}
		slices.SortFunc(st.KafkaEntities, func(a, b *internalv1.KafkaEntity) int { return cmp.Compare(a.Key, b.Key) })
		res.Index = st.Index + 1
	case *internalv1.Command_TakeProducerIds:
		res.FirstNumber = st.NextProducerId + 1
		st.NextProducerId += int64(op.TakeProducerIds.Count)
	default:
		return nil, fault.New(fault.Unsupported, "%T", op)
	}
	st.Index++
	slices.SortFunc(st.Streams, func(a, b *internalv1.StreamDef) int { return cmp.Compare(a.Stream.Id, b.Stream.Id) })
	k.host.Configure(st)
	k.state.Store(st)
	next := make(chan struct{})
	close(*k.changed.Swap(&next))
	return res, nil
}

// create makes a stream and returns its topic.
func (k *kit) create(def *internalv1.StreamDef) *topic {
	k.t.Helper()
	if _, err := k.Propose(k.t.Context(), &internalv1.Command{Op: &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{Def: def}}}); err != nil {
		k.t.Fatal(err)
	}
	return k.srv.view.topics().byName[def.Stream.Name]
}

// RequestTick implements partition.Coordinator.
func (k *kit) RequestTick() {
	select {
	case k.ticks <- struct{}{}:
	default:
	}
}

var errAlone = fault.New(fault.Unsupported, "there is one node")

// RemoveFromInSync implements partition.Coordinator.
func (k *kit) RemoveFromInSync(context.Context, ids.PartitionID, ids.Epoch, ids.NodeID) error {
	return errAlone
}

// AddToInSync implements partition.Coordinator.
func (k *kit) AddToInSync(context.Context, ids.PartitionID, ids.Epoch, ids.NodeID) error {
	return errAlone
}

// CompleteHandover implements partition.Coordinator.
func (k *kit) CompleteHandover(context.Context, ids.PartitionID, ids.Epoch, ids.NodeID) error {
	return errAlone
}

// Conn implements partition.Peers.
func (k *kit) Conn(ids.NodeID) (grpc.ClientConnInterface, error) { return nil, errAlone }

// lastLine keeps the last warning, and the last error.
type lastLine struct {
	slog.Handler
	line, defect *atomic.Pointer[string]
}

func (l *lastLine) Handle(_ context.Context, r slog.Record) error {
	if r.Level < slog.LevelWarn {
		return nil
	}
	text := r.Message
	r.Attrs(func(a slog.Attr) bool {
		text += " " + a.String()
		return true
	})
	l.line.Store(&text)
	if r.Level >= slog.LevelError {
		l.defect.Store(&text)
	}
	return nil
}

func (l *lastLine) WithAttrs([]slog.Attr) slog.Handler { return l }
func (l *lastLine) WithGroup(string) slog.Handler      { return l }
