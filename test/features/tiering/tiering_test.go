package tiering_test

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/fakes3"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/s3test"
	"github.com/millrace/millrace/test/kit/systems"
)

// readEverywhere moves an existing history to an archive, and reads it back through every interface.
func readEverywhere(r *rig, url string) {
	t := r.t
	r.produce(6 * perMiB)
	contains(t, r.run(0, "cluster", "archive", "--addr", r.GRPC), "has no archive")
	bytes := r.stream("bytes")
	r.run(0, "cluster", "archive", url, "--addr", r.GRPC)
	r.awaitEviction()
	if r.stream("bytes") != bytes || r.stream("records") != r.records || r.stream("archived_bytes") < bytes/2 {
		t.Errorf("of %d bytes: %v", bytes, r.Show("SHOW STREAMS"))
	}
	r.Restart()
	r.expectAll()
	r.consume(r.kafka(kgo.ConsumeTopics("events")), 0, r.records)
	if r.Metric(`millrace_memory_used_bytes{part="archive"}`) == 0 {
		t.Error("the fetched blocks are not counted")
	}
	if lines := strings.Count(r.run(0, "read", "events", "--addr", r.GRPC), "\n"); lines != r.records {
		t.Errorf("millrace read prints %d of %d records", lines, r.records)
	}
	r.SQL("CREATE MATERIALIZED VIEW totals AS SELECT count(pad) AS n, sum(id) AS ids FROM events")
	r.produce(10)
	r.Await("SELECT * FROM totals", r.total())
}

func filesIn(t testing.TB, dir, suffix string) (names []string) {
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && strings.HasSuffix(path, suffix) {
			names = append(names, path)
		}
		return nil // files may be deleted meanwhile
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

func TestDirectory(t *testing.T) {
	t.Parallel()
	r, dir := newRig(t), filepath.Join(t.TempDir(), "archive")
	readEverywhere(r, dir)
	var mu sync.Mutex
	written := map[string]bool{}
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) {
		body, _ := io.ReadAll(req.Body)
		mu.Lock()
		defer mu.Unlock()
		for _, id := range regexp.MustCompile(`"id":\d+`).FindAll(body, -1) {
			written[string(id)] = true
		}
	}))
	defer hook.Close()
	r.SQL("CREATE SINK copied AS SELECT id FROM events WITH (connector = 'webhook', url = '%s')", hook.URL)
	process.Eventually(t, func() error {
		mu.Lock()
		defer mu.Unlock()
		if len(written) != r.records {
			return fmt.Errorf("the sink has written %d of %d records", len(written), r.records)
		}
		return nil
	})
	r.SQL("DROP SINK copied")

	// The archive can move only to a copy of itself.
	moved := dir + "2"
	contains(t, r.run(1, "cluster", "archive", moved, "--addr", r.GRPC), "copy the contents of "+dir)
	if err := os.CopyFS(moved, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	contains(t, r.run(0, "cluster", "archive", moved, "--addr", r.GRPC, "--json"), `"url":"`+moved+`"`)
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	r.Restart()
	r.expectAll()

	r.SQL("DROP STREAM events CASCADE")
	process.Eventually(t, func() error {
		if left := filesIn(t, moved, ".segment"); len(left) > 0 {
			return fmt.Errorf("left: %v", left)
		}
		return nil
	})
}

func TestSystemS3(t *testing.T) {
	b, r := s3test.NewBucket(t, systems.Shared(t, "s3")), newRig(t)
	url := fmt.Sprintf("s3://%s/prod?endpoint=%s", b.Name, b.URL)
	contains(t, r.run(1, "cluster", "archive", url, "--addr", r.GRPC), "was not set", "keys")
	r.Env = append(s3test.Isolation(), "AWS_ACCESS_KEY_ID="+b.AccessKey, "AWS_SECRET_ACCESS_KEY="+b.SecretKey)
	r.Restart()
	readEverywhere(r, url)
	r.run(0, "backup", url, "--addr", r.GRPC)
	r.restored(url).expectAll()
}

func TestSystemHDFS(t *testing.T) {
	url := systems.Shared(t, "hdfs").Get("HDFS_URL") + fmt.Sprint("/archive", time.Now().UnixNano())
	r := newRig(t)
	readEverywhere(r, url)
	r.run(0, "backup", url, "--addr", r.GRPC)
	r.restored(url).expectAll()
}

func TestOptions(t *testing.T) {
	t.Parallel()
	r := coldRig(t, 4)
	r.SQL("ALTER STREAM events SET (local_retention = '90 minutes', archive = false)")
	contains(t, fmt.Sprint(r.SQL("SHOW CREATE STREAM events")), "local_retention = '01:30:00', archive = false")
	admin := kadm.NewClient(r.kafka())
	described, err := admin.DescribeTopicConfigs(t.Context(), "events")
	if err != nil {
		t.Fatal(err)
	}
	configs := map[string]string{}
	for _, c := range described[0].Configs {
		configs[c.Key] = c.MaybeValue()
	}
	if configs["local.retention.ms"] != "5400000" || configs["remote.storage.enable"] != "false" {
		t.Errorf("the topic has %v", configs)
	}
	r.produce(4 * perMiB)
	r.expectAll()
	if local := r.stream("local_bytes"); local < 4<<20 {
		t.Errorf("%d bytes are local without uploads", local)
	}
	set := []kadm.AlterConfig{{Name: "remote.storage.enable", Value: kadm.StringPtr("true")}, {Name: "local.retention.ms", Value: kadm.StringPtr("1")}}
	if _, err := admin.AlterTopicConfigs(t.Context(), set, "events"); err != nil {
		t.Fatal(err)
	}
	r.awaitEviction()
	for sql, want := range map[string]string{
		"ALTER STREAM events SET (archive = 's3://bucket')":                       "malformed archive",
		"CREATE STREAM s (id BIGINT) WITH (local_retention = 'soon')":             "soon",
		"CREATE STREAM s (id BIGINT) WITH (topic = 'events', archive = false)":    "does not apply",
		"CREATE TABLE t (id BIGINT PRIMARY KEY) WITH (local_retention = '1 day')": "local_retention",
	} {
		_, err := r.Try(sql)
		contains(t, fmt.Sprint(err), want)
	}
	r.SQL("TRUNCATE events")
	r.Await(totalQuery, "[[0 "+process.Null+"]]")
	r.awaitSegments(0)
}

func TestArchiveDown(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	r := coldRig(t, 6)
	cold := r.records
	r.SQL("CREATE STREAM other (id BIGINT); CREATE MATERIALIZED VIEW others AS SELECT count(*) AS n FROM other")
	r.Stop() // a kill could undo the last evictions
	r.s3.Set(fakes3.Faults{Hangs: true})
	r.Restart()
	r.produce(4 * perMiB)
	// A new view waits for its history without delaying a live one, and a cold partition does not delay a hot one in the same fetch.
	r.SQL("CREATE MATERIALIZED VIEW totals AS SELECT count(pad) AS n, sum(id) AS ids FROM events")
	r.SQL("INSERT INTO other VALUES (1)")
	r.Await("SELECT * FROM others", "[[1]]")
	mixed := r.kafka(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"events": {0: kgo.NewOffset().AtStart(), 1: kgo.NewOffset().At(int64(cold / 2))}}))
	ctx, cancel := context.WithTimeout(t.Context(), process.Timeout)
	defer cancel()
	if records := mixed.PollFetches(ctx).Records(); len(records) == 0 || records[0].Partition != 1 {
		t.Fatalf("%d records of the hot partition", len(records))
	}
	mixed.Close()

	r.s3.Set(fakes3.Faults{Down: true})
	waiting := r.kafka(kgo.ConsumeTopics("events"))
	_, err := r.Try(totalQuery)
	contains(t, fmt.Sprint(err), "archived records cannot be read now")
	contains(t, r.problem("archive_behind", true), "SlowDown")
	contains(t, r.run(0, "cluster", "archive", "--addr", r.GRPC), "SlowDown")

	r.s3.Set(fakes3.Faults{Delay: 20 * time.Millisecond})
	r.consume(waiting, 0, r.records)
	r.Await("SELECT * FROM totals", r.total())
	r.expectAll()
	r.problem("archive_behind", false)
}

func TestDamagedSegment(t *testing.T) {
	t.Parallel()
	r := coldRig(t, 6)
	r.Stop() // a kill could undo the last evictions, and the node would then repair the segment
	name := r.s3.Segments()[0]
	original := r.s3.Replace(name, nil)
	changed := slices.Clone(original)
	changed[len(changed)/2] ^= 1 // in the column that the query reads
	for _, content := range [][]byte{nil, changed, original[:50]} {
		r.s3.Replace(name, content)
		r.Restart()
		process.Eventually(t, func() error {
			rows, err := r.Try(totalQuery)
			if err == nil {
				t.Fatalf("the query returns %v", rows)
			}
			if !strings.Contains(err.Error(), "damaged in the archive") {
				return err
			}
			return nil
		})
		contains(t, r.problem("archive_damaged", true), "offsets 0 to", "stream events, partition 0", name)
	}
	r.produce(10) // the replica is unharmed
	contains(t, r.run(1, "backup", t.TempDir(), "--addr", r.GRPC), "would be incomplete")
	r.s3.Replace(name, original)
	r.expectAll()
	r.problem("archive_damaged", false)
}

func TestKillsDuringUploads(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	r := newRig(t)
	r.run(0, "cluster", "archive", r.s3.URL(), "--addr", r.GRPC)
	for round := range systems.Steps(t, 3) {
		stored, killed := make(chan struct{}), make(chan struct{})
		var once sync.Once
		r.s3.Set(fakes3.Faults{Stored: func(string) {
			once.Do(func() { close(stored) })
			if round%2 == 0 { // otherwise the kill races with the segment's entry and its eviction
				<-killed
			}
		}})
		r.produce(3 * perMiB)
		<-stored
		r.Kill()
		close(killed)
		r.Restart()
		r.expectAll()
	}
	r.awaitEviction()
	r.Restart()
	r.consume(r.kafka(kgo.ConsumeTopics("events")), 0, r.records)
	r.SQL("DROP STREAM events")
	r.awaitSegments(0)
}

func TestSeekByTime(t *testing.T) {
	t.Parallel()
	r := coldRig(t, 4)
	first := r.records
	middle := time.Now().Add(time.Millisecond)
	time.Sleep(time.Until(middle.Add(time.Millisecond)))
	r.produce(6 * perMiB)
	r.awaitEviction()
	admin := kadm.NewClient(r.kafka())
	for at, want := range map[time.Time]int{middle: first, time.Now().Add(time.Hour): r.records} {
		before := r.s3.RangedReads.Load()
		offsets, err := admin.ListOffsetsAfterMilli(t.Context(), at.UnixMilli(), "events")
		if requests := r.s3.RangedReads.Load() - before; err != nil || offsets["events"][0].Offset != int64(want/2) || requests > 2*3 {
			t.Errorf("%v after %d requests for two partitions, want offset %d: %v", offsets, requests, want/2, err)
		}
	}
}

func TestJoiningNodeCopiesTheTail(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	r := coldRig(t, 40, "--replicas", "2")
	second := newNode(t, "--name", "n2", "--join", r.Gossip)
	second.Restart()
	r.run(0, "cluster", "drain", "n1", "--addr", second.GRPC)
	if size := logBytes(t, second); size > 10<<20 {
		t.Errorf("the new node has %d bytes of a history of 40 MiB", size)
	}
	r.Kill()
	r.Node = second
	r.expectAll()
	r.produce(4 * perMiB)
	r.awaitEviction()
	r.consume(r.kafka(kgo.ConsumeTopics("events")), 0, r.records)
}

// TestViewStateComesFromAReplica restarts a primary without its view state, while the view's input is archived.
func TestViewStateComesFromAReplica(t *testing.T) {
	t.Parallel()
	r := newRig(t, "--replicas", "2")
	second := newNode(t, "--name", "n2", "--join", r.Gossip)
	second.Restart()
	r.run(0, "cluster", "archive", r.s3.URL(), "--addr", r.GRPC)
	r.produce(16 * perMiB)
	r.awaitEviction()
	r.SQL("CREATE MATERIALIZED VIEW totals AS SELECT mod(id, 16), count(pad) AS n, sum(id) FROM events GROUP BY 1")
	const query = "SELECT sum(n), sum(sum) FROM totals"
	r.Await(query, r.total())
	process.Eventually(t, func() error {
		for _, n := range []*process.Node{r.Node, second} {
			resp, err := http.Get("http://" + n.HTTP + "/metrics")
			if err != nil {
				return err
			}
			metrics, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			if !regexp.MustCompile(`(?m)^millrace_ship_replicas_behind\S* 0$`).Match(metrics) {
				return fmt.Errorf("a replica lacks the view's state: %v", err)
			}
		}
		return nil
	})
	r.Stop()
	second.Stop()
	if err := os.RemoveAll(filepath.Join(second.Dir, "state")); err != nil {
		t.Fatal(err)
	}
	before := r.s3.RangedBytes.Load()
	second.Launch()
	r.Restart()
	second.AwaitReady()
	r.Await(query, r.total())
	if fetched := r.s3.RangedBytes.Load() - before; fetched > 4<<20 { // a replay reads at least 7 MB
		t.Errorf("%d bytes of the archive were read", fetched)
	}
}
