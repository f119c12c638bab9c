package node

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/encryption"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/httpsql"
	"github.com/millrace/millrace/service/trace"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/storage/objstore"
	"github.com/millrace/millrace/views/shipping"
)

// Config is a node's settings. DefaultConfig sets all of them except DataDir.
type Config struct {
	DataDir string // directory of the two stores; created if missing
	Env     Env    // the network, the file system and the clock

	Listen string // HOST:PORT of gRPC, for clients and peers, and of Raft; port 0 picks a free one
	Gossip string // HOST:PORT of gossip
	HTTP   string // HOST:PORT of the console, /healthz, /readyz, /metrics
	PG     string // HOST:PORT for PostgreSQL clients; empty: DefaultPG, or a free port if that is in use
	Kafka  string // HOST:PORT for Kafka clients; empty: DefaultKafka, or a free port if that is in use

	// KafkaAdvertise is the HOST:PORT that Kafka clients are given for this node. If it is empty, the Kafka port and Advertise are used.
	KafkaAdvertise string

	// Advertise is the host name or IP address at which other machines reach every port that is not on loopback. If it is empty, each port
	// advertises its listening address, or the machine's private address instead of a wildcard.
	Advertise string

	Join []string // gossip addresses of peers; none: bootstrap a new cluster, or restart as a member
	Name string   // label; default: the host name and the gRPC port
	Zone string   // failure domain; replicas of a partition are spread over zones

	Weight       float64       // the node's share of the partitions, relative to the other nodes
	ReplaceAfter time.Duration // how long a node may be down before its replicas are rebuilt; the leader's setting applies

	Partitions int // partitions of a cluster that is bootstrapped here, 1 to 4096; millrace cluster grow adds more
	Replicas   int // target replication factor of a cluster that is bootstrapped here, 1 to 7

	AddsPartitions bool // a cluster that is bootstrapped here adds partitions as nodes join

	ConsoleHosts []string // host names under which the console is served, besides localhost, IP addresses and the machine's name

	EvaluationInterval time.Duration // of Prometheus rules and subqueries that specify none
	ExternalLabels     []string      // NAME=VALUE, for the alerts of Prometheus rules

	HTTPOrigins []string // the sites whose pages may use /sql and /subscribe

	// AdminPassword names a file with the password of the superuser admin, with which this node turns authentication on. Without it, admin
	// authenticates with a certificate or through the data directory.
	AdminPassword string

	// Certs is the directory with the node's certificates, as millrace certs creates it. If it is empty, no port uses TLS.
	Certs string
	// TLS selects whether the ports also accept plaintext. With Certs, Off means Require; without Certs it must be Off. See TLSMode.
	TLS certs.Mode
	// Insecure allows bootstrapping a cluster without certificates although other machines can reach it.
	Insecure bool

	PProf bool // serve /debug/pprof on HTTP

	Traces     string  // URL of an OTLP/HTTP collector; empty: no tracing
	TraceShare float64 // fraction of the ticks that are traced, 0 to 1

	Connectors connect.Connectors // the available connectors; statements that name another one fail
	// Encryption has the master keys for the data directory and the archive. It may be nil.
	Encryption *encryption.Master
	// OpenArchive returns the store for tiered storage that a URL names. The default supports directories and S3.
	OpenArchive  func(url string) (objstore.Store, error)
	ArchiveGrace time.Duration // how long a segment stays in the archive after its records have expired
	// OnTick, if not nil, is called for each tick. Ticks are infrequent only while the cluster is idle.
	OnTick func(now time.Time, resources *resource.Governor)
	// BeforeJobStep, if not nil, is called before this node runs a step of a job. It may block until its context ends.
	BeforeJobStep func(context.Context, *internalv1.Job)

	// Memory is the process's memory budget in bytes. 0 selects a quarter of the machine's memory, but at least 1 GiB. See Budget.
	Memory int64

	MaxRecordBytes   int // larger records are rejected
	MaxMessageBytes  int // of a gRPC message
	MaxConnections   int // on the gRPC port
	MaxPGConnections int // PostgreSQL clients

	MaxKafkaConnections int // Kafka clients

	MaxStaleness      time.Duration // maximum age of a result while no ticks arrive
	StatementTimeout  time.Duration // how long a statement waits for its tick before it gives up
	CopyRate          int64         // bytes per second for copying replicas to other nodes; 0: no limit
	CopiesPerNode     int           // partitions that a node copies concurrently; up to 32 if they are small
	CompactBytes      int64         // size at which a table's log in one partition is compacted; 0: never
	JoinFilterRows    int64         // from which a relation is scanned after those whose join keys can filter it; tests lower it
	SpreadRows        int64         // scanned rows from which joins and groupings use all nodes; tests lower it
	ColumnFileRows    int           // records in a full column file; tests lower it
	ShipRate          int64         // bytes per second for shipping view state to other replicas
	ScrubRate         int64         // bytes per second for verifying stored data, at most
	VerifyCPU         float64       // percent of one core for verifying views in the background; 0: none
	VerifyInterval    time.Duration // the shortest time between two such checks of a view
	InFlightBytes     int64         // appends that wait for the disk or for replicas; 0: from Budget
	IngestBytes       int64         // clients' appends in this node's memory, whatever their primary; 0: from Budget
	ConnInFlightBytes int64         // the same for one connection; 0: 16 MiB, or IngestBytes if that is less
	MaxReaders        int           // concurrent log reads and subscriptions
	MaxSubscribers    int           // concurrent subscriptions that share a reader
	DiskReserve       int64         // free bytes on the disk below which appends are rejected
	MaxStatementBytes int           // of one SQL text
	CacheBytes        int64         // block caches of both stores together; 0: from Budget
	DrainTimeout      time.Duration // how long a stopping node tries to hand its primaries over
	ShutdownTimeout   time.Duration // how long a stopping node waits for running calls
	SubscribeProgress time.Duration // longest time between two messages of a subscription
	QueryMemoryBytes  int64         // rows that one ad hoc query may hold on this node; 0: from Budget
	QueriesBytes      int64         // the same for all queries together; 0: from Budget
}

// minMessageBytes is the minimum of MaxMessageBytes: replication sends a batch of partition.Config.MaxBatchBytes in one message.
const minMessageBytes = 10 << 20

// DefaultPG is the default address for PostgreSQL clients.
const DefaultPG = "127.0.0.1:7432"

// DefaultKafka is the default address for Kafka clients, and the one that they try by default.
const DefaultKafka = "127.0.0.1:9092"

// DefaultConfig returns the settings of a node on one machine.
func DefaultConfig() Config {
	return Config{
		Listen: "127.0.0.1:7070", Gossip: "127.0.0.1:7071", HTTP: "127.0.0.1:7080", TraceShare: 0.01,
		Partitions: 8, Replicas: 3, Weight: 1, ReplaceAfter: coordinator.DefaultConfig().Detection.ReplaceAfter,
		MaxRecordBytes: 8 << 20, MaxMessageBytes: 16 << 20, MaxConnections: 10_000, MaxPGConnections: 10_000, MaxKafkaConnections: 10_000,
		CompactBytes:   partition.DefaultConfig().CompactBytes,
		ColumnFileRows: 16384,
		JoinFilterRows: 10_000,
		SpreadRows:     250_000,
		ShipRate:       shipping.DefaultConfig().BytesPerSecond,
		MaxStaleness:   10 * time.Second, StatementTimeout: 30 * time.Second, EvaluationInterval: time.Minute,
		OpenArchive: objstore.Open, ArchiveGrace: time.Minute,
		CopyRate: 64 << 20, ScrubRate: 64 << 20, CopiesPerNode: 1, VerifyCPU: 1, VerifyInterval: 10 * time.Minute,
		MaxReaders: 1000, MaxSubscribers: 20_000, DiskReserve: 512 << 20, MaxStatementBytes: syntax.MaxTextBytes,
		DrainTimeout: 3 * time.Second, ShutdownTimeout: 3 * time.Second, SubscribeProgress: 500 * time.Millisecond,
	}
}

var hostForm = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,252}$`)

var nameForm = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._:-]{0,62}$`)

// Validate checks the settings. Its errors name the command-line flags.
func (c Config) Validate() error {
	if c.DataDir == "" {
		return fault.New(fault.Invalid, "no data directory: specify one with --data DIR")
	}
	for _, a := range []struct{ flag, addr string }{
		{"--listen", c.Listen}, {"--gossip", c.Gossip}, {"--http", c.HTTP},
	} {
		if err := checkAddress(a.addr); err != nil {
			return fault.New(fault.Invalid, "%s %q: %v", a.flag, a.addr, err)
		}
	}
	if ip := net.ParseIP(c.Advertise); c.Advertise != "" && (ip == nil && !hostForm.MatchString(c.Advertise) || ip.IsUnspecified()) {
		return fault.New(fault.Invalid, "--advertise %q: use the host name or IP address at which other machines reach this one, without a port", c.Advertise)
	}
	if c.PG != "" {
		if err := checkAddress(c.PG); err != nil {
			return fault.New(fault.Invalid, "--pg %q: %v", c.PG, err)
		}
	}
	if c.MaxPGConnections < 1 {
		return fault.New(fault.Invalid, "--pg-connections %d: use 1 or more", c.MaxPGConnections)
	}
	if err := c.validateRules(); err != nil {
		return err
	}
	if err := c.validateKafka(); err != nil {
		return err
	}
	for _, a := range c.Join {
		if err := checkAddress(a); err != nil {
			return fault.New(fault.Invalid, "--join %q: %v", a, err)
		}
	}
	for _, h := range c.ConsoleHosts {
		if !hostForm.MatchString(h) {
			return fault.New(fault.Invalid, "--console-host %q: use a host name without a port", h)
		}
	}
	for _, origin := range c.HTTPOrigins {
		if httpsql.Origin(origin) == "" {
			return fault.New(fault.Invalid, "--http-origin %q: use a site's scheme and host, without a path or wildcard, such as https://app.example.com", origin)
		}
	}
	if c.Traces != "" {
		if _, err := trace.ParseURL(c.Traces); err != nil {
			return fault.New(fault.Invalid, "--traces: %v", err)
		}
	}
	if !(c.TraceShare >= 0 && c.TraceShare <= 1) {
		return fault.New(fault.Invalid, "--trace-share %v: use a fraction from 0 to 1", c.TraceShare)
	}
	if c.Name != "" && !nameForm.MatchString(c.Name) {
		return fault.New(fault.Invalid, "--name %q: use 1 to 63 letters, digits, '.', '_', ':' or '-'", c.Name)
	}
	if c.Zone != "" && !nameForm.MatchString(c.Zone) {
		return fault.New(fault.Invalid, "--zone %q: use 1 to 63 letters, digits, '.', '_', ':' or '-'", c.Zone)
	}
	if c.Partitions < 1 || c.Partitions > 4096 {
		return fault.New(fault.Invalid, "--partitions %d: use 1 to 4096", c.Partitions)
	}
	if c.CompactBytes < 0 {
		return fault.New(fault.Invalid, "--compact %d: use a number of bytes, or 0 to disable compaction", c.CompactBytes)
	}
	if c.ColumnFileRows < 1 {
		return fault.New(fault.Invalid, "ColumnFileRows is %d, but must be positive", c.ColumnFileRows)
	}
	if c.ScrubRate <= 0 {
		return fault.New(fault.Invalid, "--scrub-rate %d: use a positive number of bytes per second", c.ScrubRate)
	}
	if !(c.VerifyCPU == 0 || c.VerifyCPU >= 0.01 && c.VerifyCPU <= 100) {
		return fault.New(fault.Invalid, "--verify-cpu %v: use a percentage of one core from 0.01 to 100, or 0 to disable verification in the background", c.VerifyCPU)
	}
	if c.VerifyInterval < 100*time.Millisecond {
		return fault.New(fault.Invalid, "--verify-interval %v: use at least 100ms", c.VerifyInterval)
	}
	if c.ShipRate <= 0 {
		return fault.New(fault.Invalid, "--ship-rate %d: use a positive number of bytes per second", c.ShipRate)
	}
	if c.Replicas < 1 || c.Replicas > 7 {
		return fault.New(fault.Invalid, "--replicas %d: use 1 to 7", c.Replicas)
	}
	if c.MaxMessageBytes < minMessageBytes || c.MaxMessageBytes > 1<<30 {
		return fault.New(fault.Invalid, "--max-message %d: use %dMiB to 1GiB; replication sends batches of up to %d bytes",
			c.MaxMessageBytes, minMessageBytes>>20, partition.DefaultConfig().MaxBatchBytes)
	}
	if c.MaxRecordBytes < 1 || c.MaxRecordBytes > c.MaxMessageBytes-(64<<10) {
		return fault.New(fault.Invalid, "--max-record %d: use 1 to %d bytes (64 KiB less than a message)",
			c.MaxRecordBytes, c.MaxMessageBytes-(64<<10))
	}
	if err := c.validateLimits(); err != nil {
		return err
	}
	if err := c.validateTLS(); err != nil {
		return err
	}
	if c.ArchiveGrace < 100*time.Millisecond || c.ArchiveGrace > 365*24*time.Hour {
		return fault.New(fault.Invalid, "--archive-grace %v: use a duration between 100ms and a year", c.ArchiveGrace)
	}
	if c.CopyRate < 0 || c.CopyRate > 0 && c.CopyRate < 64<<10 {
		return fault.New(fault.Invalid, "--copy-rate %d: use 64 KiB per second or more, or 0 for no limit", c.CopyRate)
	}
	if !(c.Weight >= 0.001 && c.Weight <= 1000) { // also NaN
		return fault.New(fault.Invalid, "--weight %v: use 0.001 to 1000", c.Weight)
	}
	if c.ReplaceAfter < time.Second {
		return fault.New(fault.Invalid, "--replace-after %v: use at least 1s", c.ReplaceAfter)
	}
	if c.CopiesPerNode < 1 || c.CopiesPerNode > 64 {
		return fault.New(fault.Invalid, "--copies %d: use 1 to 64", c.CopiesPerNode)
	}
	return nil
}

// validateKafka checks the settings of the Kafka server.
func (c Config) validateKafka() error {
	if c.Kafka != "" {
		if err := checkAddress(c.Kafka); err != nil {
			return fault.New(fault.Invalid, "--kafka %q: %v", c.Kafka, err)
		}
	}
	if c.MaxKafkaConnections < 1 {
		return fault.New(fault.Invalid, "--kafka-connections %d: use 1 or more", c.MaxKafkaConnections)
	}
	if c.KafkaAdvertise == "" {
		return nil
	}
	host, port, err := net.SplitHostPort(c.KafkaAdvertise)
	if n, perr := strconv.Atoi(port); err != nil || perr != nil || n < 1 || n > 65535 {
		return fault.New(fault.Invalid, "--kafka-advertise %q: use the HOST:PORT at which clients reach this node", c.KafkaAdvertise)
	}
	if ip := net.ParseIP(host); ip == nil && !hostForm.MatchString(host) || ip != nil && ip.IsUnspecified() {
		return fault.New(fault.Invalid, "--kafka-advertise %q: use the host name or IP address at which clients reach this machine", c.KafkaAdvertise)
	}
	return nil
}

// validateLimits checks the resource limits.
func (c Config) validateLimits() error {
	if err := c.validateMemory(); err != nil {
		return err
	}
	c.fill()
	largest := int64(partition.DefaultConfig().MaxBatchBytes)
	switch {
	case c.MaxConnections < 16:
		return fault.New(fault.Invalid, "--max-connections %d: use 16 or more, because other nodes also need connections", c.MaxConnections)
	case c.InFlightBytes < largest:
		return fault.New(fault.Invalid, "--in-flight %d: use %d bytes or more, the largest batch", c.InFlightBytes, largest)
	case c.ConnInFlightBytes < 64<<10:
		return fault.New(fault.Invalid, "--conn-in-flight %d: use 64 KiB or more", c.ConnInFlightBytes)
	case c.IngestBytes < c.ConnInFlightBytes:
		return fault.New(fault.Invalid, "--ingest-memory %d: use no less than --conn-in-flight, %d", c.IngestBytes, c.ConnInFlightBytes)
	case c.MaxReaders < 1:
		return fault.New(fault.Invalid, "--max-readers %d: use 1 or more", c.MaxReaders)
	case c.MaxSubscribers < 1:
		return fault.New(fault.Invalid, "--max-subscribers %d: use 1 or more", c.MaxSubscribers)
	case c.DiskReserve < 0 || c.DiskReserve > 0 && c.DiskReserve < 1<<20:
		return fault.New(fault.Invalid, "--disk-reserve %d: use 1 MiB or more, or 0 for no reserve", c.DiskReserve)
	case c.MaxStatementBytes < 1<<10 || c.MaxStatementBytes > syntax.MaxTextBytes:
		return fault.New(fault.Invalid, "--max-statement %d: use 1 KiB to %d bytes", c.MaxStatementBytes, syntax.MaxTextBytes)
	case c.QueryMemoryBytes < 1<<20:
		return fault.New(fault.Invalid, "--query-memory %d: use 1 MiB or more", c.QueryMemoryBytes)
	case c.QueriesBytes < c.QueryMemoryBytes:
		return fault.New(fault.Invalid, "--query-memory-total %d: use no less than --query-memory, %d", c.QueriesBytes, c.QueryMemoryBytes)
	}
	return nil
}

func checkAddress(a string) error {
	_, port, err := net.SplitHostPort(a)
	if err != nil {
		return fmt.Errorf("want HOST:PORT")
	}
	if _, err := net.LookupPort("tcp", port); err != nil {
		return fmt.Errorf("invalid port %q", port)
	}
	return nil
}

// Addresses are the addresses that a node has bound.
type Addresses struct {
	Name, GRPC, Gossip, HTTP, PG, Kafka string

	Auth bool       // authentication is on
	TLS  certs.Mode // whether the ports accept or require TLS
}

// TLSMode returns the effective TLS mode of the node's ports.
func (c Config) TLSMode() certs.Mode {
	switch {
	case c.Certs == "":
		return certs.Off
	case c.TLS == certs.Off:
		return certs.Require
	}
	return c.TLS
}

func (c Config) validateTLS() error {
	if c.Certs == "" && c.TLS != certs.Off {
		return fault.New(fault.Invalid, "--tls %s requires certificates: create them with millrace certs DIR --host NAME, and add --certs DIR", c.TLS)
	}
	if c.Certs != "" && c.Insecure {
		return fault.New(fault.Invalid, "--insecure cannot be combined with --certs; use --tls prefer while clients migrate to TLS")
	}
	return nil
}
