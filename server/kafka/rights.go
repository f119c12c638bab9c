package kafka

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/internaltable"
)

// rule is what a request needs, as the table of handlers says for each. Whoever has it not is refused: the whole request, or what it says of a topic, a
// group or a transactional id, while the rest is served.
type rule struct {
	before  bool             // served before the client has logged in
	login   bool             // served to whoever has; groups and transactional ids have owners, see ownerWith
	any     bool             // some right to each topic
	topics  access.Privilege // on each topic
	owner   bool             // of each topic
	creates bool             // topics
	cluster bool             // superusers
	monitor bool             // members of pg_monitor too
	sql     bool             // as the statements that it stands for
}

var (
	anybody  = rule{before: true}
	loggedIn = rule{login: true}
	sees     = rule{any: true}
	reads    = rule{topics: access.Select}
	writes   = rule{topics: access.Insert}
	owns     = rule{owner: true}
	creates  = rule{creates: true}
	commands = rule{cluster: true}
	observes = rule{monitor: true}

	statements = rule{sql: true}
)

const anyRight = access.Select | access.Insert | access.Update | access.Delete | access.Truncate

func relation(name string) access.Object {
	return access.Object{Class: access.Relation, Name: name, Kind: "topic"}
}

// checkTopic refuses a client that doesn't have what its request needs of a topic. name is what the client calls it; empty: it gave an id. t is nil where
// there is no such topic: then whoever could make it is told so, and others hear what they would hear of one that isn't theirs.
func (c *client) checkTopic(t *topic, name string) error {
	p := c.view.Policy()
	switch {
	case t == nil && (name == "" || p.MayCreate(c.is.Identity, name) == nil):
		return nil
	case t != nil && t.groupOffsets && c.rule.topics&^access.Select == 0 && !c.rule.owner:
		err := p.Monitor(c.is.Identity, "reading "+internaltable.ConsumerOffsets)
		if err != nil {
			c.noteRefusal(internaltable.ConsumerOffsets, err)
		}
		return err
	case t != nil && name == "" && !c.sees(t):
		return kerr.TopicAuthorizationFailed // without its name
	case t != nil:
		name = t.name
	}
	var err error
	switch {
	case c.rule.owner:
		err = p.Owns(c.is.Identity, relation(name))
	case c.rule.topics == access.Insert && t != nil && t.isStream() && p.RowSecurity(c.is.Identity, name): // Produce tests the records
		_, err = p.CheckAppend(c.is.Identity, access.Object{Class: access.Relation, Name: name, Kind: "stream"})
	case !c.rule.any:
		err = p.Check(c.is.Identity, c.rule.topics, relation(name))
	case !c.has(anyRight, name):
		err = p.Check(c.is.Identity, access.Select, relation(name))
	}
	if err != nil {
		c.noteRefusal(name, err)
	}
	return err
}

// sees tells whether a client may know of a topic: it has some right to it.
func (c *client) sees(t *topic) bool {
	if t.groupOffsets {
		return c.view.observes(c.is.Identity)
	}
	return c.has(anyRight, t.name)
}

// has tells whether a client has one of some privileges.
func (c *client) has(some access.Privilege, name string) bool {
	p := c.view.Policy()
	if p.IsSuperuser(c.is.Identity) {
		return true
	}
	if p.Standing(c.is.Identity) != nil {
		return false
	}
	has, _ := p.Privileges(c.is.Role, relation(name))
	return has&some != 0
}

// checkCluster refuses a client whose request is about the cluster itself, and who may not ask that. what names it.
func (c *client) checkCluster(what string) error {
	p := c.view.Policy()
	var err error
	if c.rule.monitor {
		err = p.Monitor(c.is.Identity, what)
	} else {
		err = p.Superuser(c.is.Identity, what)
	}
	if err == nil {
		return nil
	}
	c.noteRefusal(what, err)
	return refuse(kerr.ClusterAuthorizationFailed, "%s", err.Error())
}

// checkCreate refuses a client that may not make topics.
func (c *client) checkCreate(name string) error {
	err := c.view.Policy().MayCreate(c.is.Identity, name)
	if err != nil {
		c.noteRefusal(name, err)
	}
	return err
}

// noteRefusal reports a denied request to the audit log.
func (c *client) noteRefusal(object string, err error) {
	c.audit.Refused(c.is.Identity, keyName(c.request), object, err)
}

// Kafka's bits for what may be done: read, write, create, delete, alter, describe, and describe and alter configs; of the cluster create, alter, describe,
// act for it, describe and alter configs, and write idempotently.
const (
	readOperation     = 1 << kmsg.ACLOperationRead
	writeOperation    = 1 << kmsg.ACLOperationWrite
	describeOperation = 1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationDescribeConfigs
	ownerOperations   = 1<<kmsg.ACLOperationCreate | 1<<kmsg.ACLOperationDelete | 1<<kmsg.ACLOperationAlter | 1<<kmsg.ACLOperationAlterConfigs
	clusterOperations = 1<<kmsg.ACLOperationCreate | 1<<kmsg.ACLOperationAlter | 1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationClusterAction |
		1<<kmsg.ACLOperationDescribeConfigs | 1<<kmsg.ACLOperationAlterConfigs | 1<<kmsg.ACLOperationIdempotentWrite
)

// topicOperations is what a client may do with a topic.
func (c *client) topicOperations(t *topic) int32 {
	if t == nil || !c.sees(t) {
		return 0
	}
	out := int32(describeOperation)
	if c.has(access.Select, t.name) {
		out |= readOperation
	}
	if c.has(access.Insert, t.name) {
		out |= writeOperation
	}
	if c.view.Policy().Owns(c.is.Identity, relation(t.name)) == nil {
		out |= ownerOperations
	}
	return out
}

// clusterOperations is what a client may do with the cluster.
func (c *client) clusterOperations() int32 {
	p := c.view.Policy()
	if p.IsSuperuser(c.is.Identity) {
		return clusterOperations
	}
	out := int32(1 << kmsg.ACLOperationIdempotentWrite)
	if p.Check(c.is.Identity, access.Create, access.Public) == nil {
		out |= 1 << kmsg.ACLOperationCreate
	}
	if c.view.observes(c.is.Identity) {
		out |= describeOperation
	}
	return out
}

// securityProtocol is what Kafka calls the way in which clients reach this node.
func securityProtocol(tls certs.Mode, policy *access.Policy) string {
	encrypted, open := tls != certs.Off, policy.Open()
	switch {
	case encrypted && open:
		return "SSL"
	case encrypted:
		return "SASL_SSL"
	case open:
		return "PLAINTEXT"
	}
	return "SASL_PLAINTEXT"
}
