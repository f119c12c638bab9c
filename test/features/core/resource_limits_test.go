package core

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/millrace/millrace/internal/testsize"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/process"
)

// memoryOf returns the most that a process ever had in memory, in MiB.
func memoryOf(t *testing.T, s *process.Node) int {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.PID()))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, "VmHWM:"); ok {
			kib, err := strconv.Atoi(strings.Fields(rest)[0])
			if err != nil {
				t.Fatal(err)
			}
			return kib >> 10
		}
	}
	t.Fatalf("no VmHWM in %s", b)
	return 0
}

// noise is a JSON record of about n bytes that doesn't compress.
func noise(n int) []byte {
	raw := make([]byte, n*3/4)
	rand.Read(raw)
	return []byte(`{"a":1,"k":"` + base64.StdEncoding.EncodeToString(raw) + `"}`)
}

// saysWhen checks that a refusal has its reason and when to come back, and returns how long that is.
func saysWhen(t *testing.T, st *grpcstatus.Status, reason string) time.Duration {
	t.Helper()
	var info *errdetails.ErrorInfo
	var retry *errdetails.RetryInfo
	for _, d := range st.Details() {
		switch d := d.(type) {
		case *errdetails.ErrorInfo:
			info = d
		case *errdetails.RetryInfo:
			retry = d
		}
	}
	if st.Code() != codes.ResourceExhausted || info.GetReason() != reason || retry.GetRetryDelay().AsDuration() <= 0 {
		t.Fatalf("%v: want ResourceExhausted, reason %s and a delay; details %v", st, reason, st.Details())
	}
	return retry.RetryDelay.AsDuration()
}

// TestOverload has 24 connections send batches of 8 MiB as fast as they can to a node with little memory for them: what it
// can't hold it refuses with a delay, its memory stays bounded, and others are served meanwhile.
func TestOverload(t *testing.T) {
	testsize.Slow(t)
	s := serve(t, "n1", "--in-flight", "16MiB", "--ingest-memory", "32MiB", "--conn-in-flight", "16MiB", "--memory", "1536MiB", "--partitions", "2")
	sql(t, s.GRPC, "CREATE STREAM heavy (a BIGINT, k TEXT) WITH (format = 'json'); CREATE STREAM light (a BIGINT) WITH (format = 'json')")
	records := rawRecords(noise(7 << 20))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var taken, refused atomic.Int64
	var wg sync.WaitGroup
	for range 24 {
		client := millracev1.NewIngestClient(plainConn(t, s.GRPC))
		wg.Go(func() {
			for ctx.Err() == nil {
				stream, err := client.AppendStream(ctx)
				if err != nil {
					continue
				}
				wg.Go(func() {
					for id := uint64(1); stream.Send(&millracev1.AppendRequest{RequestId: id, Stream: "heavy", Records: records}) == nil; id++ {
					}
				})
				for {
					resp, err := stream.Recv()
					if err != nil {
						break
					}
					if resp.Error == nil {
						taken.Add(1)
						continue
					}
					refused.Add(1)
					st := grpcstatus.FromProto(resp.Error)
					if st.Code() != codes.ResourceExhausted && st.Code() != codes.Unavailable {
						t.Errorf("refused with %v", st)
					}
				}
			}
		})
	}
	// Others get through: their requests wait for memory like all, and are small.
	for n := range 3 {
		eventuallyWithin(t, 3*stepTimeout, func() string {
			r := cli(t, strings.NewReader(fmt.Sprintf("{\"a\":%d}\n", n)), "send", "light", "--addr", s.GRPC, "--timeout", "60s")
			if r.code != 0 {
				return r.err
			}
			return ""
		})
		eventuallyWithin(t, 3*stepTimeout, func() string { // another session: its tick may be from before
			r := session(t, s.GRPC, "SELECT count(*) AS n FROM light")
			if r.code != 0 { // the overloaded node may be slower than the client's connect timeout
				return r.err
			}
			if got := fmt.Sprint(rows(t, r.out)[0]["n"]); got != strconv.Itoa(n+1) {
				return fmt.Sprintf("%s records of the light stream, not %d", got, n+1)
			}
			return ""
		})
	}
	eventuallyWithin(t, 3*stepTimeout, func() string {
		if taken.Load() < 10 {
			return fmt.Sprintf("%d batches taken, %d refused", taken.Load(), refused.Load())
		}
		return ""
	})
	cancel()
	wg.Wait()
	most := memoryOf(t, s)
	t.Logf("%d batches of 7 MiB taken, %d refused; at most %d MiB of memory", taken.Load(), refused.Load(), most)
	// Besides 32 MiB of appends, each several times on its way: a window of 2 MiB of each connection, tables in memory, and
	// the garbage that Go leaves. Without bounds it is several GiB.
	if most > 1536+256 {
		t.Errorf("the node had %d MiB in memory", most)
	}
}

// TestTooManyRows makes views of which one tick has more rows than there is memory for: they fail and say why, and other views go on
// meanwhile.
func TestTooManyRows(t *testing.T) {
	t.Parallel()
	s := serve(t, "n1", "--memory", "256MiB")
	sql(t, s.GRPC, `CREATE TABLE a (id BIGINT PRIMARY KEY); CREATE TABLE b (id BIGINT PRIMARY KEY); CREATE TABLE c (id BIGINT PRIMARY KEY);
		INSERT INTO a SELECT generate_series(1, 20000); INSERT INTO b SELECT generate_series(1, 20000);
		CREATE MATERIALIZED VIEW counted AS SELECT count(*) AS n FROM c;
		CREATE MATERIALIZED VIEW pairs AS SELECT a.id AS x, b.id AS y FROM a, b;
		CREATE MATERIALIZED VIEW series AS SELECT id, generate_series(1, 1000000000) AS n FROM a`)
	rows := 0
	eventuallyWithin(t, 5*stepTimeout, func() string {
		if r := cli(t, nil, "sql", "--addr", s.GRPC, "-c", fmt.Sprintf("INSERT INTO c VALUES (%d) ON CONFLICT DO NOTHING", rows+1)); r.code != 0 {
			return r.err
		}
		rows++
		eventually(t, func() string {
			if r := cli(t, nil, "sql", "--addr", s.GRPC, "-c", "SELECT n FROM counted"); !strings.Contains(r.out, strconv.Itoa(rows)) {
				return fmt.Sprintf("%d rows aren't counted: %s%s", rows, r.out, r.err)
			}
			return ""
		})
		if r := cli(t, nil, "sql", "--addr", s.GRPC, "-c", "SHOW VIEWS"); strings.Count(r.out, "too many rows in one tick") != 2 {
			return r.out + r.err
		}
		return ""
	})
	if most := memoryOf(t, s); most > 1536 { // else it is 3 GB for the pairs, and 8 for each of the series
		t.Errorf("the node had %d MiB in memory", most)
	}
	sql(t, s.GRPC, "DROP MATERIALIZED VIEW pairs; DROP MATERIALIZED VIEW series; CREATE MATERIALIZED VIEW pairs AS SELECT a.id AS x, b.id AS y FROM a, b")
	s.StopCleanly() // times out unless the node abandons the pairs
}

// TestBulkLoadInLittleMemory sends records that unpack to much, far faster than views work on them. No tick has more of them than views have room for.
func TestBulkLoadInLittleMemory(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	const records = 12_000
	s := serveLittle(t)
	sql(t, s.GRPC, `CREATE STREAM notes (i BIGINT, txt TEXT) WITH (format = 'json');
		CREATE MATERIALIZED VIEW newest AS SELECT i, txt FROM (SELECT *, row_number() OVER (PARTITION BY i % 100 ORDER BY i DESC) AS place FROM notes) AS ranked WHERE place = 1;
		CREATE MATERIALIZED VIEW copied AS SELECT i, txt FROM notes`)
	sendNotes(t, s, records)
	eventuallyCounts(t, s, "SELECT min(i) AS n FROM newest", records-100)
	eventuallyCounts(t, s, "SELECT count(*) AS n FROM copied", records)
}

// TestLargeTableInLittleMemory: a table's rows are built anew from its log, though they are more than one tick may be.
func TestLargeTableInLittleMemory(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	const rows = 9_000
	s := serveLittle(t, "--partitions", "1")
	sql(t, s.GRPC, "CREATE TABLE notes (i BIGINT PRIMARY KEY, txt TEXT)")
	sendNotes(t, s, rows)
	eventuallyCounts(t, s, "SELECT count(*) AS n FROM notes", rows)
	sql(t, s.GRPC, "ALTER TABLE notes ADD COLUMN seen BIGINT DEFAULT 2")
	eventuallyCounts(t, s, "SELECT sum(seen) AS n FROM notes", 2*rows)
}

// serveLittle starts a node with the least memory, whose statements wait for views that have much to do.
func serveLittle(t *testing.T, flags ...string) *process.Node {
	t.Helper()
	return serve(t, "n1", append(flags, "--memory", "256MiB", "--statement-timeout", "2m")...)
}

// sendNotes sends records of 10 KB that compress to next to nothing.
func sendNotes(t *testing.T, s *process.Node, records int) {
	t.Helper()
	var lines bytes.Buffer
	for i := range records {
		fmt.Fprintf(&lines, `{"i":%d,"txt":"%d%s"}`+"\n", i, i, strings.Repeat("x", 10_000))
	}
	if r := cli(t, &lines, "send", "notes", "--addr", s.GRPC); r.code != 0 {
		t.Fatal(r.err)
	}
}

// eventuallyCounts waits for a query's column n. A view that has failed ends the test.
func eventuallyCounts(t *testing.T, s *process.Node, query string, want int) {
	t.Helper()
	eventuallyWithin(t, 5*stepTimeout, func() string {
		if got := fmt.Sprint(one(t, s.GRPC, query)["n"]); got != strconv.Itoa(want) {
			return fmt.Sprintf("%s: %s, want %d", query, got, want)
		}
		return ""
	})
}

// TestTransactionInLittleMemory: views get all of a transaction at once. One that they have no room for is refused; the largest that is taken fits into a view that holds it once.
func TestTransactionInLittleMemory(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	s := serveLittle(t)
	sql(t, s.GRPC, `CREATE TABLE t (i BIGINT PRIMARY KEY, txt TEXT);
		CREATE MATERIALIZED VIEW firsts AS SELECT DISTINCT ON (i / 2) i, txt FROM t ORDER BY i / 2, i`)
	const each = 2_000 // rows of 4 KB
	transaction := func(statements int) string {
		text := "BEGIN;"
		for n := range statements {
			text += fmt.Sprintf("INSERT INTO t SELECT i, repeat(md5(i::text), 125) FROM generate_series(%d, %d) AS i;", n*each, (n+1)*each-1)
		}
		return text + "COMMIT"
	}
	if r := cli(t, nil, "sql", "--addr", s.GRPC, "-c", transaction(7)); !strings.Contains(r.err, "changes exceed 25 MiB") {
		t.Fatalf("%+v", r)
	}
	sql(t, s.GRPC, transaction(3))
	eventuallyCounts(t, s, "SELECT count(*) AS n FROM firsts", 3*each/2)
}

// TestAppendRefusal sends more at once than a connection may, by calls of their own: the refusal says why and when to come back.
func TestAppendRefusal(t *testing.T) {
	t.Parallel()
	s := serve(t, "n1", "--conn-in-flight", "1MiB", "--ingest-memory", "1MiB", "--partitions", "1")
	sql(t, s.GRPC, "CREATE STREAM heavy (a BIGINT, k TEXT) WITH (format = 'json')")
	client := millracev1.NewIngestClient(plainConn(t, s.GRPC))
	records := rawRecords(noise(1 << 20))
	var seen atomic.Pointer[grpcstatus.Status]
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for range 200 {
		wg.Go(func() {
			for seen.Load() == nil && ctx.Err() == nil {
				if _, err := client.Append(ctx, &millracev1.AppendRequest{Stream: "heavy", Records: records}); err != nil && ctx.Err() == nil {
					st := grpcstatus.Convert(err)
					seen.CompareAndSwap(nil, st)
				}
			}
		})
	}
	wg.Wait()
	st := seen.Load()
	if st == nil {
		t.Fatal("200 appends of 1 MiB at once, and none was refused")
	}
	saysWhen(t, st, "OVERLOADED")
}

// TestSlowReaders opens 200 subscriptions and 100 reads that never take what comes: the node holds little for them, and one
// that does take it isn't held back.
func TestSlowReaders(t *testing.T) {
	testsize.Slow(t)
	s := serve(t, "n1", "--max-readers", "301")
	sql(t, s.GRPC, "CREATE STREAM s (a BIGINT, k TEXT) WITH (format = 'json'); CREATE MATERIALIZED VIEW v AS SELECT a, k FROM s")
	before := memoryOf(t, s)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for i := range 300 {
		cc := plainConn(t, s.GRPC) // each its own: a process that hangs has one
		var err error
		if i < 200 {
			_, err = millracev1.NewSqlClient(cc).Subscribe(ctx, &millracev1.SubscribeRequest{View: "v"})
		} else {
			_, err = millracev1.NewLogClient(cc).Read(ctx, &millracev1.ReadRequest{Stream: "s", Follow: true})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, func() string {
		if n := s.Metric("millrace_readers"); n != 300 {
			return fmt.Sprintf("%v readers", n)
		}
		return ""
	})
	sub := follow(t, s.GRPC, "v")
	eventually(t, func() string {
		if n := s.Metric("millrace_readers"); n != 301 {
			return fmt.Sprintf("%v readers", n)
		}
		return ""
	})
	// One more is too many, and says so.
	over, err := millracev1.NewLogClient(plainConn(t, s.GRPC)).Read(callContext(t), &millracev1.ReadRequest{Stream: "s"})
	if err == nil {
		_, err = over.Recv()
	}
	saysWhen(t, grpcstatus.Convert(err), "TOO_MANY_READERS")
	client := millracev1.NewIngestClient(plainConn(t, s.GRPC))
	const appends, each = 400, 100 << 10
	for range appends {
		value := noise(each / 4)
		if _, err := client.Append(callContext(t), &millracev1.AppendRequest{Stream: "s", Records: rawRecords(value, value, value, value)}); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, func() string {
		sub.mu.Lock()
		defer sub.mu.Unlock()
		if n := len(sub.state); n < appends {
			return fmt.Sprintf("the subscriber has %d rows of %d", n, appends)
		}
		return ""
	})
	if n := s.Metric("millrace_readers"); n != 301 {
		t.Errorf("%v readers are left of 301", n)
	}
	grown := memoryOf(t, s) - before
	t.Logf("%d MiB went by 300 who took nothing; memory grew by %d MiB", appends*each>>20, grown)
	// 40 MiB for each of 300 would be 12 GiB. What is kept: for each some 1 MiB, and the records and rows themselves.
	if grown > 1500 {
		t.Errorf("the node's memory grew by %d MiB", grown)
	}
}

// TestDiskNearlyFull fills a small disk: appends are refused with a delay while there is room to run, all else goes on; when
// a stream is dropped there is room again, and the producer that waited goes on by itself.
func TestDiskNearlyFull(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	disk := filepath.Join(t.TempDir(), "disk")
	if err := os.Mkdir(disk, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=1100m"); err != nil {
		t.Skipf("a file system of its own can't be mounted here: %v", err)
	}
	t.Cleanup(func() { syscall.Unmount(disk, syscall.MNT_DETACH) })
	s := prepare(t, "n1", "--partitions", "2")
	s.Dir = filepath.Join(disk, "data")
	s.Restart()
	sql(t, s.GRPC, "CREATE STREAM kept (a BIGINT, k TEXT) WITH (format = 'json'); CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM kept;"+
		"CREATE STREAM bulk (a BIGINT, k TEXT) WITH (format = 'json'); CREATE TABLE rows (a BIGINT PRIMARY KEY, n BIGINT); INSERT INTO rows VALUES (1, 0)")
	sendText(t, s.GRPC, "kept", `{"a":1,"k":"x"}`+"\n")
	client := millracev1.NewIngestClient(plainConn(t, s.GRPC))
	value := noise(1 << 20)
	var refusal *grpcstatus.Status
	ctx, cancel := context.WithTimeout(t.Context(), 2*stepTimeout)
	defer cancel()
	for n := 0; refusal == nil; n++ {
		if n > 2000 {
			t.Fatal("the disk took more than it has")
		}
		if _, err := client.Append(ctx, &millracev1.AppendRequest{Stream: "bulk", Records: rawRecords(value)}); err != nil {
			if st := grpcstatus.Convert(err); st.Code() == codes.ResourceExhausted || ctx.Err() != nil {
				refusal = st
			}
		}
	}
	saysWhen(t, refusal, "DISK_FULL")
	if !strings.Contains(refusal.Message(), "--disk-reserve") {
		t.Errorf("it doesn't say what to do: %s", refusal.Message())
	}
	// Small ones are refused too: they would fill the disk all the same.
	_, err := client.Append(callContext(t), &millracev1.AppendRequest{Stream: "kept", Records: rawRecords([]byte(`{"a":2,"k":"y"}`))})
	saysWhen(t, grpcstatus.Convert(err), "DISK_FULL")
	waiting := make(chan result, 1)
	go func() {
		waiting <- cli(t, strings.NewReader(`{"a":3,"k":"z"}`+"\n"), "send", "kept", "--addr", s.GRPC, "--timeout", "110s", "--json")
	}()
	if n := fmt.Sprint(one(t, s.GRPC, "SELECT n FROM v")["n"]); n != "1" {
		t.Errorf("the view says %s", n)
	}
	if n := fmt.Sprint(one(t, s.GRPC, "SELECT count(*) AS n FROM kept")["n"]); n != "1" {
		t.Errorf("the stream says %s", n)
	}
	sql(t, s.GRPC, "CREATE STREAM another (a BIGINT) WITH (format = 'json')")
	if free := s.Metric("millrace_disk_free_bytes"); free < 256<<20 {
		t.Errorf("%v bytes are free when appends are refused", free)
	}
	if s.Metric("millrace_disk_refused_total") == 0 {
		t.Error("no refusal was counted")
	}
	for _, change := range []string{"UPDATE rows SET n = 1", "BEGIN; UPDATE rows SET n = 1; INSERT INTO kept VALUES (1, 'x'); COMMIT"} {
		begun := time.Now()
		if r := cli(t, nil, "sql", "--addr", s.GRPC, "-c", change); r.code == 0 || !strings.Contains(r.err, "--disk-reserve") || time.Since(begun) > 20*time.Second {
			t.Errorf("%s: exit %d after %v: %s", change, r.code, time.Since(begun), r.err)
		}
	}
	eventually(t, func() string { // what alerts go by
		if r := cli(t, nil, "sql", "--addr", s.GRPC, "-c", "SELECT text FROM _problems WHERE severity = 'critical'"); !strings.Contains(r.out, "the disk of node n1 is full") {
			return "_problems has " + r.out + r.err
		}
		return ""
	})
	sql(t, s.GRPC, "DROP STREAM bulk")
	r := <-waiting
	if r.code != 0 || !strings.Contains(r.out, `"acknowledged":1`) {
		t.Fatalf("the producer that waited: exit %d: %s%s", r.code, r.out, r.err)
	}
	eventually(t, func() string {
		if n := fmt.Sprint(one(t, s.GRPC, "SELECT n FROM v")["n"]); n != "2" {
			return "the view says " + n
		}
		return ""
	})
	s.StopCleanly()
}

// TestDiskFull fills a disk to the last byte, beside the node: it ends what it does, and goes on by itself once there is room, with all that it had acknowledged.
func TestDiskFull(t *testing.T) {
	t.Parallel()
	disk := filepath.Join(t.TempDir(), "disk")
	if err := os.Mkdir(disk, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=400m"); err != nil {
		t.Skipf("a file system of its own can't be mounted here: %v", err)
	}
	t.Cleanup(func() { syscall.Unmount(disk, syscall.MNT_DETACH) })
	s := prepare(t, "n1", "--partitions", "2")
	s.Dir = filepath.Join(disk, "data")
	s.Restart()
	sql(t, s.GRPC, "CREATE TABLE kept (a BIGINT PRIMARY KEY); CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM kept; INSERT INTO kept VALUES (1), (2)")
	other, err := os.Create(filepath.Join(disk, "other"))
	if err != nil {
		t.Fatal(err)
	}
	for err == nil {
		_, err = other.Write(make([]byte, 1<<20))
	}
	other.Close()
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	waits := func() string {
		alive, _ := httpGet(s.HTTP, "/healthz")
		ready, why := httpGet(s.HTTP, "/readyz")
		if alive != http.StatusOK || ready != http.StatusServiceUnavailable || !strings.Contains(why, "disk is full") {
			return fmt.Sprintf("healthz %d, readyz %d: %s", alive, ready, why)
		}
		return ""
	}
	eventually(t, waits)
	s.Kill() // as who looks after it may do: it must not be started again and again
	s.Launch()
	eventually(t, waits)
	if r := cli(t, nil, "cluster", "status", "--addr", s.GRPC); r.code == 0 || !strings.Contains(r.err, "once space is freed") {
		t.Errorf("exit %d, it doesn't say what to do: %s", r.code, r.err)
	}
	if err := os.Remove(other.Name()); err != nil {
		t.Fatal(err)
	}
	eventually(t, func() string {
		if r := cli(t, nil, "sql", "--addr", s.GRPC, "-c", "INSERT INTO kept VALUES (3) ON CONFLICT DO NOTHING"); r.code != 0 {
			return r.err
		}
		return ""
	})
	if n := fmt.Sprint(one(t, s.GRPC, "SELECT n FROM v")["n"]); n != "3" {
		t.Errorf("the view says %s", n)
	}
	s.AwaitReady()
	s.StopCleanly()
}

// TestOneDiskNearlyFull: where one node of three has hardly any room, the others lead its partitions, and producers go on.
func TestOneDiskNearlyFull(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	disk := filepath.Join(t.TempDir(), "disk")
	if err := os.Mkdir(disk, 0o755); err != nil {
		t.Fatal(err)
	}
	const size = 640 << 20 // a quarter of it is kept free
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, fmt.Sprint("size=", size)); err != nil {
		t.Skipf("a file system of its own can't be mounted here: %v", err)
	}
	t.Cleanup(func() { syscall.Unmount(disk, syscall.MNT_DETACH) })
	first := serve(t, "n1")
	full := prepare(t, "n2", "--join", first.Gossip)
	full.Dir = filepath.Join(disk, "data")
	full.Restart()
	third := serve(t, "n3", "--join", first.Gossip)
	waitInSync(t, first, 3)
	w := startTraffic(t, addresses(first, full, third)...)
	w.flows()
	primaries := func() (n int) {
		for _, p := range status(t, first.GRPC).Partitions {
			if p.Primary == "n2" {
				n++
			}
		}
		return n
	}
	if primaries() == 0 {
		t.Fatal("n2 leads nothing to begin with")
	}
	var fs syscall.Statfs_t
	if err := syscall.Statfs(disk, &fs); err != nil {
		t.Fatal(err)
	}
	filler := filepath.Join(disk, "filler") // leaves less than a quarter, but enough to follow
	if err := os.WriteFile(filler, make([]byte, int64(fs.Bavail)*fs.Bsize-size/4+8<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	eventually(t, func() string {
		if n := primaries(); n > 0 {
			return fmt.Sprintf("n2 leads %d partitions", n)
		}
		return ""
	})
	if r := cli(t, nil, "cluster", "status", "--addr", first.GRPC); !strings.Contains(r.out, "the disk of n2 is nearly full") {
		t.Errorf("cluster status: %s%s", r.out, r.err)
	}
	w.flows()
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	eventually(t, func() string {
		if primaries() == 0 {
			return "n2 leads nothing, though it has room again"
		}
		return ""
	})
	w.stop(first, full, third)
}
