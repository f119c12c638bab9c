package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/access"
)

// TestACLs: Kafka's rules are what roles were granted, and changing them is GRANT and REVOKE.
func TestACLs(t *testing.T) {
	k := newKit(t, nil)
	k.create(raw("t"))
	if got := errorsIn(tell[kmsg.Response](t, k, 3, kmsg.NewPtrDescribeACLsRequest())); got != "SECURITY_DISABLED" {
		t.Errorf("an open cluster's rules: %s", got)
	}
	k.allow(office(t))
	list := kmsg.NewPtrDescribeACLsRequest()
	list.ResourceType, list.ResourcePatternType, list.Operation, list.PermissionType = 1, 1, 1, 1
	var all []string
	for _, r := range tellAs[*kmsg.DescribeACLsResponse](t, k, "meg", 3, list).Resources {
		for _, a := range r.ACLs {
			all = append(all, fmt.Sprint(r.ResourceType, " ", r.ResourceName, " ", a.Principal, " ", a.Operation))
		}
	}
	if got, want := strings.Join(all, "; "), "TOPIC t User:ann ALL; TOPIC t User:bob READ; CLUSTER kafka-cluster User:ann CREATE; CLUSTER kafka-cluster User:meg DESCRIBE"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	of := func(kind kmsg.ACLResourceType, name string, operation kmsg.ACLOperation) kmsg.CreateACLsRequestCreation {
		c := topicRule("eve", name, operation)
		c.ResourceType = kind
		return c
	}
	with := func(c kmsg.CreateACLsRequestCreation, change func(*kmsg.CreateACLsRequestCreation)) kmsg.CreateACLsRequestCreation {
		change(&c)
		return c
	}
	for _, c := range []struct {
		rule kmsg.CreateACLsRequestCreation
		want string // a statement, or what the error says; empty: it changes nothing
	}{
		{topicRule("eve", `a"b`, kmsg.ACLOperationRead), `GRANT SELECT ON "a""b" TO "eve"`},
		{topicRule("*", "t", kmsg.ACLOperationWrite), `GRANT INSERT ON "t" TO PUBLIC`},
		{topicRule("eve", "*", kmsg.ACLOperationRead), `GRANT pg_read_all_data TO "eve"`},
		{of(kmsg.ACLResourceTypeCluster, clusterName, kmsg.ACLOperationCreate), `GRANT CREATE ON SCHEMA public TO "eve"`},
		{of(kmsg.ACLResourceTypeGroup, "g", kmsg.ACLOperationRead), ""},
		{topicRule("bob", "t", kmsg.ACLOperationDescribe), ""},
		{topicRule("eve", "t", kmsg.ACLOperationDescribe), "implied by Read or Write"},
		{topicRule("eve", "t", kmsg.ACLOperationAlter), "OWNER TO"},
		{of(kmsg.ACLResourceTypeCluster, clusterName, kmsg.ACLOperationAlter), "SUPERUSER"},
		{with(topicRule("eve", "t", kmsg.ACLOperationRead), func(c *kmsg.CreateACLsRequestCreation) { c.PermissionType = kmsg.ACLPermissionTypeDeny }), "DENY ACLs are not supported"},
		{with(topicRule("eve", "t", kmsg.ACLOperationRead), func(c *kmsg.CreateACLsRequestCreation) { c.Host = "10.0.0.1" }), "omit the host"},
		{with(topicRule("eve", "t", kmsg.ACLOperationRead), func(c *kmsg.CreateACLsRequestCreation) { c.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed }), "DEFAULT PRIVILEGES"},
		{with(topicRule("eve", "t", kmsg.ACLOperationRead), func(c *kmsg.CreateACLsRequestCreation) { c.Principal = "Group:x" }), "such as User:app"},
	} {
		req := kmsg.NewPtrCreateACLsRequest()
		req.Creations = []kmsg.CreateACLsRequestCreation{c.rule}
		r := tellAs[*kmsg.CreateACLsResponse](t, k, "admin", 3, req).Results[0]
		got := deref(r.ErrorMessage)
		if r.ErrorCode == 0 {
			got = k.ran()
		}
		if got != c.want && !(r.ErrorCode != 0 && c.want != "" && strings.Contains(got, c.want)) && got != "admin: "+c.want {
			t.Errorf("%+v: %q, want %q", c.rule, got, c.want)
		}
	}
	deny := each(t)["DeleteACLs"]
	if got := tellAs[*kmsg.DeleteACLsResponse](t, k, "admin", 3, deny).Results[0].MatchingACLs; len(got) != 1 || got[0].Principal != "User:bob" {
		t.Errorf("deleted: %+v", got)
	}
	if got, want := k.ran(), `admin: REVOKE SELECT ON "t" FROM "bob"`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// TestPasswords: what tools set of users' credentials are their roles' passwords, of each mechanism one.
func TestPasswords(t *testing.T) {
	k := newKit(t, nil)
	k.allow(office(t))
	set := func(as, user string, mechanism int8) (string, *kerr.Error) {
		req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		req.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{Name: user, Mechanism: mechanism, Iterations: 5000, Salt: []byte("s"), SaltedPassword: []byte("p")}}
		r := tellAs[*kmsg.AlterUserSCRAMCredentialsResponse](t, k, as, 0, req).Results[0]
		return k.ran(), kerr.TypedErrorForCode(r.ErrorCode)
	}
	kept := k.policy.Load().Role("bob").Password
	one := access.FromSalted(access.SHA512, []byte("p"), []byte("s"), 5000).String()
	if got, err := set("admin", "bob", 2); err != nil || got != `admin: ALTER ROLE "bob" PASSWORD '`+kept+" "+one+"'" {
		t.Errorf("%s, %v", got, err)
	}
	if got, err := set("admin", "new", 2); err != nil || got != `admin: CREATE ROLE "new" LOGIN PASSWORD '`+one+"'" {
		t.Errorf("%s, %v", got, err)
	}
	if _, err := set("eve", "bob", 2); err != kerr.ClusterAuthorizationFailed {
		t.Errorf("another's password: %v", err)
	}
	remove := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	remove.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "ann", Mechanism: 1}, {Name: "ann", Mechanism: 2}}
	tellAs[kmsg.Response](t, k, "admin", 0, remove)
	if got := k.ran(); got != `admin: ALTER ROLE "ann" PASSWORD NULL` {
		t.Error(got)
	}
}
