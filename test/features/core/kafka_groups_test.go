package core

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/test/kit/process"
)

// groupLedger is what the members of a group have done, together.
type groupLedger struct {
	name      string
	protocol  []kgo.Opt
	mu        sync.Mutex
	committed map[int32]int64 // by partition
	read      map[int32]int64 // the end of what was read
	seen      map[string]bool // values
	moved     int             // partitions assigned or taken, over all
	newest    time.Time       // when the last record was read
	longest   time.Duration   // without one
	wrong     string
	gaveUp    error // why a member has left by itself
}

// OnGroupManageError implements kgo.HookGroupManageError. franz-go asks brokers and seeds in turn for the coordinator, and gives up now and then when it
// draws one that is dead. No server has a part in that.
func (l *groupLedger) OnGroupManageError(err error) {
	if errors.Is(err, syscall.ECONNREFUSED) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.gaveUp = err
	}
}

// groupMember is a consumer that commits what it has read, batch by batch.
type groupMember struct {
	client *kgo.Client
	stop   context.CancelFunc
	done   chan struct{}
}

func (l *groupLedger) join(t *testing.T, seeds []string, topic string) *groupMember {
	t.Helper()
	fresh := map[int32]bool{} // partitions of which nothing was read since they were assigned
	note := func(assigned bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, all map[string][]int32) {
			l.mu.Lock()
			defer l.mu.Unlock()
			for _, p := range all[topic] {
				l.moved++
				fresh[p] = assigned
			}
		}
	}
	c, err := kgo.NewClient(append(l.protocol, kgo.SeedBrokers(seeds...), kgo.ConsumerGroup(l.name), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.WithHooks(l),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.OnPartitionsAssigned(note(true)), kgo.OnPartitionsRevoked(note(false)),
		kgo.OnPartitionsLost(note(false)), kgo.HeartbeatInterval(500*time.Millisecond), kgo.MetadataMinAge(100*time.Millisecond), kgo.FetchMaxWait(200*time.Millisecond))...)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	m := &groupMember{client: c, stop: cancel, done: make(chan struct{})}
	go func() {
		defer close(m.done)
		for ctx.Err() == nil {
			records := c.PollFetches(ctx).Records()
			l.take(records, fresh)
			if err := c.CommitRecords(context.Background(), records...); err == nil {
				l.commit(records)
			}
			c.AllowRebalance()
		}
	}()
	t.Cleanup(m.leave)
	return m
}

func (m *groupMember) leave() {
	m.stop()
	<-m.done
	m.client.CloseAllowingRebalance()
}

// take checks that a member goes on where the group was: at its last commit, and nothing is left out.
func (l *groupLedger) take(records []*kgo.Record, fresh map[int32]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range records {
		if fresh[r.Partition] && r.Offset < l.committed[r.Partition] {
			l.wrong = fmt.Sprintf("partition %d: a new member begins at %d, committed was %d", r.Partition, r.Offset, l.committed[r.Partition])
		}
		if r.Offset > l.read[r.Partition] {
			l.wrong = fmt.Sprintf("partition %d: read up to %d, and then from %d on", r.Partition, l.read[r.Partition], r.Offset)
		}
		fresh[r.Partition] = false
		l.read[r.Partition] = max(l.read[r.Partition], r.Offset+1)
		l.seen[string(r.Value)] = true
		now := time.Now()
		if !l.newest.IsZero() {
			l.longest = max(l.longest, now.Sub(l.newest))
		}
		l.newest = now
	}
}

func (l *groupLedger) commit(records []*kgo.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range records {
		l.committed[r.Partition] = max(l.committed[r.Partition], r.Offset+1)
	}
}

// progress waits until the members have read more records.
func (l *groupLedger) progress(t *testing.T) {
	t.Helper()
	l.mu.Lock()
	from := len(l.seen)
	l.mu.Unlock()
	eventually(t, func() string {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.wrong != "" {
			t.Fatal(l.wrong)
		}
		if len(l.seen) < from+200 {
			return fmt.Sprintf("%s: %d records were read, then %d", l.name, from, len(l.seen))
		}
		return ""
	})
}

// settled waits until the group is stable and nothing was assigned for a while, and returns how much ever was.
func (l *groupLedger) settled(t *testing.T, s *process.Node) (moved int) {
	t.Helper()
	last := time.Now()
	eventually(t, func() string {
		stable := slices.ContainsFunc(sql(t, s.GRPC, `SHOW GROUPS`), func(r map[string]any) bool { return r["name"] == l.name && r["state"] == "Stable" })
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.moved != moved || !stable {
			moved, last = l.moved, time.Now()
		}
		if time.Since(last) < 2*time.Second {
			return l.name + ": partitions still move"
		}
		return ""
	})
	return moved
}

// TestKafkaGroup has members of two groups come and go while records arrive, and kills the groups' coordinator: each partition goes on at its last
// commit, nothing is left out, and the coordinator's end causes no rebalance. One group has a leader that assigns the partitions, for the other one the
// coordinator does.
func TestKafkaGroup(t *testing.T) {
	t.Parallel()
	servers := cluster(t, 3)
	var seeds []string
	for _, s := range servers {
		seeds = append(seeds, s.Kafka)
	}
	const topic = "orders"
	sql(t, servers[0].GRPC, `CREATE STREAM orders (n BIGINT) WITH (format = 'json')`)

	producer := process.Kafka(t, kgo.SeedBrokers(seeds...), kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	sent := make(chan int, 1)
	go func() { // some hundred records per second, until all is tried
		n := 0
		for tick := time.NewTicker(5 * time.Millisecond); ctx.Err() == nil; n++ {
			producer.Produce(context.Background(), kgo.StringRecord(`{"n":`+strconv.Itoa(n)+`}`), func(_ *kgo.Record, err error) {
				if err != nil && !errors.Is(err, kgo.ErrClientClosed) {
					t.Errorf("produce: %v", err)
				}
			})
			<-tick.C
		}
		sent <- n
	}()

	// Both are in one partition, however many there are, and so have one coordinator.
	const classic = "billing"
	other := "shipping"
	for i := 0; ring.Partition([]byte(other), 64) != ring.Partition([]byte(classic), 64); i++ {
		other = fmt.Sprint("shipping", i)
	}
	groups := []*groupLedger{{name: classic}, {name: other, protocol: []kgo.Opt{kgo.ServerSideBalancer(), kgo.Balancers(kgo.CooperativeStickyBalancer())}}}
	members := map[*groupLedger][]*groupMember{}
	for _, l := range groups {
		l.committed, l.read, l.seen = map[int32]int64{}, map[int32]int64{}, map[string]bool{}
		members[l] = []*groupMember{l.join(t, seeds, topic), l.join(t, seeds, topic), l.join(t, seeds, topic)}
	}
	for range 4 {
		for _, l := range groups {
			l.progress(t)
			members[l][0].leave()
			members[l] = append(members[l][1:], l.join(t, seeds, topic))
		}
	}

	if r := session(t, servers[0].GRPC, `DROP STREAM _kafka_state`); !strings.Contains(r.err, "internal and read-only") {
		t.Errorf("dropping the coordinators' state: %d, %s%s", r.code, r.out, r.err)
	}

	dies := groupCoordinator(t, servers, producer, classic)
	lives := servers[(slices.Index(servers, dies)+1)%len(servers)]
	before := map[*groupLedger]int{}
	for _, l := range groups {
		before[l] = l.settled(t, lives)
	}
	eventually(t, func() string {
		if lag := dies.Metric("millrace_kafka_group_lag_records"); lag > 200 {
			return fmt.Sprint("lag of the groups: ", lag)
		}
		return ""
	})
	for _, l := range groups {
		l.mu.Lock()
		l.longest = 0
		l.mu.Unlock()
	}
	dies.Kill()
	for _, l := range groups {
		l.progress(t)
		l.progress(t)
		moved := l.settled(t, lives) - before[l]
		l.mu.Lock()
		if moved != 0 && l.gaveUp == nil {
			t.Errorf("%s: the coordinator's end moved %d partitions", l.name, moved)
		}
		l.mu.Unlock()
	}
	stop()
	n := <-sent
	if err := producer.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, l := range groups {
		l.end(t, n)
	}
}

// groupCoordinator returns the node that coordinates a group.
func groupCoordinator(t *testing.T, servers []*process.Node, c *kgo.Client, group string) *process.Node {
	t.Helper()
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorKeys = []string{group}
	found, err := req.RequestWith(t.Context(), c)
	if err != nil || len(found.Coordinators) != 1 || found.Coordinators[0].ErrorCode != 0 {
		t.Fatalf("FindCoordinator: %v, %+v", err, found)
	}
	i := slices.IndexFunc(servers, func(s *process.Node) bool {
		return s.Kafka == fmt.Sprintf("%s:%d", found.Coordinators[0].Host, found.Coordinators[0].Port)
	})
	if i < 0 {
		t.Fatalf("FindCoordinator: %+v", found)
	}
	return servers[i]
}

// end checks that the members have read all n records, and have never stood still for long since the coordinator's end.
func (l *groupLedger) end(t *testing.T, n int) {
	t.Helper()
	eventually(t, func() string {
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.seen) < n {
			return fmt.Sprintf("%s: %d of %d records were read", l.name, len(l.seen), n)
		}
		return ""
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.wrong != "" {
		t.Error(l.wrong)
	}
	t.Logf("%s: %d records; the longest time without one after the coordinator's end: %v", l.name, n, l.longest)
	if l.longest > 10*time.Second { // Kafka's own takes about as long; here it is below 1.5 s on a machine that isn't busy
		t.Errorf("%v without a record", l.longest)
	}
}
