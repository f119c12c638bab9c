package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/connect/all"
	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/node"
)

// configEnv names the configuration where --config isn't given, as in a container, so that flags alone can be added there.
const configEnv = "MILLRACE_CONFIG"

// mostBallast is how much garbage a node collects at least before it looks for some, in bytes, where it has memory enough.
const mostBallast = 32 << 20

// serveOptions is what serve takes besides the node's own settings.
type serveOptions struct {
	config     string
	logLevel   string
	logFormat  string
	ephemeral  bool
	supervised bool
}

func (a *app) serveCommand() *cobra.Command {
	cfg := node.DefaultConfig()
	cfg.DataDir, cfg.Connectors, cfg.OpenArchive = "millrace-data", all.Connectors(), openStore
	cfg.Encryption = &a.keys
	var o serveOptions
	c := &cobra.Command{
		Use:   "serve",
		Short: "Run a node",
		Long: `Run a node. On SIGTERM or Ctrl-C, the node hands its work over to other nodes and stops.

The first node, started without --join, creates a new cluster. Other nodes join it with --join. A
node that restarts on an existing data directory keeps its identity and its cluster; --join then
only supplies peer addresses. When the node is ready, it prints one line on stdout:

  millrace ready name=... grpc=HOST:PORT gossip=HOST:PORT http=HOST:PORT pg=HOST:PORT kafka=HOST:PORT auth=on|off tls=off|prefer|require

A new node with --join chooses other ports if the defaults are in use, and keeps them in ports.toml
in its data directory.

--config names a TOML file whose keys are the flags of this command, without the leading dashes.
Flags override the file.`,
		Example: `  millrace serve --data ./data
  millrace serve --data ./n2 --join 127.0.0.1:7071
  millrace serve --data ./data --listen 0.0.0.0:7070 --gossip 0.0.0.0:7071 --advertise 10.0.0.2 --join 10.0.0.1:7071 --certs ./certs
  millrace serve --config millrace.toml`,
		Args: cobra.NoArgs,
	}
	serveFlags(c.Flags(), &cfg, &o)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if o.config != "" {
			if err := readConfig(o.config, c.Flags()); err != nil {
				return err
			}
		}
		ports, err := newPortChooser(c.Flags(), cfg.DataDir, len(cfg.Join) > 0 || o.supervised)
		if err != nil {
			return err
		}
		if c.Flags().Changed("max-readers") && !c.Flags().Changed("max-subscribers") {
			cfg.MaxSubscribers = cfg.MaxReaders
		}
		cfg.AddsPartitions = !c.Flags().Changed("partitions")
		cfg.AdminPassword = cmp.Or(cfg.AdminPassword, os.Getenv("MILLRACE_ADMIN_PASSWORD_FILE"))
		if err := cfg.Validate(); err != nil {
			return &usageError{err}
		}
		log, err := newLogger(a.stderr, o)
		if err != nil {
			return err
		}
		privateFiles()
		limitArenas()
		abortOnCrash()
		if !isTerminal(a.stderr) { // systemd takes an end by SIGHUP for a clean one, and would not restart the node
			defer onHangup(func() { log.Warn("SIGHUP has no effect; restart the node to change its settings") })()
		}
		heap := cfg.Budget().Heap
		debug.SetMemoryLimit(heap)
		cfg.Env.OwnsProcess = true
		cfg.OnTick = tuneRuntime()
		// The collector runs when the heap has doubled, and delays records by some milliseconds each time. What a small node has doubles
		// several times a second; with this beside it, which is never touched and so takes no memory, it has room for more garbage first.
		ballast := make([]byte, min(heap/32, mostBallast))
		defer runtime.KeepAlive(ballast)
		return ports.run(cfg.Join, func() error { return a.serve(c.Context(), cfg, o, log) })
	}
	return c
}

func serveFlags(f *pflag.FlagSet, cfg *node.Config, o *serveOptions) {
	f.SortFlags = false
	f.StringVar(&cfg.DataDir, "data", cfg.DataDir, "data directory of the node; created if missing")
	f.StringVar(&cfg.Listen, "listen", cfg.Listen, "HOST:PORT to listen on for gRPC clients and peers; port 0 picks a free port")
	f.StringVar(&cfg.Gossip, "gossip", cfg.Gossip, "HOST:PORT to listen on for gossip between nodes")
	f.StringVar(&cfg.HTTP, "http", cfg.HTTP, "HOST:PORT to listen on for the web console, /healthz, /readyz and /metrics")
	f.StringSliceVar(&cfg.ConsoleHosts, "console-host", nil, "host name that browsers may use for the console, in addition to localhost, IP addresses and the machine's own name; may be repeated")
	f.StringSliceVar(&cfg.HTTPOrigins, "http-origin", nil, "URL of a site whose pages may use /sql and /subscribe, such as https://app.example.com; may be repeated")
	f.StringVar(&cfg.PG, "pg", cfg.PG, "HOST:PORT to listen on for PostgreSQL clients (default "+node.DefaultPG+", or a free port if that is in use)")
	f.StringVar(&cfg.Kafka, "kafka", cfg.Kafka, "HOST:PORT to listen on for Kafka clients (default "+node.DefaultKafka+", or a free port if that is in use)")
	f.StringVar(&cfg.KafkaAdvertise, "kafka-advertise", cfg.KafkaAdvertise, "HOST:PORT that this node advertises to Kafka clients (default: the --kafka address, with the host from --advertise)")
	f.StringVar(&cfg.Advertise, "advertise", cfg.Advertise, "host name or IP address at which other machines reach this node (default: the listen address, or the machine's private address if listening on all interfaces)")
	f.StringSliceVar(&cfg.Join, "join", nil, "gossip address of any node in the cluster to join; may be repeated")
	f.StringVar(&cfg.AdminPassword, "admin-password-file", "", "file with the password of the superuser admin; turns authentication on, and has no effect once that is on (default $MILLRACE_ADMIN_PASSWORD_FILE)")
	f.StringVar(&cfg.Certs, "certs", "", "directory with the node's certificates, as created by millrace certs; TLS is off without it")
	f.Var(&cfg.TLS, "tls", "TLS mode with --certs: require (TLS on all ports) or prefer (also accept plaintext, while a running cluster migrates to TLS)")
	f.Lookup("tls").DefValue = certs.Require.String()
	f.BoolVar(&cfg.Insecure, "insecure", false, "allow other machines to reach a cluster without TLS certificates or authentication")
	f.StringVar(&cfg.Name, "name", cfg.Name, "name of the node (default: host name and gRPC port)")
	f.StringVar(&cfg.Zone, "zone", cfg.Zone, "failure domain of the node; the replicas of a partition are spread across zones")
	f.Float64Var(&cfg.Weight, "weight", cfg.Weight, "share of the partitions that the node gets, relative to the other nodes")
	f.DurationVar(&cfg.ReplaceAfter, "replace-after", cfg.ReplaceAfter, "how long a node may be unreachable before its replicas are rebuilt on other nodes; use the same on all nodes")
	f.IntVar(&cfg.Partitions, "partitions", cfg.Partitions, "number of partitions; used only when this node creates the cluster; without this flag, the cluster adds partitions as nodes join")
	f.IntVar(&cfg.Replicas, "replicas", cfg.Replicas, "target number of replicas of each partition; used only when this node creates the cluster")
	f.StringVar(&o.config, "config", os.Getenv(configEnv), "TOML configuration file whose keys are the names of these flags (default $"+configEnv+")")
	f.Lookup("config").DefValue = ""
	f.Var((*byteSize)(&cfg.MaxRecordBytes), "max-record", "maximum size of a record")
	f.Var((*byteSize)(&cfg.MaxMessageBytes), "max-message", "maximum size of a gRPC message")
	f.IntVar(&cfg.MaxConnections, "max-connections", cfg.MaxConnections, "maximum number of connections to the gRPC port")
	f.IntVar(&cfg.MaxPGConnections, "pg-connections", cfg.MaxPGConnections, "maximum number of PostgreSQL client connections")
	f.IntVar(&cfg.MaxKafkaConnections, "kafka-connections", cfg.MaxKafkaConnections, "maximum number of Kafka client connections")
	f.DurationVar(&cfg.EvaluationInterval, "evaluation-interval", cfg.EvaluationInterval, "default interval of Prometheus rules, and default step of PromQL subqueries; use the same on all nodes")
	f.StringSliceVar(&cfg.ExternalLabels, "external-label", nil, "NAME=VALUE of a label for the notifications of Prometheus rules; may be repeated; use the same on all nodes")
	f.DurationVar(&cfg.MaxStaleness, "max-staleness", cfg.MaxStaleness, "maximum age of the data that the node returns while it is isolated from the cluster")
	f.DurationVar(&cfg.StatementTimeout, "statement-timeout", cfg.StatementTimeout, "maximum time that a statement waits for the tick that it must read")
	f.Var((*byteSize64)(&cfg.CacheBytes), "cache", "part of --memory for the storage block caches; 0 means 1/32 of --memory")
	f.DurationVar(&cfg.ArchiveGrace, "archive-grace", cfg.ArchiveGrace, "how long a segment stays in the archive after retention or DROP has removed its records")
	f.Var((*byteSize64)(&cfg.CopyRate), "copy-rate", "maximum bytes per second that the node sends to move partitions, or to archive existing history; 0 means no limit")
	f.Var((*byteSize64)(&cfg.CompactBytes), "compact", "size at which the log of a table or of a coordinator's journal is compacted in one partition; 0 disables the compaction of tables")
	f.Var((*byteSize64)(&cfg.ShipRate), "ship-rate", "maximum bytes per second of view state that the node sends to other replicas")
	f.Var((*byteSize64)(&cfg.ScrubRate), "scrub-rate", "maximum bytes per second that the node reads to verify its data; background scrubs are usually slower")
	f.Float64Var(&cfg.VerifyCPU, "verify-cpu", cfg.VerifyCPU, "percent of one core that the node may use on average to verify views in the background; 0 disables that")
	f.DurationVar(&cfg.VerifyInterval, "verify-interval", cfg.VerifyInterval, "minimum time between two background verifications of a view, and before the first one")
	f.IntVar(&cfg.CopiesPerNode, "copies", cfg.CopiesPerNode, "number of partitions that each node copies concurrently when partitions move")
	f.Var((*byteSize64)(&cfg.Memory), "memory", "total memory budget of the process; 0 means 1/4 of the machine's or cgroup's memory, but at least the smaller of 1 GiB and 3/4 of that memory")
	f.Var((*byteSize64)(&cfg.DiskReserve), "disk-reserve", "free disk space below which the node rejects appends; 0 disables the reserve")
	f.Var((*byteSize64)(&cfg.InFlightBytes), "in-flight", "part of --memory for appends that are waiting for the disk or for replicas; 0 means 1/64 of --memory, up to 64 MiB")
	f.Var((*byteSize64)(&cfg.IngestBytes), "ingest-memory", "part of --memory for the pending appends of all clients; 0 means 1/16 of --memory, up to 256 MiB")
	f.Var((*byteSize64)(&cfg.ConnInFlightBytes), "conn-in-flight", "part of --ingest-memory that one connection may use; 0 means 16 MiB, or --ingest-memory if that is smaller")
	f.Var((*byteSize64)(&cfg.QueryMemoryBytes), "query-memory", "part of --memory for the rows of one ad hoc statement; 0 means 1/10 of --memory")
	f.Var((*byteSize64)(&cfg.QueriesBytes), "query-memory-total", "part of --memory for the rows of all ad hoc statements together; 0 means up to 1/5 of --memory")
	f.Var((*byteSize)(&cfg.MaxStatementBytes), "max-statement", "maximum size of a SQL text")
	f.IntVar(&cfg.MaxReaders, "max-readers", cfg.MaxReaders, "maximum number of concurrent stream reads and subscriptions")
	f.IntVar(&cfg.MaxSubscribers, "max-subscribers", cfg.MaxSubscribers, "maximum number of subscriptions to queries and over HTTP, which share readers; if only --max-readers is set, its value applies")
	f.BoolVar(&cfg.PProf, "pprof", cfg.PProf, "serve /debug/pprof and /debug/keys on the HTTP address")
	f.StringVar(&cfg.Traces, "traces", "", "URL of an OpenTelemetry collector to send traces to, such as http://127.0.0.1:4318")
	f.Float64Var(&cfg.TraceShare, "trace-share", cfg.TraceShare, "fraction of ticks to trace, from 0 to 1; must be the same on all nodes")
	f.StringVar(&o.logLevel, "log-level", "info", "minimum level of log messages: debug, info, warn or error")
	f.StringVar(&o.logFormat, "log-format", "text", "format of log messages: text or json")
	// For programs that start nodes for a while, such as the demo.
	f.BoolVar(&o.ephemeral, "ephemeral", false, "stop when stdin is closed, then remove the data directory, and its parent if that is empty")
	f.Lookup("ephemeral").Hidden = true
	f.BoolVar(&o.supervised, "supervised", false, "stop when stdin is closed, and choose other ports if the defaults are in use")
	f.Lookup("supervised").Hidden = true
}

func newLogger(out io.Writer, o serveOptions) (*slog.Logger, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(o.logLevel)); err != nil {
		return nil, usagef("--log-level %q: use debug, info, warn or error", o.logLevel)
	}
	options := &slog.HandlerOptions{Level: level}
	switch o.logFormat {
	case "text":
		options.ReplaceAttr = errorText
		return slog.New(slog.NewTextHandler(out, options)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(out, options)), nil
	}
	return nil, usagef("--log-format %q: use text or json", o.logFormat)
}

// errorText has an error in a log as its text alone: those of the stores print a stack trace of several KiB otherwise.
func errorText(_ []string, a slog.Attr) slog.Attr {
	if err, ok := a.Value.Any().(error); ok {
		a.Value = slog.StringValue(err.Error())
	}
	return a
}

func (a *app) serve(ctx context.Context, cfg node.Config, o serveOptions, log *slog.Logger) error {
	if o.ephemeral || o.supervised {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		go func() { // not waited for: a read from stdin can't be ended
			io.Copy(io.Discard, a.stdin)
			cancel()
		}()
	}
	ready, end := notifyStart(ctx)
	defer end()
	served := false
	err := node.Run(ctx, cfg, log, func(addr node.Addresses) error {
		served = true
		ready()
		auth := "off"
		if addr.Auth {
			auth = "on"
		}
		_, err := fmt.Fprintf(a.stdout, "millrace ready name=%s grpc=%s gossip=%s http=%s pg=%s kafka=%s auth=%s tls=%s\n",
			addr.Name, addr.GRPC, addr.Gossip, addr.HTTP, addr.PG, addr.Kafka, auth, addr.TLS)
		return err
	})
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		err = nil // as asked
	}
	// An operator asked for the removal, so a supervisor must not restart the node. Starting a removed node remains an error.
	if f, ok := errors.AsType[*fault.Error](err); ok && served && f.GetReason() == catalog.ReasonMemberRemoved {
		log.Info(f.Error())
		err = nil
	}
	if o.ephemeral {
		err = errors.Join(err, os.RemoveAll(cfg.DataDir))
		os.Remove(filepath.Dir(cfg.DataDir)) // the last of several nodes takes their common folder along; it isn't empty before
	}
	return err
}
