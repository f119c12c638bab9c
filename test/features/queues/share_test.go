package queues

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

func TestShareGroups(t *testing.T) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) { shareScenarios(t, startCluster(t, size)[0].Kafka) })
	}
}

// Kafka is the oracle for the scenarios.
func TestSystemShareGroupsInKafka(t *testing.T) {
	shareScenarios(t, systems.Shared(t, "kafka").Get("KAFKA_BOOTSTRAP"))
}

func shareScenarios(t *testing.T, address string) {
	for name, run := range map[string]func(b *broker, name string){
		"outcomes": outcomes, "timeouts": lockTimeouts, "sessions": sessions, "administration": administration, "committed": readCommitted, "types": groupTypes,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(newBroker(t, address), name)
		})
	}
}

func outcomes(b *broker, name string) {
	b.create(name, 1)
	b.produce(name, "a", "b", "c", "d", "e")
	one, two := b.join(name, name), b.join(name, name)
	one.acquire("0/1 1/1 2/1 3/1")
	two.acquire("4/1")
	two.acknowledge(kerr.InvalidRecordState, 3, accept, accept)
	one.acknowledge(kerr.InvalidRequest, 0, 9)
	one.acknowledge(nil, 0, accept, release, reject, renew)
	one.acknowledge(kerr.InvalidRecordState, 2, accept)
	one.acknowledge(nil, 0, accept) // below the start offset
	one.acknowledge(kerr.InvalidRequest, 100, accept)
	b.awaitOffsets(name, "+3")
	for attempt := 2; attempt <= 5; attempt++ {
		two.acquire(fmt.Sprint("1/", attempt))
		two.acknowledge(nil, 1, release)
	}
	two.acquire("")
	one.acknowledge(nil, 3, accept)
	two.acknowledge(nil, 4, accept)
	b.awaitOffsets(name, "+0")
}

func lockTimeouts(b *broker, name string) {
	b.create(name, 1, "share.record.lock.duration.ms=1000", "share.delivery.count.limit=2")
	b.produce(name, "a")
	one, two := b.join(name, name), b.join(name, name)
	one.acquire("0/1")
	two.acquire("0/2")
	b.awaitOffsets(name, "+0")
}

func sessions(b *broker, name string) {
	b.create(name, 1, "share.renew.acknowledge.enable=false")
	b.produce(name, "a", "b")
	one, two, three := b.join(name, name), b.join(name, name), b.join(name, name)
	one.acknowledge(kerr.InvalidShareSessionEpoch, 0, accept)
	one.acknowledge(kerr.ShareSessionNotFound, 0, accept)
	one.epoch = 0
	b.expectCode(one.send(&kmsg.ShareFetchRequest{MaxRecords: 1}, batch{AcknowledgeTypes: []int8{accept}}).ErrorCode, kerr.InvalidRequest)
	one.epoch = 0
	one.acquire("0/1 1/1")
	one.acknowledge(kerr.InvalidRecordState, 0, renew)
	one.epoch += 5
	one.acknowledge(kerr.InvalidShareSessionEpoch, 0, accept)
	one.epoch = -1
	one.acknowledge(nil, 0, accept)
	two.acquire("1/2")
	two.conn.Close()
	three.acquire("1/3")
}

func administration(b *broker, name string) {
	b.create(name, 1)
	b.expectCode(b.configure(name, "share.auto.offset.reset=by_duration:1h"), kerr.InvalidConfig)
	b.expectCode(b.configure(name, "share.auto.offset.reset=by_duration:PT1H"), nil)
	check(b, b.client.ProduceSync(b.Context(), &kgo.Record{Topic: name, Timestamp: time.Now().Add(-2 * time.Hour)}).FirstErr())
	b.produce(name, "b", "c")
	m, late := b.join(name, name), b.join("latest", name)
	late.acquire("")
	m.acquire("1/1 2/1")
	m.acknowledge(nil, 1, accept, accept)
	b.resetOffset(name, name, 0, kerr.NonEmptyGroup)
	admin := kadm.NewClient(b.client)
	if _, err := admin.DeleteGroup(b.Context(), name); !errors.Is(err, kerr.NonEmptyGroup) {
		b.Fatalf("deleting a group with a member: %v", err)
	}
	b.expectCode(m.heartbeat(1000).ErrorCode, kerr.FencedMemberEpoch)
	b.expectCode(m.heartbeat(-1).ErrorCode, nil)
	b.expectCode(m.heartbeat(1).ErrorCode, kerr.UnknownMemberID)
	m.conn.Close()

	b.resetOffset(name, name, 2, nil)
	b.awaitOffsets(name, "2+1")
	m = b.join(name, name)
	m.acquire("2/1")
	m.heartbeat(-1)
	_, err := admin.DeleteGroup(b.Context(), name)
	check(b, err)
	b.awaitOffsets(name, "none")
}

func readCommitted(b *broker, name string) {
	b.create(name, 1, "share.isolation.level=read_committed")
	producer := b.dial(kgo.TransactionalID(name))
	for _, value := range []string{"aborted", "committed"} {
		check(b, producer.BeginTransaction())
		check(b, producer.ProduceSync(b.Context(), &kgo.Record{
			Topic: name, Key: []byte{}, Value: []byte(value), Headers: []kgo.RecordHeader{{Key: "h"}}, Timestamp: time.UnixMilli(time.Now().Unix() * 1000),
		}).FirstErr())
		if value == "aborted" {
			b.join(name, name).acquire("")
		}
		check(b, producer.EndTransaction(b.Context(), value == "committed"))
	}
	ctx, cancel := context.WithTimeout(b.Context(), process.Timeout)
	defer cancel()
	got := b.dial(kgo.ShareGroup(name), kgo.ConsumeTopics(name), kgo.FetchMaxWait(100*time.Millisecond)).PollFetches(ctx).Records()
	if len(got) != 1 || string(got[0].Value) != "committed" || got[0].Offset != 2 || got[0].Key == nil || got[0].Headers[0].Value != nil || got[0].Timestamp.UnixMilli()%1000 != 0 {
		b.Fatalf("received %+v", got)
	}
}

func groupTypes(b *broker, name string) {
	b.create(name, 1)
	b.join(name, name)
	admin, offsets := kadm.NewClient(b.client), kadm.Offsets{name: {0: {Topic: name}}}
	if err := admin.CommitAllOffsets(b.Context(), name, offsets); !errors.Is(err, kerr.GroupIDNotFound) {
		b.Errorf("committing an offset of a share group: %v", err)
	}
	check(b, admin.CommitAllOffsets(b.Context(), "classic", offsets))
	b.expectCode(b.newMember("classic", name).heartbeat(0).ErrorCode, kerr.GroupIDNotFound)
	groups, err := admin.ListGroupsByType(b.Context(), []string{"share"})
	if _, classic := groups["classic"]; err != nil || classic || groups[name].State != "Stable" || groups[name].ProtocolType != "share" {
		b.Errorf("the share groups are %v, %v", groups, err)
	}
}

func TestShareGroupWorksOnQueue(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	s, b := connect(t, n.URL()), newBroker(t, n.Kafka)
	s.do("CREATE STREAM s (id INT, at TIMESTAMPTZ); CREATE QUEUE q ON s WITH (deliver_at = 'at'); INSERT INTO s VALUES (0, 'infinity'), (1, NULL), (2, NULL), (3, NULL)")
	s.receive("1||1", "FROM q")
	m := b.join("q", "s")
	m.acquire("2/1 3/1")
	m.acknowledge(nil, 2, reject)
	s.await("2", "SELECT job->>'id' FROM q_dead")
	s.do("ALTER QUEUE q REDRIVE; ALTER STREAM s RENAME TO renamed")

	n.Restart()
	b.join("q", "renamed").acquire("3/1") // the crash of the node costs no attempt
	b.join("q", "q_dead").acquire("0/1")
}
