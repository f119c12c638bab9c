package catalog

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Secrets and connections have their own namespaces, and sinks share that of relations. Objects refer to a secret or a connection by name, so that it
// can be replaced.

// Limits on secrets, connections and connectors.
const (
	maxSecrets       = 1000
	maxConnections   = 1000
	maxConnectorText = 64 << 10 // bytes of a secret, a connection or a connector's options
)

func (a *application) secret(name string) int {
	return slices.IndexFunc(a.st.Secrets, func(s *internalv1.SecretDef) bool { return s.Name == name })
}

func (a *application) connection(name string) int {
	return slices.IndexFunc(a.st.Connections, func(c *internalv1.ConnectionDef) bool { return c.Name == name })
}

// checkNewName validates the creation of a secret or connection. at is the index of an existing one with that name, or -1. If done is true, the caller
// returns err.
func (a *application) checkNewName(what, name string, id func() uint64, at, have, most int, ifNotExists, replace bool) (done bool, err error) {
	if err := checkNameLength(name, MaxName); err != nil {
		return true, err
	}
	switch {
	case at >= 0 && ifNotExists:
		a.res.ObjectId, a.res.Notice = id(), what+" "+quote(name)+" already exists, skipping"
		return true, nil
	case at >= 0 && !replace:
		return true, fault.SQL(fault.Exists, "42710", "%s %q already exists", what, name)
	case at < 0 && have >= most:
		return true, fault.New(fault.Exhausted, "the limit of %d %ss has been reached; drop some first", have, what)
	}
	return false, nil
}

// newID returns the ID of the replaced object, or a new ID if old is 0.
func (a *application) newID(old uint64) uint64 {
	if a.changed = true; old == 0 {
		old = a.st.NextObjectId
		a.st.NextObjectId++
	}
	a.res.ObjectId = old
	return old
}

func (a *application) createSecret(c *internalv1.CreateSecret) error {
	name := c.Def.GetName()
	at := a.secret(name)
	done, err := a.checkNewName("secret", name, func() uint64 { return a.st.Secrets[at].Id }, at, len(a.st.Secrets), maxSecrets, c.IfNotExists, c.Replace)
	switch {
	case done:
		return err
	case c.Def.File == "" && c.Def.Env == "":
		return fault.New(fault.Invalid, "a secret requires a file or an environment variable")
	case proto.Size(c.Def) > maxConnectorText:
		return fault.New(fault.TooLarge, "the definition of secret %q has %d bytes, but the limit is %d", name, proto.Size(c.Def), maxConnectorText)
	}
	def := proto.CloneOf(c.Def)
	a.st.Secrets = slices.Clone(a.st.Secrets)
	if at < 0 {
		def.Id = a.newID(0)
		a.st.Secrets = append(a.st.Secrets, def)
		return nil
	}
	def.Id = a.newID(a.st.Secrets[at].Id)
	a.st.Secrets[at] = def
	return nil
}

// checkSecrets rejects references to secrets that do not exist.
func (a *application) checkSecrets(secrets map[string]string) error {
	for _, name := range slices.Sorted(maps.Values(secrets)) {
		if a.secret(name) < 0 {
			return fault.SQL(fault.NotFound, sqlNoObject, "secret %q does not exist; create it with CREATE SECRET, or list the secrets with SHOW SECRETS", OneLine(name))
		}
	}
	return nil
}

// usersOf describes the objects whose options name a secret or a connection.
func (a *application) usersOf(id uint64) []string {
	return describe(a.graph().Dependents(depgraph.Option, id))
}

func (a *application) dropSecret(c *internalv1.DropSecret) error {
	at := a.secret(c.Name)
	if at < 0 {
		return a.reportMissing("secret", c.Name, c.IfExists)
	}
	if users := append(a.usersOf(a.st.Secrets[at].Id), a.providersUsing(0, c.Name)...); len(users) > 0 {
		return used("secret", c.Name, users)
	}
	a.st.Secrets = slices.Delete(slices.Clone(a.st.Secrets), at, at+1)
	a.changed = true
	return nil
}

func (a *application) reportMissing(what, name string, ifExists bool) error {
	if !ifExists {
		return fault.SQL(fault.NotFound, sqlNoObject, "%s %q does not exist", what, OneLine(name))
	}
	a.res.Notice = what + " " + quote(OneLine(name)) + " does not exist, skipping"
	return nil
}

func used(what, name string, users []string) error {
	return fault.SQL(fault.Conflict, sqlDependents, "cannot drop %s %q because other objects use it: %s; drop them first, or replace it with CREATE OR REPLACE %s",
		what, name, strings.Join(users, ", "), strings.ToUpper(what)).WithReason(ReasonDependents)
}

func (a *application) createConnection(c *internalv1.CreateConnection) error {
	name := c.Def.GetName()
	at := a.connection(name)
	done, err := a.checkNewName("connection", name, func() uint64 { return a.st.Connections[at].Id }, at, len(a.st.Connections), maxConnections, c.IfNotExists, c.Replace)
	switch {
	case done:
		return err
	case c.Def.Type == "":
		return fault.New(fault.Invalid, "a connection requires a type")
	case proto.Size(c.Def) > maxConnectorText:
		return fault.New(fault.TooLarge, "the definition of connection %q has %d bytes, but the limit is %d", name, proto.Size(c.Def), maxConnectorText)
	}
	if err := a.checkSecrets(c.Def.Secrets); err != nil {
		return err
	}
	def := proto.CloneOf(c.Def)
	a.st.Connections = slices.Clone(a.st.Connections)
	if at < 0 {
		def.Id = a.newID(0)
		a.st.Connections = append(a.st.Connections, def)
		a.own(access.Connection, name)
		return nil
	}
	if old := a.st.Connections[at]; old.Type != def.Type {
		if users := a.usersOf(old.Id); len(users) > 0 {
			return fault.SQL(fault.Conflict, sqlDependents, "cannot change connection %q to type %s, because these objects use it as type %s: %s",
				name, def.Type, old.Type, strings.Join(users, ", ")).WithReason(ReasonDependents)
		}
	}
	def.Id = a.newID(a.st.Connections[at].Id)
	a.st.Connections[at] = def
	return nil
}

func (a *application) dropConnection(c *internalv1.DropConnection) error {
	at := a.connection(c.Name)
	if at < 0 {
		return a.reportMissing("connection", c.Name, c.IfExists)
	}
	if users := a.usersOf(a.st.Connections[at].Id); len(users) > 0 {
		return used("connection", c.Name, users)
	}
	a.st.Connections = slices.Delete(slices.Clone(a.st.Connections), at, at+1)
	a.disown(access.Connection, c.Name)
	a.changed = true
	return nil
}

// captureID returns the ID of the capture that a new table joins: that of an existing table with the same key, or a new one. An ID is never reused, so
// the cleanup after the last table of a capture cannot remove the replication slot of a later one.
func (a *application) captureID(key string, log uint64) string {
	for _, s := range a.st.Streams {
		if id := s.Connector.GetCapture(); strings.HasSuffix(id, "/"+key) {
			return id
		}
	}
	return fmt.Sprintf("%s/%d/%s", a.st.ClusterId, log, key)
}

// checkConnector validates a connector, which may be nil.
func (a *application) checkConnector(of string, c *internalv1.Connector) error {
	switch {
	case c == nil:
		return nil
	case c.Type == "":
		return fault.New(fault.Invalid, "a connector requires a type")
	case proto.Size(c) > maxConnectorText:
		return fault.New(fault.TooLarge, "the options of %q have %d bytes, but the limit is %d", of, proto.Size(c), maxConnectorText)
	case c.Connection != "" && a.connection(c.Connection) < 0:
		return fault.SQL(fault.NotFound, sqlNoObject, "connection %q does not exist; create it with CREATE CONNECTION, or list the connections with SHOW CONNECTIONS", OneLine(c.Connection))
	}
	return a.checkSecrets(c.Secrets)
}

func (a *application) createSink(c *internalv1.CreateSink) error {
	if c.Def.GetConnector() == nil {
		return fault.New(fault.Invalid, "a sink requires a connector")
	}
	a.displaceBuiltInAlert(c.Def.Name)
	id, done, err := a.newObject(kindSink, c.Def.Name, proto.Size(c.Def), c.IfNotExists)
	if done {
		return err
	}
	a.withholdDefaults(c.Def.Name, depgraph.InputsOf(c.Def)...)
	if err := a.checkReads(kindSink, c.Def.Name, nil, depgraph.InputsOf(c.Def)); err != nil {
		return err
	}
	if err := a.checkConnector(c.Def.Name, c.Def.Connector); err != nil {
		return err
	}
	def := proto.CloneOf(c.Def)
	def.Id, def.CreatedTick = id, a.cmd.Tick
	a.st.Sinks = append(slices.Clip(a.st.Sinks), def)
	return nil
}

// sink returns the index of the sink with an ID, or -1.
func (a *application) sink(id uint64) int {
	return slices.IndexFunc(a.st.Sinks, func(s *internalv1.SinkDef) bool { return s.Id == id })
}

// editSink replaces the sink at an index with a copy that the caller may modify.
func (a *application) editSink(at int) *internalv1.SinkDef {
	a.changed = true
	def := proto.CloneOf(a.st.Sinks[at])
	a.st.Sinks = slices.Clone(a.st.Sinks)
	a.st.Sinks[at] = def
	return def
}

// alterConnector pauses, resumes or reconfigures the connector of a sink, stream or table.
func (a *application) alterConnector(c *internalv1.AlterConnector) error {
	o, err := a.toAlter(c.Name, c.Kind, c.IfExists)
	// A source rebuilds its table's rows whenever the upstream columns change. The connector belongs to the log, which the rebuild keeps.
	if fault.HasReason(err, ReasonBeingReplaced) && a.cmd.Version >= release04 {
		err = nil
	}
	if err != nil || o.id == 0 {
		return err
	}
	a.res.ObjectId = o.id
	if o.kind == kindSink {
		at := a.sink(o.id)
		was := a.st.Sinks[at].Connector
		next, err := a.altered(c, was)
		if err == nil && !proto.Equal(was, next) {
			a.editSink(at).Connector = next
		}
		return err
	}
	log := o.id
	if o.log != 0 {
		log = o.log
	}
	at := a.stream(log)
	if at < 0 || a.st.Streams[at].Connector == nil {
		return fault.SQL(fault.Invalid, sqlWrongObjectType, "%s %q has no connector; SHOW SOURCES lists the objects that have one", kindWord(o.kind), c.Name)
	}
	if a.st.Streams[at].ChangelogOf != 0 && c.Start != "" {
		return errChangeStream(a.st.Streams[at], "move the position of")
	}
	was := a.st.Streams[at].Connector
	next, err := a.altered(c, was)
	if err == nil && !proto.Equal(was, next) {
		def := editStream(a.st.Streams[at])
		def.Connector = next
		a.setStream(at, def)
	}
	return err
}

// altered returns a copy of a connector with the changes of c.
func (a *application) altered(c *internalv1.AlterConnector, was *internalv1.Connector) (*internalv1.Connector, error) {
	next := proto.CloneOf(was)
	if c.Paused != nil {
		next.Paused = *c.Paused
	}
	if c.Start != "" {
		next.Start = c.Start
		next.Round++
	}
	for name, value := range c.Set {
		if next.Options == nil {
			next.Options = map[string]string{}
		}
		next.Options[name] = value
	}
	return next, a.checkConnector(c.Name, next)
}
