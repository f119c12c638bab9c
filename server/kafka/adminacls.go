package kafka

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/access"
)

// Kafka's access rules are a view of what roles were granted, as far as both can say the same: a topic by its name, a role, and a right. A change is the
// GRANT or REVOKE that a user would have written, and so is who may make it.

const (
	clusterName   = "kafka-cluster" // Kafka's name for the one resource of that kind
	everyTopic    = "*"
	userPrefix    = "User:"
	everybodyName = "*"
	anyHost       = "*"
)

// acl is one rule, which allows something.
type acl struct {
	kind      kmsg.ACLResourceType
	name      string
	role      string // everybodyName: all roles
	operation kmsg.ACLOperation
}

// acls lists all rules.
func (sa *securityAdmin) acls() []acl {
	p := sa.view.Policy()
	name := func(role uint64) string {
		if role == 0 {
			return everybodyName
		}
		return p.RoleByID(role).GetName()
	}
	var out []acl
	for _, o := range sa.view.State().GetAccess().GetObjects() {
		if owner := p.RoleByID(o.Owner); owner != nil && o.Class == access.Relation {
			out = append(out, acl{kmsg.ACLResourceTypeTopic, o.Name, owner.Name, kmsg.ACLOperationAll})
		}
		for _, g := range o.Grants {
			has := access.Privilege(g.Privileges)
			if o.Class == access.Relation && has&access.Select != 0 {
				out = append(out, acl{kmsg.ACLResourceTypeTopic, o.Name, name(g.Role), kmsg.ACLOperationRead})
			}
			if o.Class == access.Relation && has&access.Insert != 0 {
				out = append(out, acl{kmsg.ACLResourceTypeTopic, o.Name, name(g.Role), kmsg.ACLOperationWrite})
			}
			if o.Class == access.Schema && has&access.Create != 0 {
				out = append(out, acl{kmsg.ACLResourceTypeCluster, clusterName, name(g.Role), kmsg.ACLOperationCreate})
			}
		}
	}
	for _, r := range p.Roles() {
		for _, m := range r.MemberOf {
			switch access.Builtin[m.Role] {
			case "pg_read_all_data":
				out = append(out, acl{kmsg.ACLResourceTypeTopic, everyTopic, r.Name, kmsg.ACLOperationRead})
			case "pg_write_all_data":
				out = append(out, acl{kmsg.ACLResourceTypeTopic, everyTopic, r.Name, kmsg.ACLOperationWrite})
			case "pg_monitor":
				out = append(out, acl{kmsg.ACLResourceTypeCluster, clusterName, r.Name, kmsg.ACLOperationDescribe})
			}
		}
	}
	slices.SortFunc(out, func(a, b acl) int {
		return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.name, b.name), cmp.Compare(a.role, b.role), cmp.Compare(a.operation, b.operation))
	})
	return slices.Compact(out)
}

// aclFilter is what requests look for.
type aclFilter struct {
	kind            kmsg.ACLResourceType
	pattern         kmsg.ACLResourcePatternType
	name, who, host *string // nil: any
	operation       kmsg.ACLOperation
	permission      kmsg.ACLPermissionType
}

func (f *aclFilter) matches(a acl) bool {
	named := f.name == nil || *f.name == a.name || f.pattern == kmsg.ACLResourcePatternTypeMatch && a.name == everyTopic
	return named && (f.kind == kmsg.ACLResourceTypeAny || f.kind == a.kind) &&
		f.pattern != kmsg.ACLResourcePatternTypePrefixed && f.permission != kmsg.ACLPermissionTypeDeny &&
		(f.who == nil || *f.who == userPrefix+a.role) && (f.host == nil || *f.host == anyHost) &&
		(f.operation == kmsg.ACLOperationAny || f.operation == a.operation)
}

// describeACLs lists what roles were granted.
func (sa *securityAdmin) describeACLs(_ context.Context, c *client, req *kmsg.DescribeACLsRequest) *kmsg.DescribeACLsResponse {
	resp := req.ResponseKind().(*kmsg.DescribeACLsResponse)
	if err := cmp.Or(sa.checkRoles(), c.checkCluster("listing the privileges of roles")); err != nil {
		resp.ErrorCode, resp.ErrorMessage = adminError(err)
		return resp
	}
	f := aclFilter{req.ResourceType, req.ResourcePatternType, req.ResourceName, req.Principal, req.Host, req.Operation, req.PermissionType}
	for _, a := range sa.acls() {
		if !f.matches(a) {
			continue
		}
		if n := len(resp.Resources); n == 0 || resp.Resources[n-1].ResourceType != a.kind || resp.Resources[n-1].ResourceName != a.name {
			r := kmsg.NewDescribeACLsResponseResource()
			r.ResourceType, r.ResourceName = a.kind, a.name
			resp.Resources = append(resp.Resources, r)
		}
		to := &resp.Resources[len(resp.Resources)-1]
		to.ACLs = append(to.ACLs, kmsg.DescribeACLsResponseResourceACL{
			Principal: userPrefix + a.role, Host: anyHost, Operation: a.operation, PermissionType: kmsg.ACLPermissionTypeAllow,
		})
	}
	return resp
}

// createACLs grants privileges. It handles implied operations, such as Describe with Read, in a second pass, after those that imply them.
func (sa *securityAdmin) createACLs(ctx context.Context, _ *client, req *kmsg.CreateACLsRequest) *kmsg.CreateACLsResponse {
	resp := req.ResponseKind().(*kmsg.CreateACLsResponse)
	resp.Results = make([]kmsg.CreateACLsResponseResult, len(req.Creations))
	for _, along := range []bool{false, true} {
		for i := range req.Creations {
			a, err := parseACL(&req.Creations[i])
			statement := ""
			if err == nil {
				statement, err = a.statement(sa.view.topics(), false)
			}
			if (err == nil && statement == "") != along {
				continue
			}
			switch {
			case err != nil:
			case sa.checkRoles() != nil:
				err = noRoles
			case along:
				if err = sa.checkImplied(a); err == nil && (a.kind == kmsg.ACLResourceTypeGroup || a.kind == kmsg.ACLResourceTypeTransactionalId) {
					sa.log.Warn("an ACL for a group or transactional ID has no effect", "name", a.name)
				}
			default:
				err = sa.roles.Execute(ctx, statement)
			}
			resp.Results[i].ErrorCode, resp.Results[i].ErrorMessage = adminError(ruleError(err))
		}
	}
	return resp
}

// deleteACLs revokes the privileges that match the filters.
func (sa *securityAdmin) deleteACLs(ctx context.Context, _ *client, req *kmsg.DeleteACLsRequest) *kmsg.DeleteACLsResponse {
	resp := req.ResponseKind().(*kmsg.DeleteACLsResponse)
	for _, q := range req.Filters {
		out := kmsg.NewDeleteACLsResponseResult()
		f := aclFilter{q.ResourceType, q.ResourcePatternType, q.ResourceName, q.Principal, q.Host, q.Operation, q.PermissionType}
		err := sa.checkRoles()
		for _, a := range sa.acls() {
			if err != nil || !f.matches(a) {
				continue
			}
			m := kmsg.NewDeleteACLsResponseResultMatchingACL()
			m.ResourceType, m.ResourceName, m.Principal, m.Host, m.Operation, m.PermissionType = a.kind, a.name, userPrefix+a.role, anyHost, a.operation, kmsg.ACLPermissionTypeAllow
			statement, failed := a.statement(sa.view.topics(), true)
			if failed == nil {
				failed = sa.roles.Execute(ctx, statement)
			}
			m.ErrorCode, m.ErrorMessage = adminError(ruleError(failed))
			out.MatchingACLs = append(out.MatchingACLs, m)
		}
		out.ErrorCode, out.ErrorMessage = adminError(err)
		resp.Results = append(resp.Results, out)
	}
	return resp
}

func parseACL(q *kmsg.CreateACLsRequestCreation) (a acl, err error) {
	role, isUser := strings.CutPrefix(q.Principal, userPrefix)
	switch {
	case !isUser || role == "":
		return a, refuse(kerr.InvalidRequest, "The principal must be a role, such as User:app, not %.100q.", q.Principal)
	case q.PermissionType != kmsg.ACLPermissionTypeAllow:
		return a, refuse(kerr.InvalidRequest, "DENY ACLs are not supported. Revoke the privilege instead.")
	case q.Host != anyHost:
		return a, refuse(kerr.InvalidRequest, "Host-specific ACLs are not supported; omit the host.")
	case q.ResourcePatternType != kmsg.ACLResourcePatternTypeLiteral:
		return a, refuse(kerr.InvalidRequest, "ACLs must name a topic or apply to all topics (--topic '*'). For future topics, use ALTER DEFAULT PRIVILEGES in SQL.")
	}
	return acl{q.ResourceType, q.ResourceName, role, q.Operation}, nil
}

// statement is what grants or revokes the rule; empty: what it allows goes along with other rights.
func (a acl) statement(known *topics, revoke bool) (string, error) {
	verb, to, role := "GRANT", "TO", quoted(a.role)
	if revoke {
		verb, to = "REVOKE", "FROM"
	}
	if a.role == everybodyName {
		role = "PUBLIC"
	}
	say := func(what string) (string, error) { return fmt.Sprintf("%s %s %s %s", verb, what, to, role), nil }
	type key struct {
		kind      kmsg.ACLResourceType
		operation kmsg.ACLOperation
	}
	switch (key{a.kind, a.operation}) {
	case key{kmsg.ACLResourceTypeTopic, kmsg.ACLOperationRead}:
		if a.name == everyTopic {
			return say("pg_read_all_data")
		}
		return say("SELECT ON " + quoted(a.name))
	case key{kmsg.ACLResourceTypeTopic, kmsg.ACLOperationWrite}:
		if a.name == everyTopic {
			return say("pg_write_all_data")
		}
		if t := known.byName[a.name]; t != nil && t.table { // in Kafka, Write also allows overwriting and deleting keys
			return say("INSERT, UPDATE, DELETE ON " + quoted(a.name))
		}
		return say("INSERT ON " + quoted(a.name))
	case key{kmsg.ACLResourceTypeCluster, kmsg.ACLOperationCreate}:
		return say("CREATE ON SCHEMA public")
	case key{kmsg.ACLResourceTypeCluster, kmsg.ACLOperationDescribe}, key{kmsg.ACLResourceTypeCluster, kmsg.ACLOperationDescribeConfigs}:
		return say("pg_monitor")
	case key{kmsg.ACLResourceTypeTopic, kmsg.ACLOperationDescribe}, key{kmsg.ACLResourceTypeTopic, kmsg.ACLOperationDescribeConfigs},
		key{kmsg.ACLResourceTypeTopic, kmsg.ACLOperationCreate}, key{kmsg.ACLResourceTypeCluster, kmsg.ACLOperationIdempotentWrite},
		key{kmsg.ACLResourceTypeGroup, kmsg.ACLOperationRead}, key{kmsg.ACLResourceTypeGroup, kmsg.ACLOperationDescribe}, key{kmsg.ACLResourceTypeGroup, kmsg.ACLOperationDelete},
		key{kmsg.ACLResourceTypeTransactionalId, kmsg.ACLOperationWrite}, key{kmsg.ACLResourceTypeTransactionalId, kmsg.ACLOperationDescribe}:
		return "", nil
	}
	if a.kind == kmsg.ACLResourceTypeTopic {
		return "", refuse(kerr.InvalidRequest, "Only a topic's owner can alter or delete it, and the owner has all other privileges too. In SQL, run ALTER TABLE %s OWNER TO %s.", quoted(a.name), role)
	}
	return "", refuse(kerr.InvalidRequest, "This privilege cannot be granted separately; only superusers have it. In SQL, run ALTER ROLE %s SUPERUSER.", role)
}

// checkImplied rejects an ACL for an implied operation if the role lacks the privilege that implies it.
func (sa *securityAdmin) checkImplied(a acl) error {
	if a.kind != kmsg.ACLResourceTypeTopic {
		return nil // groups and transactional ids are free for whoever uses them first
	}
	p := sa.view.Policy()
	id := p.Role(a.role).GetId()
	has, _ := p.Privileges(id, relation(a.name))
	may, _ := p.Privileges(id, access.Public)
	if has&anyRight == 0 && may&access.Create == 0 {
		return refuse(kerr.InvalidRequest, "This operation is implied by Read or Write, but %.100s has neither on topic %.100s. For new topics, it is implied by Create on the cluster.", a.role, a.name)
	}
	return nil
}
