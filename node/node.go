package node

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/changelog"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/deadletters"
	"github.com/millrace/millrace/cluster/derived"
	"github.com/millrace/millrace/cluster/fanout"
	"github.com/millrace/millrace/cluster/horizon"
	"github.com/millrace/millrace/cluster/ingest"
	"github.com/millrace/millrace/cluster/logreader"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/rowlocks"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/cluster/timeseries"
	"github.com/millrace/millrace/cluster/truncate"
	"github.com/millrace/millrace/cluster/viewcheck"
	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/server/registry"
	registrystore "github.com/millrace/millrace/server/registry/store"
	"github.com/millrace/millrace/service/activity"
	"github.com/millrace/millrace/service/alerts"
	"github.com/millrace/millrace/service/archive"
	"github.com/millrace/millrace/service/audit"
	"github.com/millrace/millrace/service/auth"
	"github.com/millrace/millrace/service/backups"
	"github.com/millrace/millrace/service/connectors"
	"github.com/millrace/millrace/service/erasure"
	"github.com/millrace/millrace/service/eventtimes"
	"github.com/millrace/millrace/service/generator"
	"github.com/millrace/millrace/service/governor"
	"github.com/millrace/millrace/service/monitor"
	"github.com/millrace/millrace/service/promquery"
	"github.com/millrace/millrace/service/replacer"
	"github.com/millrace/millrace/service/rotation"
	"github.com/millrace/millrace/service/rules"
	"github.com/millrace/millrace/service/scrub"
	"github.com/millrace/millrace/service/sinks"
	"github.com/millrace/millrace/service/sources"
	"github.com/millrace/millrace/service/subscribers"
	"github.com/millrace/millrace/service/trace"
	"github.com/millrace/millrace/service/verifier"
	"github.com/millrace/millrace/service/widener"
	"github.com/millrace/millrace/session"
	"github.com/millrace/millrace/session/connectorddl"
	"github.com/millrace/millrace/views"
)

// Node is one running node. It holds the components that its lifecycle or the creation of a later component needs; they hold no reference to it.
type Node struct {
	keys    rotation.Service
	cfg     Config
	budget  Budget
	log     *slog.Logger
	started time.Time
	id      ids.NodeID
	fatal   chan error                    // the error that ends the node
	loops   []func(context.Context) error // the components' background work, which run starts

	// Shared by all components.
	scope   *lifetime.Scope
	applied catalogcache.Applied
	chores  chores.Clock
	vitals  atomic.Pointer[coordinator.Vitals] // nil until they are first measured
	metrics *monitor.Metrics
	tracer  trace.Recorder

	resources *resource.Governor
	governor  *governor.Service

	ports      ports
	stores     stores
	damage     *damage.Registry
	adminToken bool // this process has written adminFile

	// The engine; see engine.go.
	coord     *coordinator.Coordinator
	peers     *peers.Pool
	host      *partition.Host
	hostLinks partition.Links
	runtime   *views.Runtime
	views     *viewStates
	readiness *monitor.Readiness

	// Authentication, and the paths that read and write across the cluster; see compose.go.
	audit       *audit.Log
	gate        *auth.Gate
	registry    *registry.Registry
	avro        *registry.Pinner
	avroStreams *registrystore.Streams
	queries     *reading.Memory
	gateway     *reading.Gateway
	horizons    *horizon.Finder
	reads       *reading.Partitions
	series      *timeseries.Service
	promQL      *promquery.Service
	rules       *rules.Service
	follower    *subscribe.Follower
	fanout      *fanout.Hub
	records     *logreader.Reader
	deadLetters *deadletters.Counter
	valid       deadletters.Valid
	demand      derived.Demand
	sealer      *derived.Sealer
	tableReader *reading.TableReader
	stats       *stats.Collector
	viewCheck   *viewcheck.Checker
	commits     *commits.Server
	queues      *queues.Service
	rowLocks    *rowlocks.Service
	appender    *ingest.Appender
	producers   *commits.Producers
	tables      systable.Store // filled by composeWrites, although the schema registry receives it earlier
	dedup       *ingest.Deduplicator
	subscribers *subscribers.Store
	truncator   *truncate.Truncator
	topics      *changelog.Topics

	// Background services; see services.go.
	binder     *connectorddl.Binder
	sources    *sources.Runner
	sinks      *sinks.Runner
	connectors *connectors.Runners
	generator  *generator.Generator
	alerts     *alerts.Service
	replacer   *replacer.Replacer
	widener    *widener.Widener
	eventTimes *eventtimes.Recorder
	backups    *backups.Service
	activity   *activity.Cluster
	archive    *archive.Service
	scrubs     *scrub.Service
	verifier   *verifier.Service
	erasures   *erasure.Service
	location   archive.Location
	monitor    *monitor.Monitor

	sessions *session.Server // allocated first and initialized last, because services run SQL and statements use services
	written  reading.Written
	servers  servers
}

// Run starts a node and blocks until ctx ends. It then hands over the node's primaries and gives running calls ShutdownTimeout to end. ready
// is called once, when the node can serve.
//
// The node restarts within the call after its disk was full, after it has dropped damaged blocks that other nodes have, and when it has
// bootstrapped a cluster by mistake and then finds its real one.
func Run(ctx context.Context, cfg Config, log *slog.Logger, ready func(Addresses) error) error {
	var dropped []damage.Loss
	for served := false; ; {
		n := newNode(cfg, log)
		for _, l := range dropped {
			n.damage.Found(l.Location, errors.New(l.Detail))
			n.damage.Update(l.Location, damage.Repaired)
		}
		err := n.serve(ctx, func(a Addresses) error {
			if served {
				return nil
			}
			served = true
			cfg.keepPorts(a)
			return ready(a)
		})
		if dropped = n.stores.repairLog(ctx, err); dropped != nil {
			continue
		}
		if ctx.Err() == nil && n.mustRejoin(err) {
			if err := n.prepareRejoin(&cfg); err != nil {
				return err
			}
			continue
		}
		if ctx.Err() == nil && fault.ReasonOf(err) == coordinator.ReasonDiverged {
			refuseDiverged(ctx, cfg, err, log)
			return nil
		}
		if ctx.Err() != nil || !n.stores.diskFull(err) {
			return err
		}
		if awaitFreeSpace(ctx, cfg, log) != nil {
			return nil // ctx has ended
		}
	}
}

func newNode(cfg Config, log *slog.Logger) *Node {
	n := &Node{cfg: cfg, log: log, started: time.Now(), fatal: make(chan error, 1), scope: lifetime.New(log), sessions: &session.Server{}}
	n.metrics, n.damage = monitor.NewMetrics(n.scope), damage.NewRegistry(log)
	return n
}

// serve runs the node once, from opening its data directory to closing it.
func (n *Node) serve(ctx context.Context, ready func(Addresses) error) error {
	defer n.scope.StopServing()
	if err := n.cfg.Validate(); err != nil {
		return err
	}
	n.budget = n.cfg.Budget()
	n.cfg.fill()
	if err := n.open(); err != nil {
		return errors.Join(err, n.close())
	}
	err := n.run(ctx, ready)
	return errors.Join(err, n.close())
}

// open binds the ports, opens the stores and creates the components, so that any error is reported before the node joins its cluster.
func (n *Node) open() error {
	if err := os.MkdirAll(n.cfg.DataDir, 0o700); err != nil {
		return fault.Wrap(fault.Invalid, err, "data directory %s", n.cfg.DataDir)
	}
	keepPrivate(n.cfg.DataDir, n.log)
	if err := n.ports.open(n.cfg, n.log); err != nil {
		return err
	}
	if err := n.cfg.Encryption.Load(); err != nil {
		return err
	}
	n.stores = stores{damage: n.damage, master: n.cfg.Encryption, fs: n.cfg.Env.fs(), dir: n.cfg.DataDir, logger: n.log, ingestBytes: n.cfg.Env.IngestBytes}
	if err := n.stores.open(n.budget, n.cfg.DiskReserve, n.metrics.Synced); err != nil {
		return err
	}
	return n.stores.explain(n.compose())
}

// fail stops the node with err. Only the first error is kept.
func (n *Node) fail(err error) {
	select {
	case n.fatal <- err:
	default:
	}
}

// run serves until ctx ends or a component fails.
func (n *Node) run(ctx context.Context, ready func(Addresses) error) error {
	stop, cancel := context.WithCancel(context.WithoutCancel(ctx)) // the components must outlive the drain
	defer cancel()
	g, gctx := errgroup.WithContext(stop)
	for _, serve := range n.servers.loops(&n.ports, n.scope) {
		g.Go(serve)
	}
	for _, loop := range n.loops {
		g.Go(func() error { return ended(loop(gctx)) })
	}
	g.Go(func() error {
		select {
		case err := <-n.fatal:
			return err
		case <-gctx.Done():
			return nil
		}
	})
	g.Go(func() error {
		err := n.announce(ctx, gctx, ready)
		if err == nil {
			select {
			case <-ctx.Done():
			case <-gctx.Done():
			}
		}
		n.stop()
		cancel()
		return err
	})
	err := g.Wait()
	n.scope.Tasks.Wait()
	return ended(err)
}

// ended maps cancellation to nil. errgroup keeps only the first error, which must not hide that of a component that fails while it saves its
// state.
func ended(err error) error {
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// announce waits until the node can serve and calls ready.
func (n *Node) announce(ctx, gctx context.Context, ready func(Addresses) error) error {
	poll := time.NewTicker(2 * time.Millisecond)
	defer poll.Stop()
	for {
		if n.readiness.CompleteStart() {
			if err := n.requireAuthentication(ctx); err != nil {
				return err
			}
			tick, _ := n.coord.LastTick()
			n.written.Start(tick)
			n.readiness.MarkServing()
			n.log.Info("ready", "name", n.coord.Name(), "id", n.id, "version", version.Number, "after", time.Since(n.started).Round(time.Millisecond))
			n.warnOfPartitions(catalog.PartitionCounts(n.applied.State()))
			n.addresses().warnIfUnauthenticated(n.log)
			return ready(n.addresses())
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
			return nil
		case <-gctx.Done():
			return nil
		}
	}
}

// warnOfPartitions logs that --partitions has no effect on an existing cluster, unless it is one of the counts that the cluster has had.
func (n *Node) warnOfPartitions(counts []int) {
	if asked, has := n.cfg.Partitions, counts[len(counts)-1]; has > 0 && !slices.Contains(counts, asked) && asked != DefaultConfig().Partitions {
		n.log.Warn("--partitions applies only to a new cluster; use millrace cluster grow to add partitions", "partitions", has, "asked", asked)
	}
}

func (n *Node) addresses() Addresses {
	a := n.ports.addresses()
	a.Name, a.Auth = n.coord.Name(), !n.applied.Policy().Open()
	return a
}

// stop drains the node: it reports that it is not ready, hands over its primaries, and lets running calls end.
func (n *Node) stop() {
	n.readiness.MarkDraining()
	n.log.Info("stopping")
	drain, cancel := context.WithTimeout(context.Background(), n.cfg.DrainTimeout)
	if err := n.coord.PrepareStop(drain); err != nil {
		n.log.Warn("could not hand over all primaries", "err", err)
	}
	cancel()
	n.sources.Stop() // while this node's servers still answer its requests
	n.scope.StopServing()
	calls, cancel := context.WithTimeout(context.Background(), n.cfg.ShutdownTimeout)
	n.servers.grpc.Drain(calls)
	n.appender.AwaitForwarders(calls)
	cancel()
	n.servers.stopClients(&n.ports, n.cfg.ShutdownTimeout, n.log)
	n.appender.Close()
	shutdown, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	n.servers.http.Shutdown(shutdown)
	n.ports.shared.Close()
}

// close releases whatever open has acquired.
func (n *Node) close() error {
	errs := []error{n.ports.close()}
	if n.peers != nil {
		errs = append(errs, n.peers.Close())
	}
	if n.adminToken {
		if err := os.Remove(filepath.Join(n.cfg.DataDir, adminFile)); !errors.Is(err, fs.ErrNotExist) { // an operator may have removed it
			errs = append(errs, err)
		}
	}
	return errors.Join(append(errs, n.stores.close())...)
}
