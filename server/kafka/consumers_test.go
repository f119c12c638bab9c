package kafka

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/journal"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/server/kafka/consumers"
)

// beat says what a member of a group whose partitions the coordinator assigns says as it joins, or after that, and returns the answer.
func (k *kit) beat(t *testing.T, v int16, name, member string, epoch int32, change func(*kmsg.ConsumerGroupHeartbeatRequest)) *kmsg.ConsumerGroupHeartbeatResponse {
	t.Helper()
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	if req.Group, req.MemberID, req.MemberEpoch = name, member, epoch; epoch == consumers.Joins {
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.Topics = 10_000, []string{"t"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	}
	if change != nil {
		change(req)
	}
	for {
		resp := tell[*kmsg.ConsumerGroupHeartbeatResponse](t, k, v, req)
		if resp.ErrorCode != kerr.CoordinatorLoadInProgress.Code && resp.ErrorCode != kerr.NotCoordinator.Code { // the first has made the journal
			return resp
		}
	}
}

// TestConsumerProtocol goes through the life of a member whose partitions the coordinator assigns, in each version, with what tools see of it.
func TestConsumerProtocol(t *testing.T) {
	k := newGroupKit(t)
	for v := range int16(2) {
		name, id := fmt.Sprint("g", v), "me"
		if _, _, err := k.srv.parts.journal.Partition(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		if v == 0 {
			id = "" // the coordinator gives one
		}
		joined := k.beat(t, v, name, id, 0, nil)
		if joined.ErrorCode != 0 || joined.MemberEpoch != 1 || joined.HeartbeatIntervalMillis != 5000 || joined.Assignment == nil || len(joined.Assignment.Topics[0].Partitions) != kitPartitions {
			t.Fatalf("version %d: %+v", v, joined)
		}
		id = *joined.MemberID
		commit := func(v int16, epoch int32) int16 {
			return tell[*kmsg.OffsetCommitResponse](t, k, v, commitRequest(k, v, name, id, epoch, 42)).Topics[0].Partitions[0].ErrorCode
		}
		pend := func(epoch int32) int16 { // in a transaction
			req := kmsg.NewPtrTxnOffsetCommitRequest()
			req.Group, req.MemberID, req.Generation, req.ProducerID = name, id, epoch, 1
			req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: make([]kmsg.TxnOffsetCommitRequestTopicPartition, 1)}}
			return k.srv.parts.groups.PendOffsets(access.WithNode(t.Context()), req).Topics[0].Partitions[0].ErrorCode
		}
		fetch := kmsg.NewPtrOffsetFetchRequest()
		g := kmsg.NewOffsetFetchRequestGroup()
		g.Group, g.MemberID, g.MemberEpoch = name, &id, 2
		fetch.Groups = []kmsg.OffsetFetchRequestGroup{g}
		describe := kmsg.NewPtrConsumerGroupDescribeRequest()
		describe.Groups = []string{name, "none"}
		old := kmsg.NewPtrDescribeGroupsRequest()
		old.Groups = []string{name}
		list := kmsg.NewPtrListGroupsRequest()
		list.TypesFilter = []string{"consumer"}
		deletion := kmsg.NewPtrDeleteGroupsRequest()
		deletion.Groups = []string{name}
		seen := tell[*kmsg.ConsumerGroupDescribeResponse](t, k, v, describe).Groups
		listed := tell[*kmsg.ListGroupsResponse](t, k, 5, list).Groups
		for _, c := range []struct {
			what string
			got  int16
			want *kerr.Error
		}{
			{"a commit", commit(9, 1), nil},
			{"a commit of an epoch to come", commit(9, 2), kerr.StaleMemberEpoch},
			{"a commit by an old version", commit(8, 1), kerr.UnsupportedVersion},
			{"a transaction's commit", pend(1), nil},
			{"a transaction's commit of an epoch to come", pend(2), kerr.IllegalGeneration},
			{"a fetch of an epoch to come", tell[*kmsg.OffsetFetchResponse](t, k, 9, fetch).Groups[0].ErrorCode, kerr.StaleMemberEpoch},
			{"describe", seen[0].ErrorCode, nil},
			{"describe no group", seen[1].ErrorCode, kerr.GroupIDNotFound},
			{"describe it as a classic one", tell[*kmsg.DescribeGroupsResponse](t, k, 6, old).Groups[0].ErrorCode, kerr.GroupIDNotFound},
			{"delete it", tell[*kmsg.DeleteGroupsResponse](t, k, 2, deletion).Groups[0].ErrorCode, kerr.NonEmptyGroup},
			{"a bad expression", k.beat(t, 1, name, "other", 0, func(r *kmsg.ConsumerGroupHeartbeatRequest) { p := "("; r.SubscribedTopicRegex = &p }).ErrorCode, kerr.InvalidRegularExpression},
			{"one that repeats a lot", k.beat(t, 1, name, "other", 0, func(r *kmsg.ConsumerGroupHeartbeatRequest) {
				p := strings.Repeat("(t{1000})", 100)
				r.SubscribedTopicRegex = &p
			}).ErrorCode, kerr.InvalidRegularExpression},
			{"an epoch that the member never had", k.beat(t, v, name, id, 7, nil).ErrorCode, kerr.FencedMemberEpoch},
			{"a stranger", k.beat(t, v, name, "who", 1, nil).ErrorCode, kerr.UnknownMemberID},
			{"no group", k.beat(t, v, "none", "who", 1, nil).ErrorCode, kerr.UnknownMemberID},
			{"a worker of Connect", tell[*kmsg.JoinGroupResponse](t, k, 3, workerRequest(name)).ErrorCode, kerr.InconsistentGroupProtocol},
		} {
			if c.got != codeOf(c.want) {
				t.Errorf("version %d, %s: %v, not %v", v, c.what, kerr.ErrorForCode(c.got), c.want)
			}
		}
		if len(seen[0].Members) != 1 || seen[0].State != "Stable" || seen[0].AssignorName != "uniform" || seen[0].Members[0].Assignment.TopicPartitions[0].Topic != "t" {
			t.Errorf("version %d: %+v", v, seen[0])
		}
		if len(listed) != 1 || listed[0].Group != name || listed[0].GroupState != "Stable" || listed[0].GroupType != "consumer" {
			t.Errorf("version %d: %+v", v, listed)
		}
		if left := k.beat(t, v, name, id, consumers.Leaves, nil); left.ErrorCode != 0 || left.MemberEpoch != consumers.Leaves {
			t.Errorf("version %d, leaving: %+v", v, left)
		}
		if joined := tell[*kmsg.JoinGroupResponse](t, k, 3, joinRequest(name, "")); joined.ErrorCode != 0 || joined.LeaderID == "" {
			t.Errorf("version %d, a classic member in the empty group: %+v", v, joined)
		}
	}
}

func workerRequest(name string) *kmsg.JoinGroupRequest {
	req := joinRequest(name, "")
	req.ProtocolType = "connect"
	return req
}

// TestNextConsumerCoordinator: what a member has been told is known to whoever coordinates the group next.
func TestNextConsumerCoordinator(t *testing.T) {
	k := newGroupKit(t)
	if _, _, err := k.srv.parts.journal.Partition(t.Context(), "g"); err != nil {
		t.Fatal(err)
	}
	k.beat(t, 1, "g", "me", 0, nil)
	next := journal.New(journal.Config{
		Self: "n1", Logs: k.host, State: k.srv.view.State, Changed: k.srv.view.NextState, Propose: k.Propose, Log: k.srv.log.Logger, Kinds: []journal.Kind{k.srv.parts.groups.journalKind()},
	})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); next.Run(ctx) }()
	defer func() { cancel(); <-ended }()
	l, err := next.Lead(groupPrefix, "g")
	for ; err != nil; l, err = next.Lead(groupPrefix, "g") {
		time.Sleep(time.Millisecond) // until it is read; the test's own limit holds
	}
	lead := l.State(groupPrefix).(*groupLead)
	lead.mu.Lock()
	defer lead.mu.Unlock()
	g := lead.groups["g"]
	if g == nil || g.consumers == nil || g.consumers.State() != consumers.Stable || len(g.presence(k.srv.view.topics()).members[0].has["t"]) != kitPartitions {
		t.Errorf("read again: %+v", g)
	}
	// A node that doesn't know of these members has an empty group, whose offsets it keeps.
	if d := g.members.Describe(); d.State.String() != consumers.Empty || time.Until(d.EmptySince) < offsetRetention {
		t.Errorf("for the last release: %+v", d)
	}
}

// TestServerSideBalancer has franz-go's consumers share the topics that a regular expression matches, and one that is made later.
func TestServerSideBalancer(t *testing.T) {
	k := newGroupKit(t)
	k.srv.parts.groups.consumersConfig.Interval = 50 * time.Millisecond
	shares := make(chan string, 100)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for i := range 2 {
		c, err := kgo.NewClient(kgo.SeedBrokers(k.addr), kgo.ConsumerGroup("g"), kgo.ConsumeRegex(), kgo.ConsumeTopics("^t"), kgo.ServerSideBalancer(),
			kgo.Balancers(kgo.CooperativeStickyBalancer()), kgo.MetadataMinAge(50*time.Millisecond), kgo.MetadataMaxAge(200*time.Millisecond),
			kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, got map[string][]int32) {
				for topic, partitions := range got {
					for _, p := range partitions {
						shares <- fmt.Sprint(i, topic, p)
					}
				}
			}))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		go func() {
			for ctx.Err() == nil {
				c.PollFetches(ctx)
			}
		}()
	}
	await := func(topic string) {
		t.Helper()
		members := map[byte]bool{}
		for len(members) < 2 { // each gets one of the two partitions
			if s := <-shares; strings.HasPrefix(s[1:], topic) {
				members[s[0]] = true
			}
		}
	}
	await("t")
	k.create(raw("t2"))
	await("t2")
}
