package kafka

import (
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"net"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/fetch"
)

// office is a closed cluster: ann owns the topic t, bob may read it, eve may do nothing, and meg watches. Passwords are the names.
func office(t testing.TB) *internalv1.Access {
	t.Helper()
	role := func(id uint64, name string) *internalv1.RoleDef {
		v, err := access.NewVerifier(access.SHA256, name)
		if err != nil {
			t.Fatal(err)
		}
		w, err := access.NewVerifier(access.SHA512, name)
		if err != nil {
			t.Fatal(err)
		}
		return &internalv1.RoleDef{Id: id, Name: name, Login: true, Password: v.String(), Password_512: w.String()}
	}
	admin, meg := role(100, "admin"), role(104, "meg")
	admin.Superuser, meg.MemberOf = true, []*internalv1.Membership{{Role: 1}}
	return &internalv1.Access{
		Closed: true, Roles: []*internalv1.RoleDef{admin, role(101, "ann"), role(102, "bob"), role(103, "eve"), meg},
		Objects: []*internalv1.ObjectAccess{
			{Class: access.Relation, Name: "t", Owner: 101, Grants: []*internalv1.Grant{{Role: 102, Privileges: uint32(access.Select)}}},
			{Class: access.Schema, Name: "public", Grants: []*internalv1.Grant{{Role: 101, Privileges: uint32(access.Create)}}},
		},
	}
}

// logIn is what a client sends first that logs in by a mechanism.
func logIn(user, password string) []byte {
	hello, login := kmsg.NewPtrSASLHandshakeRequest(), kmsg.NewPtrSASLAuthenticateRequest()
	hello.Mechanism, login.SASLAuthBytes = "PLAIN", []byte("\x00"+user+"\x00"+password)
	return append(request(hello, 1, 1), request(login, 1, 2)...)
}

// tellAs is tell by a client that has logged in.
func tellAs[R kmsg.Response](t testing.TB, k *kit, user string, v int16, req kmsg.Request) R {
	t.Helper()
	api := k.srv.handlers[req.Key()]
	v = min(max(v, api.min), api.max)
	answers := converseUntil(t, k.addr, append(logIn(user, user), request(req, v, 7)...), 3)
	if len(answers) != 3 {
		t.Fatalf("%s as %s: %d answers", keyName(req.Key()), user, len(answers))
	}
	resp := req.ResponseKind()
	resp.SetVersion(v)
	body := answers[2][4:]
	if resp.IsFlexible() && req.Key() != kmsg.ApiVersions.Int16() {
		body = body[1:]
	}
	if err := resp.ReadFrom(body); err != nil {
		t.Fatalf("%s as %s: %v", keyName(req.Key()), user, err)
	}
	return resp.(R)
}

// errorsIn lists the errors in an answer, each once.
func errorsIn(resp any) string {
	found := map[string]bool{}
	var look func(v reflect.Value)
	look = func(v reflect.Value) {
		switch v.Kind() {
		case reflect.Pointer:
			if !v.IsNil() {
				look(v.Elem())
			}
		case reflect.Slice:
			for i := range v.Len() {
				look(v.Index(i))
			}
		case reflect.Struct:
			for i := range v.NumField() {
				if v.Type().Field(i).Name == "ErrorCode" {
					if e := kerr.TypedErrorForCode(int16(v.Field(i).Int())); e != nil {
						found[e.Message] = true
					}
				} else {
					look(v.Field(i))
				}
			}
		}
	}
	look(reflect.ValueOf(resp))
	return strings.Join(slices.Sorted(maps.Keys(found)), " ")
}

// each has a request of every kind that is served, about the topic t, the group g and the transactional id x.
func each(t testing.TB) map[string]kmsg.Request {
	out := map[string]kmsg.Request{}
	for _, req := range append(requests(t), adminRequests()...) {
		out[keyName(req.Key())] = req
	}
	put := func(req kmsg.Request) { out[keyName(req.Key())] = req }
	topic, id := "t", "x"
	epochs := kmsg.NewPtrOffsetForLeaderEpochRequest()
	epochs.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: topic, Partitions: make([]kmsg.OffsetForLeaderEpochRequestTopicPartition, 1)}}
	put(epochs)
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.CoordinatorKeys = []string{"g"}
	put(find)
	put(joinRequest("g", ""))
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group, commit.Generation = "g", -1
	commit.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 1)}}
	put(commit)
	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Groups = []kmsg.OffsetFetchRequestGroup{{Group: "g", Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: topic, Partitions: []int32{0}}}}}
	put(fetch)
	sync, beat, leave := kmsg.NewPtrSyncGroupRequest(), kmsg.NewPtrHeartbeatRequest(), kmsg.NewPtrLeaveGroupRequest()
	sync.Group, beat.Group, leave.Group = "g", "g", "g"
	put(sync)
	put(beat)
	put(leave)
	describe, remove, forget := kmsg.NewPtrDescribeGroupsRequest(), kmsg.NewPtrDeleteGroupsRequest(), kmsg.NewPtrOffsetDeleteRequest()
	describe.Groups, remove.Groups, forget.Group = []string{"g"}, []string{"g"}, "g"
	forget.Topics = []kmsg.OffsetDeleteRequestTopic{{Topic: topic, Partitions: make([]kmsg.OffsetDeleteRequestTopicPartition, 1)}}
	put(describe)
	put(remove)
	put(forget)
	put(kmsg.NewPtrListGroupsRequest())
	member, members := kmsg.NewPtrConsumerGroupHeartbeatRequest(), kmsg.NewPtrConsumerGroupDescribeRequest()
	member.Group, member.MemberID, member.SubscribedTopicNames, members.Groups = "g", "m", []string{topic}, []string{"g"}
	put(member)
	put(members)
	put(&kmsg.ShareGroupHeartbeatRequest{GroupID: "g", MemberID: "m", SubscribedTopicNames: []string{topic}})
	put(&kmsg.ShareGroupDescribeRequest{GroupIDs: []string{"g"}})
	put(&kmsg.ShareFetchRequest{GroupID: new("g"), MemberID: new("m"), MaxRecords: 1}) // test/features/queues asks for a partition
	put(&kmsg.ShareAcknowledgeRequest{GroupID: new("g"), MemberID: new("other"), ShareSessionEpoch: 1})
	put(&kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "g"}}})
	put(&kmsg.AlterShareGroupOffsetsRequest{GroupID: "g", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: topic}}})
	put(&kmsg.DeleteShareGroupOffsetsRequest{GroupID: "g", Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}}})
	begin := kmsg.NewPtrInitProducerIDRequest()
	begin.TransactionalID, begin.TransactionTimeoutMillis = &id, 1000
	put(begin)
	add := kmsg.NewPtrAddPartitionsToTxnRequest()
	add.Transactions = []kmsg.AddPartitionsToTxnRequestTransaction{{TransactionalID: id, Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: topic, Partitions: []int32{0}}}}}
	put(add)
	group, end, pend := kmsg.NewPtrAddOffsetsToTxnRequest(), kmsg.NewPtrEndTxnRequest(), kmsg.NewPtrTxnOffsetCommitRequest()
	group.TransactionalID, group.Group, end.TransactionalID, pend.TransactionalID, pend.Group = id, "g", id, id, "g"
	pend.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, Partitions: make([]kmsg.TxnOffsetCommitRequestTopicPartition, 1)}}
	put(group)
	put(end)
	put(pend)
	producers, transactions := kmsg.NewPtrDescribeProducersRequest(), kmsg.NewPtrDescribeTransactionsRequest()
	producers.Topics, transactions.TransactionalIDs = []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: []int32{0}}}, []string{id}
	put(producers)
	put(transactions)
	put(kmsg.NewPtrListTransactionsRequest())
	allow, deny, password := kmsg.NewPtrCreateACLsRequest(), kmsg.NewPtrDeleteACLsRequest(), kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	allow.Creations = []kmsg.CreateACLsRequestCreation{topicRule("eve", "t", kmsg.ACLOperationWrite)}
	deny.Filters = []kmsg.DeleteACLsRequestFilter{{ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAny}}
	password.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{Name: "ann", Mechanism: 1, Iterations: 4096, Salt: []byte("s"), SaltedPassword: []byte("p")}}
	put(allow)
	put(deny)
	put(password)
	return out
}

// topicRule is Kafka's rule that lets a user do something with a topic.
func topicRule(user, topic string, operation kmsg.ACLOperation) kmsg.CreateACLsRequestCreation {
	return kmsg.CreateACLsRequestCreation{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: topic, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: "User:" + user, Host: "*", Operation: operation, PermissionType: kmsg.ACLPermissionTypeAllow,
	}
}

// refusals is what a role without any right hears of every kind of request, while all that they are about is another's. Empty: the answer tells nothing that
// isn't the role's.
var refusals = map[string]string{
	"Produce": "TOPIC_AUTHORIZATION_FAILED", "Fetch": "TOPIC_AUTHORIZATION_FAILED", "ListOffsets": "TOPIC_AUTHORIZATION_FAILED", "Metadata": "TOPIC_AUTHORIZATION_FAILED",
	"OffsetForLeaderEpoch": "TOPIC_AUTHORIZATION_FAILED", "ApiVersions": "",
	"FindCoordinator": "", "JoinGroup": "GROUP_AUTHORIZATION_FAILED", "SyncGroup": "GROUP_AUTHORIZATION_FAILED", "Heartbeat": "GROUP_AUTHORIZATION_FAILED",
	"LeaveGroup": "GROUP_AUTHORIZATION_FAILED", "OffsetCommit": "TOPIC_AUTHORIZATION_FAILED", "OffsetFetch": "GROUP_AUTHORIZATION_FAILED",
	"DescribeGroups": "GROUP_AUTHORIZATION_FAILED", "ListGroups": "", "DeleteGroups": "GROUP_AUTHORIZATION_FAILED", "OffsetDelete": "GROUP_AUTHORIZATION_FAILED",
	"ConsumerGroupHeartbeat": "TOPIC_AUTHORIZATION_FAILED", "ConsumerGroupDescribe": "GROUP_AUTHORIZATION_FAILED",
	"ShareGroupHeartbeat": "TOPIC_AUTHORIZATION_FAILED", "ShareGroupDescribe": "GROUP_AUTHORIZATION_FAILED", "ShareFetch": "",
	"ShareAcknowledge": "SHARE_SESSION_NOT_FOUND", "DescribeShareGroupOffsets": "GROUP_AUTHORIZATION_FAILED",
	"AlterShareGroupOffsets": "GROUP_AUTHORIZATION_FAILED", "DeleteShareGroupOffsets": "GROUP_AUTHORIZATION_FAILED",
	"InitProducerID": "TRANSACTIONAL_ID_AUTHORIZATION_FAILED", "AddPartitionsToTxn": "TOPIC_AUTHORIZATION_FAILED", "AddOffsetsToTxn": "TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
	"TxnOffsetCommit": "TRANSACTIONAL_ID_AUTHORIZATION_FAILED", "EndTxn": "TRANSACTIONAL_ID_AUTHORIZATION_FAILED", "DescribeProducers": "TOPIC_AUTHORIZATION_FAILED",
	"DescribeTransactions": "TRANSACTIONAL_ID_AUTHORIZATION_FAILED", "ListTransactions": "",
	"CreateTopics": "TOPIC_AUTHORIZATION_FAILED", "DeleteTopics": "TOPIC_AUTHORIZATION_FAILED", "DeleteRecords": "TOPIC_AUTHORIZATION_FAILED",
	"CreatePartitions": "TOPIC_AUTHORIZATION_FAILED", "DescribeConfigs": "CLUSTER_AUTHORIZATION_FAILED INVALID_REQUEST TOPIC_AUTHORIZATION_FAILED",
	"AlterConfigs": "TOPIC_AUTHORIZATION_FAILED", "IncrementalAlterConfigs": "TOPIC_AUTHORIZATION_FAILED", "ListConfigResources": "", "DescribeCluster": "",
	"DescribeLogDirs": "CLUSTER_AUTHORIZATION_FAILED", "AlterReplicaLogDirs": "CLUSTER_AUTHORIZATION_FAILED", "DescribeTopicPartitions": "TOPIC_AUTHORIZATION_FAILED",
	"AlterPartitionAssignments": "CLUSTER_AUTHORIZATION_FAILED", "ListPartitionReassignments": "CLUSTER_AUTHORIZATION_FAILED", "ElectLeaders": "CLUSTER_AUTHORIZATION_FAILED",
	"DescribeQuorum": "CLUSTER_AUTHORIZATION_FAILED",
	"SASLHandshake":  "UNSUPPORTED_SASL_MECHANISM", "SASLAuthenticate": "ILLEGAL_SASL_STATE", "DescribeACLs": "CLUSTER_AUTHORIZATION_FAILED",
	"CreateACLs": "CLUSTER_AUTHORIZATION_FAILED", "DeleteACLs": "CLUSTER_AUTHORIZATION_FAILED", "DescribeClientQuotas": "CLUSTER_AUTHORIZATION_FAILED",
	"AlterClientQuotas": "CLUSTER_AUTHORIZATION_FAILED", "DescribeUserSCRAMCredentials": "CLUSTER_AUTHORIZATION_FAILED", "AlterUserSCRAMCredentials": "CLUSTER_AUTHORIZATION_FAILED",
}

// makeJournal has the cluster make what groups and transactions are kept in.
func makeJournal(t testing.TB, k *kit) {
	t.Helper()
	tellAs[kmsg.Response](t, k, "admin", 4, each(t)["FindCoordinator"])
}

// TestRules asks for everything as a role that has no right to it. Every request has a rule, and one without is refused.
func TestRules(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("t"))
	k.allow(office(t))
	all := each(t)
	makeJournal(t, k)
	owned := func(name string, v int16) {
		t.Helper()
		wait(t, func() bool { // until the coordinator is there
			said := errorsIn(tellAs[kmsg.Response](t, k, "ann", v, all[name]))
			if said != "" && !strings.Contains(said, "COORDINATOR") {
				t.Fatalf("%s as the owner: %s", name, said)
			}
			return said == ""
		})
	}
	owned("OffsetCommit", 9)
	owned("InitProducerID", 4)
	for _, key := range slices.Sorted(maps.Keys(k.srv.handlers)) {
		name := keyName(key)
		want, ok := refusals[name]
		if k.srv.handlers[key].rule == (rule{}) || !ok || all[name] == nil {
			t.Errorf("%s has no rule, or isn't in this test", name)
			continue
		}
		version := k.srv.handlers[key].max
		if names := map[string]int16{"Produce": produceIDs - 1, "Fetch": fetch.TopicIDVersion - 1, "OffsetCommit": 9, "OffsetFetch": 9}[name]; names > 0 {
			version = names // later ones have ids
		}
		resp := tellAs[kmsg.Response](t, k, "eve", version, all[name])
		if got := errorsIn(resp); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
		if want == "" && name != "DescribeCluster" && name != "ApiVersions" {
			for _, secret := range []string{`"t"`, `"g"`, `"x"`} {
				if text := string(resp.AppendTo(nil)); name != "FindCoordinator" && strings.Contains(text, strings.Trim(secret, `"`)+"\x00") {
					t.Errorf("%s tells of %s: %q", name, secret, text)
				}
			}
		}
	}
	// A running server reads its handlers without a lock, so change those of one that has had no connection.
	k = newKit(t, nil)
	k.allow(office(t))
	api := k.srv.handlers[kmsg.Metadata.Int16()]
	api.rule = rule{}
	k.srv.handlers[kmsg.Metadata.Int16()] = api
	if answers := converse(t, k.addr, append(logIn("admin", "admin"), request(kmsg.NewPtrMetadataRequest(), 1, 1)...)); len(answers) != 2 {
		t.Error("a request without a rule is served")
	}
}

// TestRevoke: a consumer that waits for records hears at once that it may no longer read them, and one whose role is gone loses its connection.
func TestRevoke(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("t"))
	all := office(t)
	k.allow(all)
	fetch := each(t)["Fetch"].(*kmsg.FetchRequest)
	fetch.MaxWaitMillis = 60_000
	ask := func() <-chan string { // begins to wait, and tells what comes of it
		c, err := net.Dial("tcp", k.addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		if _, err := c.Write(append(logIn("bob", "bob"), request(fetch, 12, 7)...)); err != nil {
			t.Fatal(err)
		}
		said := make(chan string, 2)
		go func() {
			var last []byte
			for range 3 {
				head := make([]byte, lengthBytes)
				if _, err := io.ReadFull(c, head); err != nil {
					said <- "lost"
					return
				}
				last = make([]byte, binary.BigEndian.Uint32(head))
				if _, err := io.ReadFull(c, last); err != nil {
					said <- "lost"
					return
				}
			}
			resp := fetch.ResponseKind()
			resp.SetVersion(12)
			if err := resp.ReadFrom(last[5:]); err != nil {
				said <- err.Error()
				return
			}
			said <- errorsIn(resp)
			_, err := io.ReadFull(c, last)
			said <- fmt.Sprint(err)
		}()
		wait(t, func() bool {
			k.srv.mu.Lock()
			defer k.srv.mu.Unlock()
			for c := range k.srv.conns {
				if c.waiting.Load() > 0 && c.known() {
					return true
				}
			}
			return false
		})
		return said
	}
	open := office(t)
	open.Closed = false
	k.allow(open)
	said := ask()
	k.allow(all)
	if got := <-said; got != "lost" {
		t.Errorf("who came before the cluster closed hears %q, rather than log in anew", got)
	}
	said = ask()
	less := office(t)
	less.Roles, less.Objects[0].Grants = all.Roles, nil
	k.allow(less)
	if got := <-said; got != "TOPIC_AUTHORIZATION_FAILED" {
		t.Errorf("after a REVOKE: %q", got)
	}
	k.allow(all)
	said = ask()
	gone := office(t)
	gone.Roles = slices.DeleteFunc(slices.Clone(all.Roles), func(r *internalv1.RoleDef) bool { return r.Name == "bob" })
	k.allow(gone)
	got := <-said
	if got == "TOPIC_AUTHORIZATION_FAILED" { // which it may hear before
		got = <-said
	}
	if got != "lost" && got != "EOF" {
		t.Errorf("after DROP ROLE: %q", got)
	}
}

// TestOwners: a group is who used it first, and of the roles that are members of that one; superusers leave it so.
func TestOwners(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("t"))
	all := office(t)
	all.Objects[0].Grants = append(all.Objects[0].Grants, &internalv1.Grant{Role: 103, Privileges: uint32(access.Select)}, &internalv1.Grant{Role: 104, Privileges: uint32(access.Select)})
	all.Roles[4].MemberOf = append(all.Roles[4].MemberOf, &internalv1.Membership{Role: 102})
	k.allow(all)
	makeJournal(t, k)
	commit := func(user, group string) (said string) {
		req := each(t)["OffsetCommit"].(*kmsg.OffsetCommitRequest)
		req.Group = group
		wait(t, func() bool {
			said = errorsIn(tellAs[kmsg.Response](t, k, user, 9, req))
			return !strings.Contains(said, "COORDINATOR")
		})
		return said
	}
	for _, c := range []struct{ user, group, want string }{
		{"admin", "g", ""}, {"bob", "g", ""}, {"eve", "g", "GROUP_AUTHORIZATION_FAILED"}, {"meg", "g", ""}, {"admin", "g", ""}, {"bob", "g", ""}, {"eve", "h", ""}, {"bob", "h", "GROUP_AUTHORIZATION_FAILED"},
	} {
		if got := commit(c.user, c.group); got != c.want {
			t.Errorf("%s in %s: %q, want %q", c.user, c.group, got, c.want)
		}
	}
	list := func(user string) string {
		return string(tellAs[kmsg.Response](t, k, user, 4, kmsg.NewPtrListGroupsRequest()).AppendTo(nil))
	}
	if bob, meg := list("bob"), list("meg"); !strings.Contains(bob, "\x02g") || strings.Contains(bob, "\x02h") || !strings.Contains(meg, "\x02h") {
		t.Errorf("bob sees %q, meg %q", bob, meg)
	}
	all = office(t)
	all.Roles = slices.Delete(all.Roles, 2, 3)
	all.Objects[0].Grants[0].Role = 103
	k.allow(all)
	if got := commit("eve", "g"); got != "" {
		t.Errorf("a group whose owner is gone: %s", got)
	}
}
