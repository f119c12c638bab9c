package ingest

import (
	"context"
	"iter"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/replica"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// Limits are the settings of the append path.
type Limits struct {
	MaxRecordBytes    int           // of a record's key and value
	MaxMessageBytes   int           // of an uncompressed batch
	ConnInFlightBytes int64         // of one stream's unacknowledged appends
	StatementTimeout  time.Duration // how long an append waits for a primary
	MaxStaleness      time.Duration // how long a node without ticks still forwards appends
}

// Authorizer identifies the client of a context and checks its privileges.
type Authorizer interface {
	Who(context.Context) (access.Identity, error)
	AllowAppend(context.Context, access.Object) (underPolicies bool, err error)
	Relation(name string) access.Object
}

// Auditor records denied requests.
type Auditor interface {
	Refused(who access.Identity, action, object string, err error)
}

// KeyFinder looks up primary keys in tables; see reading.TableReader.
type KeyFinder interface {
	FindKey(ctx context.Context, log *streamv1.Stream, keys *record.Delta, current bool) (ids.Tick, []byte, error)
}

// Committer commits writes to several logs at one tick.
type Committer interface {
	Commit(ctx context.Context, seen ids.Tick, writes []commits.Write, claims ...commits.Claim) (commits.Result, error)
}

// AvroSchemas pins the schemas of Avro records to their stream before the records are appended.
type AvroSchemas interface {
	Admit(ctx context.Context, def *streamv1.Stream, values iter.Seq[[]byte]) (*streamv1.Stream, error)
	// Pin pins a schema if it is registered, and returns the stream's pinned schemas.
	Pin(ctx context.Context, stream uint64, id uint32) (*millracev1.Avro, error)
}

// Observer measures the latency of appends.
type Observer interface {
	Appended(received time.Time)
}

// Tracer records spans for appends.
type Tracer interface {
	Appended(stream string, p ids.PartitionID, res replica.AppendResult, start time.Time)
	Call(ctx context.Context, stream string) func(*millracev1.AppendResponse)
}

// Deps is what an Appender needs.
type Deps struct {
	Limits
	Self    ids.NodeID
	Applied *catalogcache.Applied
	Scope   *lifetime.Scope
	Log     *slog.Logger

	Logs      *partition.Host
	Peers     *peers.Pool
	Commits   Committer
	Admission *Admission
	Rates     *Rates

	Auth     Authorizer
	Audit    Auditor
	Keys     KeyFinder
	Policies PolicyChecker
	Avro     AvroSchemas

	Metrics  Observer
	Tracer   Tracer
	Refusals *fault.Counts // appends that were rejected before they reached a partition
}

// Appender appends records to streams and tables.
type Appender struct {
	Deps

	batcher    *batcher
	router     *router
	compressor compressor

	// open ends with Close. It outlasts Scope.Serving, so that the appends which a stopping node has accepted can follow its partitions.
	open  context.Context
	close context.CancelFunc

	began       time.Time
	forwardedAt atomic.Int64 // when another node last forwarded a batch, since began; 0: never
}

// New returns an Appender, which the caller must close.
func New(d Deps) *Appender {
	a := &Appender{Deps: d, began: time.Now()}
	a.open, a.close = context.WithCancel(context.Background())
	a.batcher = newBatcher(a)
	a.router = &router{self: d.Self, host: d.Logs, peers: d.Peers, applied: d.Applied, tracer: d.Tracer, scope: d.Scope, log: d.Log, refused: d.Refusals, maxStaleness: d.MaxStaleness, forwards: map[ids.NodeID]*forward{}}
	return a
}

// Configure receives a new catalog. It does not block.
func (ap *Appender) Configure(c *catalogcache.Snapshot) {
	ap.router.configure(c)
	ap.batcher.configure(c)
}

// Close fails the appends that are being forwarded to other nodes, and waits for them.
func (ap *Appender) Close() {
	ap.close()
	ap.router.close()
}

// forwardQuiet is many times the pause after which a node forwards a refused batch again.
const forwardQuiet = 250 * time.Millisecond

// AwaitForwarders waits until the other nodes have stopped forwarding batches to this one, or ctx ends. They learn of a handover later than this
// node, and the outcome of a batch is unknown to them if the connection closes before its refusal.
func (ap *Appender) AwaitForwarders(ctx context.Context) {
	for at := ap.forwardedAt.Load(); at != 0; at = ap.forwardedAt.Load() {
		left := time.Duration(at) + forwardQuiet - time.Since(ap.began)
		if left <= 0 || retry.Pause(ctx, left) != nil {
			return
		}
	}
}

// Place sets the key of each record and groups the records by partition.
func (ap *Appender) Place(def *streamv1.Stream, records formats.BatchBuilder) (map[ids.PartitionID]*formats.BatchBuilder, error) {
	return ap.batcher.place(def, records, ap.width(def))
}

// Compress implements commits.Placer.
func (*Appender) Compress(b *millracev1.Batch) { Compress(b, nil, 1, 0) }

// KeyExtractor lends a function that finds the key of a stream's record. The caller must call release.
func (ap *Appender) KeyExtractor(def *streamv1.Stream) (extract func([]byte) ([]byte, bool), release func(), err error) {
	return ap.batcher.extractor(def)
}

// Send sends the only batch of w to its partition's primary, without any checks. done is called once, from any goroutine.
func (ap *Appender) Send(ctx context.Context, stream *streamv1.Stream, w commits.Write, seen ids.Tick, done func(*millracev1.Appended, error)) {
	b := w.Batches[0]
	ap.router.append(ctx, appendJob{stream: stream, batch: b.Batch, seenTick: seen, since: w.Since, keys: b.Keys, done: done})
}

// AdmitAvro is AvroSchemas.Admit.
func (ap *Appender) AdmitAvro(ctx context.Context, def *streamv1.Stream, values iter.Seq[[]byte]) (*streamv1.Stream, error) {
	return ap.Avro.Admit(ctx, def, values)
}

// Claim is Admission.Claim.
func (ap *Appender) Claim(ctx context.Context, addr string, size int64) (free func(), err error) {
	return ap.Admission.Claim(ctx, addr, size)
}

// Throttle is Rates.Admit for the client of ctx.
func (ap *Appender) Throttle(ctx context.Context, size int64, most time.Duration) error {
	who, err := ap.Auth.Who(ctx)
	if err != nil {
		return err
	}
	return ap.Rates.Admit(ctx, who.Role, size, most)
}
