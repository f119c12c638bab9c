package txn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/rowlocks"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/plancache"
	"github.com/millrace/millrace/sql/sqltest"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/views"
	"github.com/millrace/millrace/views/store"
)

// fakeNode runs sessions with the real planner and gateway over one table in memory, t (id, n). A tick closes only when a read needs it or the test
// says so, so the table's rows normally lag behind its log. Only one statement may run at a time.
type fakeNode struct {
	Leader // the embedded interfaces are nil, and stand for the methods that no test needs
	Committer
	Appender

	t       *testing.T
	applied catalogcache.Applied
	written reading.Written
	engine  *Engine
	table   *sql.Object

	reaching   sync.Mutex // a statement asks about its inputs concurrently
	open       ids.Tick   // stamps the writes; all earlier ticks are readable
	versions   map[int64][]rowVersion
	changedAt  map[uint64]ids.Tick // by the hash of a key, or by a claim
	termBegan  ids.Tick            // the primaries treat all rows as changed up to this tick
	producedAt ids.Tick            // of the last batch without keys

	// beforeCommit, if not nil, runs before each attempt to commit. An error rejects the attempt.
	beforeCommit func() error
	// These mistakes are planted by the model test.
	confirmsAll, acceptsAll bool

	counts fakeCounts
}

// fakeCounts counts what the sessions have asked for.
type fakeCounts struct {
	ordinary int // ordinary snapshots that speed up the ticks
	oneTick  int // ordinary snapshots that ask for one tick
	commits  int // attempts
}

type rowVersion struct {
	tick    ids.Tick
	n       int64
	deleted bool
}

const fakePartitions = 2

// withNode runs a test in virtual time, with a table that has the rows (1, 10), (2, 20) and (3, 30).
func withNode(t *testing.T, test func(*testing.T, *fakeNode)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := &fakeNode{t: t, versions: map[int64][]rowVersion{}, changedAt: map[uint64]ids.Tick{}}
		n.open = ids.Tick(time.Now().UnixMicro()) / ids.TickStep * ids.TickStep
		n.applied.Follow(n, time.Now())
		n.createTable()
		n.startEngine()
		for id := int64(1); id <= 3; id++ {
			n.put(id, 10*id)
		}
		n.closeTick()
		test(t, n)
	})
}

func (n *fakeNode) createTable() {
	def, err := define.TableOf(sqltest.Parse[*syntax.CreateTable](n.t, "CREATE TABLE t (id BIGINT PRIMARY KEY, n BIGINT NOT NULL)"))
	n.check(err)
	st := catalog.EmptyState()
	for i, cmd := range []*internalv1.Command{
		{Op: &internalv1.Command_Bootstrap{Bootstrap: &internalv1.Bootstrap{
			ClusterId: "c", PartitionCount: fakePartitions, Replicas: 1, Member: &internalv1.Member{Id: "a", Name: "a", Grpc: "a:1", Weight: 1},
		}}},
		{Op: &internalv1.Command_CreateTable{CreateTable: &internalv1.CreateTable{Log: &internalv1.StreamDef{Stream: def}}}},
	} {
		cmd.Version, cmd.Tick = catalog.CurrentVersion, uint64(n.open)
		st, _, err = catalog.Apply(st, uint64(i+1), cmd)
		n.check(err)
	}
	n.publish(st)
}

func (n *fakeNode) publish(st *internalv1.ClusterState) {
	c, err := catalogcache.New(st, nil, time.Now)
	n.check(err)
	n.applied.Current.Store(c)
	n.table = c.ByName["t"]
	n.closeTick()
}

func (n *fakeNode) startEngine() {
	const timeout = time.Second + time.Millisecond/2 // pauses last whole milliseconds, so it always expires during one
	memory := &reading.Memory{Each: 64 << 20, Governor: resource.NewGovernor(resource.Config{QueryBytes: 1 << 30})}
	log := slog.New(slog.DiscardHandler)
	gateway, _ := reading.New(reading.Deps{
		Self: "a", Applied: &n.applied, Views: fakeViews{node: n}, Logs: fakeLogs{node: n}, Memory: memory, Spill: &reading.Spill{}, Log: log,
		Limits:    reading.Limits{MaxStaleness: time.Minute, StatementTimeout: timeout},
		Awaits:    func() ids.Tick { n.counts.ordinary++; return 0 },
		AwaitsOne: func() ids.Tick { n.counts.oneTick++; return 0 },
		Guarded:   func(f func() error) func() error { return f },
	})
	producers := commits.NewProducers(n)
	server := commits.New(commits.Deps{Self: "a", Logs: fakeCommitLogs{node: n}, State: n.applied.State, Newest: func() ids.Tick { return n.open }, Log: log})
	n.engine = NewEngine(Config{
		Limits:  Limits{MaxRecordBytes: 1 << 20, MaxStaleness: time.Minute, StatementTimeout: timeout, TransactionBytes: 1 << 20},
		Catalog: &n.applied, Statements: plancache.New(), Gateway: gateway, Memory: memory, Written: &n.written, Leader: n, Committer: n, Appender: n,
		Producers: producers, Groups: commits.NewGroups(server, producers, &n.applied, n), Quotas: noQuotas{}, RowLocks: rowlocks.New("a", &n.applied, nil),
	})
}

func (n *fakeNode) check(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// closeTick makes all writes so far readable.
func (n *fakeNode) closeTick() {
	n.open += ids.TickStep
	n.applied.Clock.Note(n.open, n.applied.State().Index)
}

// reach closes ticks until one is readable, and returns the newest readable tick.
func (n *fakeNode) reach(tick ids.Tick) ids.Tick {
	n.reaching.Lock()
	defer n.reaching.Unlock()
	for n.open <= tick {
		n.closeTick()
	}
	return n.open - ids.TickStep
}

// expireSharedSnapshots lets the next statement by key see the ticks that have closed.
func (n *fakeNode) expireSharedSnapshots() { time.Sleep(time.Second / 10) }

// put writes a row as a session on another node does.
func (n *fakeNode) put(id, value int64) { n.store(id, rowVersion{tick: n.open, n: value}) }

func (n *fakeNode) store(id int64, v rowVersion) {
	n.versions[id] = append(n.versions[id], v)
	n.changedAt[logformat.KeyHash(recordKey(id))] = v.tick
}

func recordKey(id int64) []byte {
	return record.AppendKey(nil, []record.Value{{Type: record.BigInt, Int: id}})
}

// rowsAt returns the values of n by id.
func (n *fakeNode) rowsAt(tick ids.Tick) map[int64]int64 {
	rows := map[int64]int64{}
	for id, versions := range n.versions {
		for _, v := range versions {
			if v.tick <= tick && v.deleted {
				delete(rows, id)
			} else if v.tick <= tick {
				rows[id] = v.n
			}
		}
	}
	return rows
}

// expectRows checks the committed rows.
func (n *fakeNode) expectRows(want map[int64]int64) {
	n.t.Helper()
	if got := n.rowsAt(n.open); !maps.Equal(got, want) {
		n.t.Errorf("the table has the rows %v, want %v", got, want)
	}
}

// expectCounts checks and resets the counts.
func (n *fakeNode) expectCounts(want fakeCounts) {
	n.t.Helper()
	if n.counts != want {
		n.t.Errorf("the counts are %+v, want %+v", n.counts, want)
	}
	n.counts = fakeCounts{}
}

// onNextCommit runs f before the next attempt to commit.
func (n *fakeNode) onNextCommit(f func() error) {
	n.beforeCommit = func() error {
		n.beforeCommit = nil
		return f()
	}
}

func (n *fakeNode) changedSince(hash uint64, tick ids.Tick) bool {
	return max(n.changedAt[hash], n.termBegan, n.producedAt) > tick
}

func (n *fakeNode) Barrier(context.Context) (uint64, error)      { return n.applied.State().Index, nil }
func (n *fakeNode) LastTick() (ids.Tick, time.Time)              { return n.open, time.Now() }
func (n *fakeNode) NewestTick(context.Context) (ids.Tick, error) { return n.open, nil }
func (n *fakeNode) WantTick()                                    {}
func (n *fakeNode) RequestTick()                                 { n.closeTick() }
func (n *fakeNode) Compress(*millracev1.Batch)                   {}

// Commit implements Committer. All routes of a commit end here.
func (n *fakeNode) Commit(_ context.Context, seen ids.Tick, writes []commits.Write, claims ...commits.Claim) (commits.Result, error) {
	if n.counts.commits++; n.beforeCommit != nil {
		if err := n.beforeCommit(); err != nil {
			return commits.Result{}, err
		}
	}
	conflict := slices.ContainsFunc(claims, func(c commits.Claim) bool { return !c.Breaks && n.changedSince(c.Fact, c.Since) })
	for _, w := range writes {
		for _, b := range w.Batches {
			conflict = conflict || slices.ContainsFunc(b.Keys, func(key uint64) bool { return n.changedSince(key, w.Since) })
			if !conflict && w.ReadTick != 0 && !n.acceptsAll && slices.ContainsFunc(b.Keys, func(key uint64) bool { return max(n.changedAt[key], n.termBegan) > w.ReadTick }) {
				return commits.Result{}, fault.New(fault.Conflict, "a key was locked").WithReason(replica.ReasonContended)
			}
		}
	}
	if conflict && !n.acceptsAll {
		return commits.Result{}, fault.New(fault.Conflict, "a key has changed").WithReason(replica.ReasonChanged)
	}
	n.reach(seen - min(seen, ids.TickStep))
	for _, c := range claims {
		if c.Breaks {
			n.changedAt[c.Fact] = n.open
		}
	}
	for _, w := range writes {
		for _, b := range w.Batches {
			n.storeBatch(b.Batch)
		}
	}
	return commits.Result{Tick: n.open}, nil
}

func (n *fakeNode) storeBatch(b *millracev1.Batch) {
	dec, err := dataflow.NewDecoder(n.table.Stream, []string{"id", "n", plan.ColDeleted})
	n.check(err)
	rows := record.NewDelta(dec.Schema(), 0)
	n.check(dec.Decode(b.Payload, formats.Meta{Schema: n.table.Stream.Schema}, rows, nil))
	for i := range rows.N {
		n.store(rows.Cols[0].Ints[i], rowVersion{tick: n.open, n: rows.Cols[1].Value(i).Int, deleted: rows.Cols[2].Bools[i]})
	}
}

// Send implements commits.Sender.
func (n *fakeNode) Send(ctx context.Context, _ *streamv1.Stream, w commits.Write, seen ids.Tick, done func(*millracev1.Appended, error)) {
	res, err := n.Commit(ctx, seen, []commits.Write{w})
	done(&millracev1.Appended{Tick: uint64(res.Tick)}, err)
}

// fakeCommitLogs receives the transactions that pass through commits.Groups.
type fakeCommitLogs struct {
	commits.Logs
	node *fakeNode
}

func (l fakeCommitLogs) AppendTogether(reqs []partition.AppendRequest, done func([]replica.AppendResult, error)) bool {
	var writes []commits.Write
	for _, r := range reqs {
		writes = append(writes, commits.Write{Since: r.UnchangedSince, Batches: []commits.Batch{{Batch: r.Batch, Keys: r.Keys}}})
	}
	res, err := l.node.Commit(context.Background(), reqs[0].SeenTick, writes)
	done(slices.Repeat([]replica.AppendResult{{Tick: res.Tick}}, len(reqs)), err)
	return true
}

type fakeLogs struct {
	reading.Logs
	node *fakeNode
}

func (l fakeLogs) Unclosed(ids.PartitionID, time.Duration) ids.Tick { return 0 }

func (l fakeLogs) Unchanged(_ ids.PartitionID, _ ids.StreamID, _ int, key uint64, since, heard ids.Tick) bool {
	return l.node.confirmsAll || l.node.open >= heard && !l.node.changedSince(key, since)
}

type fakeViews struct {
	reading.Views
	node *fakeNode
}

func (v fakeViews) Deferred(ids.StreamID) ids.Tick { return 0 }

func (v fakeViews) ReadCopied(context.Context, ids.StreamID, ids.PartitionID, store.CopyScan) (bool, error) {
	return false, nil
}

func (v fakeViews) BeginRead(_ context.Context, _ ids.StreamID, parts []ids.PartitionID, minTick ids.Tick) ([]ids.Tick, error) {
	return slices.Repeat([]ids.Tick{v.node.reach(minTick)}, len(parts)), nil
}

// rows returns the rows at a tick that satisfy a condition.
func (v fakeViews) rows(tick ids.Tick, wanted func(id int64) bool) *record.Delta {
	d, rows := record.NewDelta(v.node.table.Columns, 0), v.node.rowsAt(tick)
	for _, id := range slices.Sorted(maps.Keys(rows)) {
		if wanted(id) {
			d.Cols[0].AppendInt(id)
			d.Cols[1].AppendInt(rows[id])
			d.N++
		}
	}
	return d
}

func (v fakeViews) PeekRow(_ ids.StreamID, _ ids.PartitionID, tick ids.Tick, key []record.Value, _ *record.Delta) (row views.Row, ok bool) {
	if d := v.rows(tick, func(id int64) bool { return id == key[0].Int }); d.N > 0 {
		row.Values = d
	}
	return row, tick < v.node.open
}

func (v fakeViews) ReadScan(_ context.Context, _ ids.StreamID, p ids.PartitionID, tick ids.Tick, scan *plan.Scan, _ bool, _ []bool, fn func(*record.Delta) error) error {
	return fn(v.rows(tick, func(id int64) bool {
		key := []record.Value{{Type: record.BigInt, Int: id}}
		return ring.Partition(record.AppendPartitionValues(nil, key), fakePartitions) == p && (len(scan.KeyPrefix) == 0 || scan.KeyPrefix[0].Int == id)
	}))
}

type noQuotas struct{ Quotas }

func (noQuotas) Charge(uint64, int64) {}

// fakeSession dispatches statements as package session does.
type fakeSession struct {
	Host
	node   *fakeNode
	auth   *authz.Principal
	names  *resolve.Resolver
	tc     *Controller
	reader *Reader
	writer *Writer
}

func (n *fakeNode) newSession() *fakeSession {
	s := &fakeSession{node: n, auth: authz.New(&n.applied, access.Node)}
	s.names = resolve.New(&n.applied, s.auth, nil)
	s.tc, s.reader, s.writer = New(n.engine, s.auth, s.names, s, s)
	return s
}

func (s *fakeSession) MarkSettings() func() { return func() {} }
func (s *fakeSession) EndLocalSettings()    {}
func (s *fakeSession) EndSettings(bool)     {}

func (s *fakeSession) RunNested(ctx context.Context, st syntax.Statement, out result.Output) (string, error) {
	if err := errors.Join(s.tc.CheckNotFailed(st), s.tc.JoinImplicit(ctx, st)); err != nil {
		return "", err
	}
	switch st := st.(type) {
	case *syntax.Select:
		return s.reader.Query(ctx, st, out)
	case *syntax.Insert:
		return s.writer.Insert(ctx, st, out)
	case *syntax.Transaction:
		return s.tc.Execute(ctx, st, out)
	}
	return s.writer.Change(ctx, st, out)
}

// run returns the sorted rows of a query, such as "1=10 2=20", the tag of another statement, or the outcomeOf an error.
func (s *fakeSession) run(text string, params ...int) string {
	s.node.t.Helper()
	parsed, err := s.node.engine.statements.ParseToRun(&parser.Parser{Names: s.names}, text)
	s.node.check(err)
	st := parsed[0]
	if len(params) > 0 {
		var values []record.Value
		for _, p := range params {
			values = append(values, record.Value{Type: record.BigInt, Int: int64(p)})
		}
		st = compile.WithValues(st, values)
	}
	var rows []string
	tag, err := s.RunNested(s.node.t.Context(), st, result.Rows(func(d *record.Delta) {
		for i := range d.N {
			var values []string
			for k := range d.Cols {
				values = append(values, fmt.Sprint(d.Cols[k].Value(i).Int))
			}
			rows = append(rows, strings.Join(values, "="))
		}
	}))
	defer s.tc.ReleaseRows()
	if err != nil {
		s.tc.Fail()
		return outcomeOf(err)
	}
	s.tc.RecordImplicit(st, tag, len(rows) > 0)
	if _, isQuery := st.(*syntax.Select); isQuery {
		slices.Sort(rows)
		return strings.Join(rows, " ")
	}
	return tag
}

// outcomeOf returns the SQLSTATE of an error, or its reason if it has none.
func outcomeOf(err error) string {
	if e, ok := errors.AsType[*fault.Error](err); ok && e.SQLState != "" {
		return e.SQLState
	}
	return cmp.Or(fault.ReasonOf(err), err.Error())
}

// expect runs a statement, and checks the result of run.
func (s *fakeSession) expect(text, want string, params ...int) {
	s.node.t.Helper()
	if got := s.run(text, params...); got != want {
		s.node.t.Fatalf("%s with %v returned %q, want %q", text, params, got, want)
	}
}

// compiledCount returns the number of statements that the session has compiled.
func (s *fakeSession) compiledCount() (n int) {
	for _, c := range s.reader.compiled.of {
		if c != nil {
			n++
		}
	}
	return n
}
