package push

import (
	"encoding/json"
	"flag"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/millrace/millrace/test/kit/process"
)

var (
	subscribers = flag.Int("subscribers", 200, "number of subscribers in BenchmarkSubscribers")
	rate        = flag.Int("rate", 1000, "changes per second in BenchmarkSubscribers")
	byPolicy    = flag.Bool("policy", false, "in BenchmarkSubscribers, filter by a policy and a JWT instead of a condition")
	seconds     = flag.Int("seconds", 5, "duration of the load in BenchmarkSubscribers")
)

// BenchmarkSubscribers measures the time from an append to its event, and the node's memory for each subscriber. Each subscriber filters one view
// by its own key. It runs once:
//
//	make bench-subscribers
func BenchmarkSubscribers(b *testing.B) {
	n := process.New(b, "--pprof")
	n.Env = []string{"KEY=" + signingKey}
	n.Restart()
	n.SQL(`CREATE STREAM posts (reader BIGINT, sent BIGINT);
		CREATE MATERIALIZED VIEW feed AS SELECT reader, max(sent) AS sent FROM posts GROUP BY reader`)
	anonymous, feedOf := &process.Node{HTTP: n.HTTP}, func(reader int) string { return fmt.Sprint("feed?reader=", reader) }
	if *byPolicy {
		feedOf = protectFeed(b, n)
	}
	post := func(first, count int, at time.Time) {
		var records strings.Builder
		for i := range count {
			fmt.Fprintf(&records, "{\"reader\":%d,\"sent\":%d}\n", (first+i)%*subscribers, at.UnixMicro())
		}
		if a := ask(b, n, "POST", "/ingest/posts", records.String(), "Content-Type", "application/x-ndjson"); a.status >= 300 {
			b.Errorf("append: %d %s", a.status, a.body)
		}
	}
	post(0, *subscribers, time.Now())
	liveBefore, residentBefore := memory(b, n)

	var mu sync.Mutex
	var latencies []time.Duration
	var connected, ended sync.WaitGroup
	turns := make(chan struct{}, 32) // bounds the requests that wait for the node
	const last = int64(1) << 62
	for reader := range *subscribers {
		connected.Add(1)
		turns <- struct{}{}
		ended.Go(func() {
			s, err := openEvents(b.Context(), anonymous, feedOf(reader))
			if err == nil {
				defer s.body.Close()
				_, _, err = s.event()
			}
			<-turns
			connected.Done()
			for sent := int64(0); err == nil; {
				if sent, err = nextSent(s); sent == last {
					return
				}
				mu.Lock()
				latencies = append(latencies, time.Since(time.UnixMicro(sent)))
				mu.Unlock()
			}
			b.Error(err)
		})
	}
	connected.Wait()

	// A garbage collection in this process, which has a goroutine for each subscriber, would count as the node's latency.
	runtime.GC()
	defer debug.SetGCPercent(debug.SetGCPercent(-1))

	const batchesPerSecond = 200
	cpu := metric(b, n, "/metrics", "process_cpu_seconds_total")
	var posting sync.WaitGroup
	began := time.Now()
	for i := range *seconds * batchesPerSecond {
		// Latency counts from the time at which a batch is due, so a stalled node cannot hide its delay by slowing the load.
		due := began.Add(time.Duration(i) * time.Second / batchesPerSecond)
		time.Sleep(time.Until(due))
		first := i * *rate / batchesPerSecond
		if count := (i+1)**rate/batchesPerSecond - first; count > 0 {
			turns <- struct{}{}
			posting.Go(func() {
				defer func() { <-turns }()
				post(first, count, due)
			})
		}
	}
	posting.Wait()
	cpu = metric(b, n, "/metrics", "process_cpu_seconds_total") - cpu
	live, resident := memory(b, n)
	post(0, *subscribers, time.UnixMicro(last))
	ended.Wait()

	slices.Sort(latencies)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(len(latencies)), "events")
	b.ReportMetric(latencies[len(latencies)/2].Seconds()*1000, "p50-ms")
	b.ReportMetric(latencies[len(latencies)*99/100].Seconds()*1000, "p99-ms")
	b.ReportMetric(cpu*1e6/float64(len(latencies)), "cpu-µs/event")
	b.ReportMetric((live-liveBefore)/1000/float64(*subscribers), "live-KB/subscriber")
	b.ReportMetric((resident-residentBefore)/1000/float64(*subscribers), "resident-KB/subscriber")
}

// nextSent returns the column sent of the row that the next event adds.
func nextSent(s *eventSubscriber) (int64, error) {
	name, data, err := s.event()
	if err != nil {
		return 0, err
	}
	var event struct {
		Changes []struct{ Row struct{ Sent int64 } }
	}
	if err := json.Unmarshal([]byte(data), &event); err != nil || len(event.Changes) == 0 {
		return 0, fmt.Errorf("unexpected event %s %s", name, data)
	}
	return event.Changes[len(event.Changes)-1].Row.Sent, nil
}

// memory returns the node's resident bytes, and the bytes of its heap and stacks after a garbage collection.
func memory(b *testing.B, n *process.Node) (live, resident float64) {
	resident = metric(b, n, "/metrics", "process_resident_memory_bytes")
	const profile = "/debug/pprof/heap?gc=1&debug=1"
	return metric(b, n, profile, "# HeapAlloc =") + metric(b, n, profile, "# Stack ="), resident
}

// metric returns the number that follows a name at the start of a line.
func metric(b *testing.B, n *process.Node, path, name string) float64 {
	m := regexp.MustCompile("(?m)^" + name + ` (\S+)`).FindStringSubmatch(ask(b, n, "GET", path, "").body)
	if m == nil {
		b.Fatalf("%s has no %s", path, name)
	}
	v, err := strconv.ParseFloat(m[1], 64)
	if err != nil {
		b.Fatal(err)
	}
	return v
}

const signingKey = "a key of at least thirty-two characters"

// protectFeed gives the feed a policy, and returns a function for each reader's URL. Requests to n are then those of a superuser.
func protectFeed(b *testing.B, n *process.Node) func(reader int) string {
	n.SQL(`CREATE SECRET k FROM ENV 'KEY'; ALTER MATERIALIZED VIEW feed ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON feed USING (reader = jwt_claim('sub')::bigint);
		CREATE ROLE web LOGIN; GRANT SELECT ON feed TO web; ALTER ROLE admin PASSWORD 'secret';
		CREATE IDENTITY PROVIDER app WITH (issuer = 'app', audience = 'feed', key = SECRET k) MAP ALL TO web`)
	n.HTTP = "admin:secret@" + n.HTTP
	return func(reader int) string {
		claims := jwt.MapClaims{"iss": "app", "aud": "feed", "sub": strconv.Itoa(reader), "exp": time.Now().Add(time.Hour).Unix()}
		token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(signingKey))
		if err != nil {
			b.Error(err)
		}
		return "feed?token=" + token
	}
}
