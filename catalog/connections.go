package catalog

import (
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Limits on secrets, connections and connectors.
const (
	maxSecrets       = 1000
	maxConnections   = 1000
	maxConnectorText = 64 << 10 // bytes of a secret, a connection or a connector's options
)

// connections has the rules for connections and for the secrets that they use. Each kind has its own namespace. Other objects refer to a secret or a
// connection by name, so that it can be replaced.
type connections struct {
	defs       list[*internalv1.ConnectionDef]
	secrets    list[*internalv1.SecretDef]
	ids        objectIDs
	privileges *privileges
	res        *internalv1.CommandResult
}

func connectionsOf(w *workingState, res *internalv1.CommandResult) *connections {
	return &connections{defs: listOf(w, &w.st.Connections), secrets: listOf(w, &w.st.Secrets), ids: w.ids, privileges: w.privileges, res: res}
}

// secretIndex returns the index of the named secret, or -1.
func secretIndex(secrets []*internalv1.SecretDef, name string) int {
	return slices.IndexFunc(secrets, func(s *internalv1.SecretDef) bool { return s.Name == name })
}

// connectionIndex returns the index of the named connection, or -1.
func connectionIndex(defs []*internalv1.ConnectionDef, name string) int {
	return slices.IndexFunc(defs, func(c *internalv1.ConnectionDef) bool { return c.Name == name })
}

// checkNewName validates the creation of a secret or connection. at is the index of an existing one with that name, or -1. If done is true, the caller
// returns err.
func checkNewName(res *internalv1.CommandResult, what, name string, id func() uint64, at, have, most int, ifNotExists, replace bool) (done bool, err error) {
	if err := checkNameLength(name, MaxName); err != nil {
		return true, err
	}
	switch {
	case at >= 0 && ifNotExists:
		res.ObjectId, res.Notice = id(), what+" "+quote(name)+" already exists, skipping"
		return true, nil
	case at >= 0 && !replace:
		return true, fault.SQL(fault.Exists, "42710", "%s %q already exists", what, name)
	case at < 0 && have >= most:
		return true, fault.New(fault.Exhausted, "the limit of %d %ss has been reached; drop some first", have, what)
	}
	return false, nil
}

func (k *connections) createSecret(c *internalv1.CreateSecret) error {
	name := c.Def.GetName()
	at := secretIndex(k.secrets.all(), name)
	done, err := checkNewName(k.res, "secret", name, func() uint64 { return k.secrets.all()[at].Id }, at, len(k.secrets.all()), maxSecrets, c.IfNotExists, c.Replace)
	switch {
	case done:
		return err
	case c.Def.File == "" && c.Def.Env == "":
		return fault.New(fault.Invalid, "a secret requires a file or an environment variable")
	case proto.Size(c.Def) > maxConnectorText:
		return fault.New(fault.TooLarge, "the definition of secret %q has %d bytes, but the limit is %d", name, proto.Size(c.Def), maxConnectorText)
	}
	def := proto.CloneOf(c.Def)
	if at < 0 {
		def.Id = k.ids.take()
	} else {
		def.Id = k.secrets.all()[at].Id
	}
	k.secrets.put(at, def)
	k.res.ObjectId = def.Id
	return nil
}

// checkSecrets rejects references to secrets that do not exist.
func checkSecrets(defs []*internalv1.SecretDef, secrets map[string]string) error {
	for _, name := range slices.Sorted(maps.Values(secrets)) {
		if secretIndex(defs, name) < 0 {
			return fault.SQL(fault.NotFound, sqlNoObject, "secret %q does not exist; create it with CREATE SECRET, or list the secrets with SHOW SECRETS", OneLine(name))
		}
	}
	return nil
}

// usersOf describes the objects whose options name a secret or a connection.
func usersOf(g *depgraph.Graph, id uint64) []string {
	return describe(g.Dependents(depgraph.Option, id))
}

func (k *connections) dropSecret(g *depgraph.Graph, c *internalv1.DropSecret) error {
	at := secretIndex(k.secrets.all(), c.Name)
	if at < 0 {
		return reportMissing(k.res, "secret", c.Name, c.IfExists)
	}
	if users := append(usersOf(g, k.secrets.all()[at].Id), providersUsing(k.privileges.current(), 0, c.Name)...); len(users) > 0 {
		return used("secret", c.Name, users)
	}
	k.secrets.remove(at)
	return nil
}

func used(what, name string, users []string) error {
	return fault.SQL(fault.Conflict, sqlDependents, "cannot drop %s %q because other objects use it: %s; drop them first, or replace it with CREATE OR REPLACE %s",
		what, name, strings.Join(users, ", "), strings.ToUpper(what)).WithReason(ReasonDependents)
}

func (k *connections) createConnection(g *depgraph.Graph, by uint64, c *internalv1.CreateConnection) error {
	name := c.Def.GetName()
	at := connectionIndex(k.defs.all(), name)
	done, err := checkNewName(k.res, "connection", name, func() uint64 { return k.defs.all()[at].Id }, at, len(k.defs.all()), maxConnections, c.IfNotExists, c.Replace)
	switch {
	case done:
		return err
	case c.Def.Type == "":
		return fault.New(fault.Invalid, "a connection requires a type")
	case proto.Size(c.Def) > maxConnectorText:
		return fault.New(fault.TooLarge, "the definition of connection %q has %d bytes, but the limit is %d", name, proto.Size(c.Def), maxConnectorText)
	}
	if err := checkSecrets(k.secrets.all(), c.Def.Secrets); err != nil {
		return err
	}
	def := proto.CloneOf(c.Def)
	if at < 0 {
		def.Id = k.ids.take()
		k.privileges.own(by, access.Connection, name)
	} else {
		old := k.defs.all()[at]
		if users := usersOf(g, old.Id); old.Type != def.Type && len(users) > 0 {
			return fault.SQL(fault.Conflict, sqlDependents, "cannot change connection %q to type %s, because these objects use it as type %s: %s",
				name, def.Type, old.Type, strings.Join(users, ", ")).WithReason(ReasonDependents)
		}
		def.Id = old.Id
	}
	k.defs.put(at, def)
	k.res.ObjectId = def.Id
	return nil
}

func (k *connections) dropConnection(g *depgraph.Graph, c *internalv1.DropConnection) error {
	at := connectionIndex(k.defs.all(), c.Name)
	if at < 0 {
		return reportMissing(k.res, "connection", c.Name, c.IfExists)
	}
	if users := usersOf(g, k.defs.all()[at].Id); len(users) > 0 {
		return used("connection", c.Name, users)
	}
	k.defs.remove(at)
	k.privileges.disown(access.Connection, c.Name)
	return nil
}
