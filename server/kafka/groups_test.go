package kafka

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/journal"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/internaltable"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/group"
)

// newGroupKit is a kit whose groups don't wait for members that start together.
func newGroupKit(t testing.TB) *kit {
	k := newKit(t, nil)
	k.srv.parts.groups.groupConfig.Quiet = time.Millisecond
	k.create(raw("t"))
	return k
}

// tell sends a request in a version, or the highest there is below it, over a connection of its own.
func tell[R kmsg.Response](t testing.TB, k *kit, v int16, req kmsg.Request) R {
	t.Helper()
	api := k.srv.handlers[req.Key()]
	v = min(max(v, api.min), api.max)
	answers := converseUntil(t, k.addr, request(req, v, 7), 1)
	if len(answers) != 1 {
		t.Fatalf("%s %d: %d answers", keyName(req.Key()), v, len(answers))
	}
	resp := req.ResponseKind()
	resp.SetVersion(v)
	body := answers[0][4:]
	if resp.IsFlexible() {
		body = body[1:]
	}
	if err := resp.ReadFrom(body); err != nil {
		t.Fatalf("%s %d: %v", keyName(req.Key()), v, err)
	}
	return resp.(R)
}

func joinRequest(name, member string) *kmsg.JoinGroupRequest {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Group, req.MemberID, req.ProtocolType, req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = name, member, group.Consumers, 10_000, 10_000
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: (&kmsg.ConsumerMemberMetadata{Topics: []string{"t"}}).AppendTo(nil)}}
	return req
}

func commitRequest(k *kit, v int16, name, member string, generation int32, offset int64) *kmsg.OffsetCommitRequest {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.MemberID, req.Generation = name, member, generation
	p := kmsg.NewOffsetCommitRequestTopicPartition()
	note := "noted"
	p.Partition, p.Offset, p.Metadata = 1, offset, &note
	topic := kmsg.NewOffsetCommitRequestTopic()
	topic.Partitions = []kmsg.OffsetCommitRequestTopicPartition{p}
	if topic.Topic = "t"; v >= 10 {
		topic.Topic, topic.TopicID = "", k.srv.view.topics().byName["t"].id
	}
	req.Topics = []kmsg.OffsetCommitRequestTopic{topic}
	return req
}

// TestGroupVersions goes through the life of a member in each version of each request.
func TestGroupVersions(t *testing.T) {
	k := newGroupKit(t)
	for v := range int16(11) {
		t.Run(fmt.Sprint(v), func(t *testing.T) {
			name := fmt.Sprint("g", v)
			find := kmsg.NewPtrFindCoordinatorRequest()
			find.CoordinatorKey, find.CoordinatorKeys = name, []string{name}
			found := tell[*kmsg.FindCoordinatorResponse](t, k, v, find)
			if v < 4 && (found.ErrorCode != 0 || found.NodeID != 1) || v >= 4 && (len(found.Coordinators) != 1 || found.Coordinators[0].NodeID != 1) {
				t.Fatalf("FindCoordinator: %+v", found)
			}
			joined := tell[*kmsg.JoinGroupResponse](t, k, v, joinRequest(name, ""))
			for joined.ErrorCode == kerr.CoordinatorLoadInProgress.Code || joined.ErrorCode == kerr.NotCoordinator.Code { // the first has made the journal
				joined = tell[*kmsg.JoinGroupResponse](t, k, v, joinRequest(name, ""))
			}
			if required := joined.ErrorCode == kerr.MemberIDRequired.Code; required != (v >= 4) {
				t.Fatalf("the first JoinGroup: %v", kerr.ErrorForCode(joined.ErrorCode))
			} else if required {
				joined = tell[*kmsg.JoinGroupResponse](t, k, v, joinRequest(name, joined.MemberID))
			}
			if joined.ErrorCode != 0 || joined.Generation != 1 || joined.LeaderID != joined.MemberID || len(joined.Members) != 1 || *joined.Protocol != "range" {
				t.Fatalf("JoinGroup: %+v", joined)
			}
			member := joined.MemberID
			sync := kmsg.NewPtrSyncGroupRequest()
			sync.Group, sync.MemberID, sync.Generation = name, member, 1
			assignment := (&kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "t", Partitions: []int32{0, 1}}}}).AppendTo(nil)
			sync.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: member, MemberAssignment: assignment}}
			if r := tell[*kmsg.SyncGroupResponse](t, k, v, sync); r.ErrorCode != 0 || string(r.MemberAssignment) != string(assignment) {
				t.Fatalf("SyncGroup: %+v", r)
			}
			beat := kmsg.NewPtrHeartbeatRequest()
			beat.Group, beat.MemberID, beat.Generation = name, member, 1
			if r := tell[*kmsg.HeartbeatResponse](t, k, v, beat); r.ErrorCode != 0 {
				t.Errorf("Heartbeat: %v", kerr.ErrorForCode(r.ErrorCode))
			}
			if r := tell[*kmsg.OffsetCommitResponse](t, k, v, commitRequest(k, v, name, member, 1, 42)); r.Topics[0].Partitions[0].ErrorCode != 0 {
				t.Errorf("OffsetCommit: %v", kerr.ErrorForCode(r.Topics[0].Partitions[0].ErrorCode))
			}
			k.checkFetch(t, v, name)
			describe := kmsg.NewPtrDescribeGroupsRequest()
			describe.Groups = []string{name}
			if r := tell[*kmsg.DescribeGroupsResponse](t, k, v, describe).Groups[0]; r.State != "Stable" || len(r.Members) != 1 || r.Members[0].ClientHost != "/127.0.0.1" {
				t.Errorf("DescribeGroups: %+v", r)
			}
			deletion := kmsg.NewPtrDeleteGroupsRequest()
			deletion.Groups = []string{name}
			if r := tell[*kmsg.DeleteGroupsResponse](t, k, v, deletion).Groups[0]; r.ErrorCode != kerr.NonEmptyGroup.Code {
				t.Errorf("DeleteGroups of a stable group: %v", kerr.ErrorForCode(r.ErrorCode))
			}
			leave := kmsg.NewPtrLeaveGroupRequest()
			leave.Group, leave.MemberID = name, member
			leave.Members = []kmsg.LeaveGroupRequestMember{{MemberID: member}}
			if r := tell[*kmsg.LeaveGroupResponse](t, k, v, leave); r.ErrorCode != 0 || v >= 3 && r.Members[0].ErrorCode != 0 {
				t.Errorf("LeaveGroup: %+v", r)
			}
			list := kmsg.NewPtrListGroupsRequest()
			list.StatesFilter = []string{"empty"}
			if r := tell[*kmsg.ListGroupsResponse](t, k, v, list); len(r.Groups) != 1 || r.Groups[0].Group != name {
				t.Errorf("ListGroups: %+v", r)
			}
			if r := tell[*kmsg.DeleteGroupsResponse](t, k, v, deletion).Groups[0]; r.ErrorCode != 0 {
				t.Errorf("DeleteGroups: %v", kerr.ErrorForCode(r.ErrorCode))
			}
		})
	}
}

// checkFetch reads a group's offsets, those asked for and all.
func (k *kit) checkFetch(t *testing.T, v int16, name string) {
	t.Helper()
	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Group, fetch.Topics = name, []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0, 1}}}
	g := kmsg.NewOffsetFetchRequestGroup()
	topic := kmsg.OffsetFetchRequestGroupTopic{Topic: "t", Partitions: []int32{0, 1}}
	if v >= 10 {
		topic.Topic, topic.TopicID = "", k.srv.view.topics().byName["t"].id
	}
	g.Group, g.Topics = name, []kmsg.OffsetFetchRequestGroupTopic{topic}
	fetch.Groups = []kmsg.OffsetFetchRequestGroup{g}
	read := func() (out string) {
		r := tell[*kmsg.OffsetFetchResponse](t, k, v, fetch)
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				out += fmt.Sprint(p.Partition, ":", p.Offset, *p.Metadata, " ")
			}
		}
		for _, g := range r.Groups {
			for _, t := range g.Topics {
				for _, p := range t.Partitions {
					out += fmt.Sprint(p.Partition, ":", p.Offset, *p.Metadata, " ")
				}
			}
		}
		return out
	}
	if got := read(); got != "0:-1 1:42noted " {
		t.Errorf("OffsetFetch: %s", got)
	}
	if v < 2 {
		return
	}
	fetch.Topics, fetch.Groups[0].Topics = nil, nil
	if got := read(); got != "1:42noted " {
		t.Errorf("OffsetFetch of all: %s", got)
	}
}

// TestGroupErrors: clients find out by these codes what to do.
func TestGroupErrors(t *testing.T) {
	k := newGroupKit(t)
	if _, _, err := k.srv.parts.journal.Partition(t.Context(), "g"); err != nil {
		t.Fatal(err)
	}
	commit := func(member string, generation int32) int16 {
		return tell[*kmsg.OffsetCommitResponse](t, k, 9, commitRequest(k, 9, "g", member, generation, 1)).Topics[0].Partitions[0].ErrorCode
	}
	commitAlone(t, k, "g")
	joined := tell[*kmsg.JoinGroupResponse](t, k, 1, joinRequest("g", ""))
	other := joinRequest("g", "")
	other.Protocols[0].Name = "sticky"
	short := joinRequest("g", "")
	short.SessionTimeoutMillis = 10
	beat := func(member string, generation int32) int16 {
		req := kmsg.NewPtrHeartbeatRequest()
		req.Group, req.MemberID, req.Generation = "g", member, generation
		return tell[*kmsg.HeartbeatResponse](t, k, 4, req).ErrorCode
	}
	for _, c := range []struct {
		what string
		got  int16
		want *kerr.Error
	}{
		{"another protocol", tell[*kmsg.JoinGroupResponse](t, k, 5, other).ErrorCode, kerr.InconsistentGroupProtocol},
		{"a session of 10 ms", tell[*kmsg.JoinGroupResponse](t, k, 5, short).ErrorCode, kerr.InvalidSessionTimeout},
		{"an id that nobody has", tell[*kmsg.JoinGroupResponse](t, k, 5, joinRequest("g", "who")).ErrorCode, kerr.UnknownMemberID},
		{"no group's name", tell[*kmsg.JoinGroupResponse](t, k, 5, joinRequest("", "")).ErrorCode, kerr.InvalidGroupID},
		{"a stranger's heartbeat", beat("who", 1), kerr.UnknownMemberID},
		{"a heartbeat of the last generation", beat(joined.MemberID, joined.Generation-1), kerr.IllegalGeneration},
		{"a commit before the assignment", commit(joined.MemberID, joined.Generation), kerr.RebalanceInProgress},
		{"a commit of nobody while there are members", commit("", -1), kerr.UnknownMemberID},
		{"a commit of the last generation", commit(joined.MemberID, joined.Generation-1), kerr.IllegalGeneration},
	} {
		if c.got != c.want.Code {
			t.Errorf("%s: %v, not %v", c.what, kerr.ErrorForCode(c.got), c.want)
		}
	}
}

// TestOffsetDelete takes a group's offset away, which only a group that doesn't read the topic allows.
func TestOffsetDelete(t *testing.T) {
	k := newGroupKit(t)
	if _, _, err := k.srv.parts.journal.Partition(t.Context(), "g"); err != nil {
		t.Fatal(err)
	}
	commitAlone(t, k, "g")
	del := func(group, topic string) (int16, string) {
		req := kmsg.NewPtrOffsetDeleteRequest()
		req.Group = group
		req.Topics = []kmsg.OffsetDeleteRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}}
		resp, of := tell[*kmsg.OffsetDeleteResponse](t, k, 0, req), ""
		for _, topic := range resp.Topics {
			for _, p := range topic.Partitions {
				of += fmt.Sprint(topic.Topic, p.Partition, ":", p.ErrorCode)
			}
		}
		return resp.ErrorCode, of
	}
	for _, c := range []struct {
		group, topic string
		code         int16
		of           string
	}{
		{"g", "t", 0, "t0:0"},
		{"g", "none", 0, fmt.Sprint("none0:", kerr.UnknownTopicOrPartition.Code)},
		{"nobody", "t", kerr.GroupIDNotFound.Code, ""},
	} {
		if code, of := del(c.group, c.topic); code != c.code || of != c.of {
			t.Errorf("%s of %s: %d, %q; not %d, %q", c.topic, c.group, code, of, c.code, c.of)
		}
	}
}

// commitAlone commits an offset of a group without members, as soon as its coordinator is there.
func commitAlone(t *testing.T, k *kit, group string) {
	t.Helper()
	for {
		switch code := tell[*kmsg.OffsetCommitResponse](t, k, 9, commitRequest(k, 9, group, "", -1, 1)).Topics[0].Partitions[0].ErrorCode; code {
		case 0:
			return
		case kerr.CoordinatorLoadInProgress.Code, kerr.NotCoordinator.Code:
		default:
			t.Fatal(kerr.ErrorForCode(code))
		}
	}
}

// TestPendingOffsets: what a transaction commits for a group is the group's when it ends, also where another coordinator has taken over meanwhile.
func TestPendingOffsets(t *testing.T) {
	k := newGroupKit(t)
	if _, _, err := k.srv.parts.journal.Partition(t.Context(), "g"); err != nil {
		t.Fatal(err)
	}
	pend := func(producer, offset int64) {
		t.Helper()
		req := kmsg.NewPtrTxnOffsetCommitRequest()
		req.Group, req.ProducerID, req.Generation = "g", producer, -1
		p := kmsg.NewTxnOffsetCommitRequestTopicPartition()
		p.Offset = offset
		req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{p}}}
		for {
			code := k.srv.parts.groups.PendOffsets(access.WithNode(t.Context()), req).Topics[0].Partitions[0].ErrorCode
			if code == 0 {
				return
			}
			if code != kerr.CoordinatorLoadInProgress.Code && code != kerr.NotCoordinator.Code {
				t.Fatal(kerr.ErrorForCode(code))
			}
		}
	}
	fetch := func(stable bool) string {
		q := kmsg.NewOffsetFetchRequestGroup()
		q.Group, q.Topics = "g", []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t", Partitions: []int32{0}}}
		r := k.srv.parts.groups.fetchOffsets(access.WithNode(t.Context()), &client{view: k.srv.view, audit: k, is: identity{Identity: access.Node}}, q, 9, stable)
		if r.ErrorCode != 0 {
			return fmt.Sprint(kerr.ErrorForCode(r.ErrorCode))
		}
		p := r.Topics[0].Partitions[0]
		return fmt.Sprint(p.Offset, " ", kerr.TypedErrorForCode(p.ErrorCode) == kerr.UnstableOffsetCommit)
	}
	expect := func(what, want string, stable bool) {
		t.Helper()
		if got := fetch(stable); got != want {
			t.Errorf("%s: %s, not %s", what, got, want)
		}
	}
	pend(1, 10)
	pend(2, 20)
	expect("while transactions are open", "-1 false", false)
	expect("while transactions are open, stable", "-1 true", true)
	if err := k.srv.parts.groups.EndOffsets(access.WithNode(t.Context()), "g", 1, true); err != nil {
		t.Fatal(err)
	}
	expect("after the first commit", "10 false", false)
	expect("after the first commit, stable", "-1 true", true)

	// A second journal reads the same log, as the next coordinator would.
	next := journal.New(journal.Config{
		Self: "n1", Logs: k.host, State: k.srv.view.State, Changed: k.srv.view.NextState, Propose: k.Propose, Log: k.srv.log.Logger, Kinds: []journal.Kind{k.srv.parts.groups.journalKind()},
	})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); next.Run(ctx) }()
	defer func() { cancel(); <-ended }()
	l, err := next.Lead(groupPrefix, "g")
	for ; err != nil; l, err = next.Lead(groupPrefix, "g") {
		if !fault.Retryable(err) {
			t.Fatal(err)
		}
		time.Sleep(time.Millisecond) // until it is read; the test's own limit holds
	}
	g := l.State(groupPrefix).(*groupLead)
	at := place{"t", 0}
	g.mu.Lock()
	if again := g.groups["g"]; again == nil || again.offsets[at].GetOffset() != 10 || again.pending[2][at].GetOffset() != 20 || len(again.pending) != 1 {
		t.Errorf("read again: %+v", again)
	}
	g.mu.Unlock()
	if err := k.srv.parts.groups.EndOffsets(access.WithNode(t.Context()), "g", 2, false); err != nil {
		t.Fatal(err)
	}
	expect("after the second was aborted", "10 false", true)
}

// TestJournalIsShortened: a real log is trimmed once what is alive is behind, and says the same afterwards.
func TestJournalIsShortened(t *testing.T) {
	k := newGroupKit(t)
	open := func(snapshot int64) *journal.Lead {
		j := journal.New(journal.Config{
			Self: "n1", Logs: k.host, State: k.srv.view.State, Changed: k.srv.view.NextState, Propose: k.Propose, Log: k.srv.log.Logger, SnapshotBytes: snapshot,
			Kinds: []journal.Kind{k.srv.parts.groups.journalKind()},
		})
		if _, _, err := j.Partition(t.Context(), "g"); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan struct{})
		go func() { defer close(ended); j.Run(ctx) }()
		t.Cleanup(func() { cancel(); <-ended })
		for {
			l, err := j.Lead(groupPrefix, "g")
			if err == nil {
				return l
			}
			if !fault.Retryable(err) {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond) // until it is read; the test's own limit holds
		}
	}
	l := open(4000)
	for i := range 500 {
		done := make(chan error, 1)
		value, err := proto.Marshal(&internalv1.GroupOffset{Offset: int64(i), Metadata: make([]byte, 50)})
		if err != nil {
			t.Fatal(err)
		}
		l.Append([]journal.Entry{{Key: offsetKey("g", place{"t", int32(i % 10)}), Value: value}}, func(err error) { done <- err })
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
	end, err := k.host.End(l.Partition(), k.srv.view.topics().byName[internaltable.KafkaState].logs[0])
	if err != nil || end.Start < 300 || end.Bytes > 10_000 {
		t.Errorf("the log: %+v, %v", end, err)
	}
	g := open(0).State(groupPrefix).(*groupLead).groups["g"]
	for i := range int32(10) {
		if o := g.offsets[place{"t", i}]; o.GetOffset() != int64(490+i) {
			t.Errorf("partition %d: %v", i, o)
		}
	}
}

// TestExpiry: which offsets go, and when.
func TestExpiry(t *testing.T) {
	k := newGroupKit(t)
	now := time.Now()
	l := &groupLead{coord: k.srv.parts.groups, groups: map[string]*consumerGroup{}}
	offset := func(topic string, age time.Duration) *internalv1.GroupOffset {
		o := &internalv1.GroupOffset{CommittedMs: now.Add(-age).UnixMilli(), TopicId: make([]byte, 16)}
		if t := k.srv.view.topics().byName[topic]; t != nil {
			o.TopicId = t.id[:]
		}
		return o
	}
	const old = offsetRetention + time.Hour
	for _, c := range []struct {
		what, topic string
		record      *internalv1.GroupRecord
		age         time.Duration
		want        int
	}{
		{"new", "t", nil, time.Hour, 0},
		{"old, of nobody", "t", nil, old, 1},
		{"old, and the last member has just left", "t", &internalv1.GroupRecord{ProtocolType: group.Consumers, EmptySinceMs: now.UnixMilli()}, old, 0},
		{"old, and the last member left long ago", "t", &internalv1.GroupRecord{ProtocolType: group.Consumers, EmptySinceMs: now.Add(-old).UnixMilli()}, old, 1},
		{"old, and consumed", "t", stableRecord("t"), old, 0},
		{"old, and the members consume something else", "t", stableRecord("u"), old, 1},
		{"of a topic that is gone", "gone", nil, time.Hour, 1},
	} {
		g := l.get(c.what)
		if c.record != nil {
			g.members.Restore(c.record, now)
		}
		g.set(place{c.topic, 0}, offset(c.topic, c.age))
		if got := g.expired(k.srv.view.topics(), now); len(got) != c.want {
			t.Errorf("%s: %v", c.what, got)
		}
	}
}

// The setting offsets.retention.minutes moves the expiry in both directions.
func TestOffsetRetentionSetting(t *testing.T) {
	k := newGroupKit(t)
	if _, _, err := k.srv.parts.journal.Partition(t.Context(), "g"); err != nil {
		t.Fatal(err)
	}
	commitAlone(t, k, "g")
	kept := func(minutes string, after time.Duration) bool {
		change := kmsg.NewPtrIncrementalAlterConfigsRequest()
		change.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "offsets.retention.minutes", Value: &minutes}}}}
		if got := tell[*kmsg.IncrementalAlterConfigsResponse](t, k, 1, change).Resources[0]; got.ErrorCode != 0 {
			t.Fatalf("%+v", got)
		}
		expired := 0
		if err := k.srv.parts.groups.lookAtGroup(k.srv.ctx, "g", func(now time.Time, g *consumerGroup) { expired = len(g.expired(k.srv.view.topics(), now.Add(after))) }); err != nil {
			t.Fatal(err)
		}
		return expired == 0
	}
	if !kept("2147483647", 2*offsetRetention) || kept("1", 2*time.Minute) {
		t.Error("the setting has no effect")
	}
}

func stableRecord(topic string) *internalv1.GroupRecord {
	return &internalv1.GroupRecord{ProtocolType: group.Consumers, Protocol: "range", Assigned: true, Generation: 3, Members: []*internalv1.GroupMember{{
		Id: "m", SessionMs: 10_000, Protocols: []*internalv1.GroupProtocol{{Name: "range", Metadata: (&kmsg.ConsumerMemberMetadata{Topics: []string{topic}}).AppendTo(nil)}},
	}}}
}

// TestLagIsBounded: many partitions don't make many series.
func TestLagIsBounded(t *testing.T) {
	var rows []GroupRow
	for g := range 4 {
		for p := range 3 {
			rows = append(rows, GroupRow{Group: fmt.Sprint("g", g), Topic: "t", Partition: int32(p), Lag: int64(g + 1)})
		}
	}
	rows = append(rows, GroupRow{Group: "new", Topic: "t", Lag: -1})
	for _, c := range []struct {
		most int
		want string
	}{
		{12, "g0/0=1 g0/1=1 g0/2=1 g1/0=2 g1/1=2 g1/2=2 g2/0=3 g2/1=3 g2/2=3 g3/0=4 g3/1=4 g3/2=4 "},
		{5, "g0/all=3 g1/all=6 g2/all=9 g3/all=12 "},
		{3, "g3/all=12 g2/all=9 other/all=9 "},
	} {
		got := ""
		for _, l := range boundLags(append([]GroupRow{}, rows...), c.most) {
			got += fmt.Sprintf("%s/%s=%d ", l.Group, l.Partition, l.Records)
		}
		if got != c.want {
			t.Errorf("at most %d: %s", c.most, got)
		}
	}
}
