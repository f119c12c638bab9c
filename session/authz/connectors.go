package authz

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql/syntax"
)

// mayConnect rejects a connector unless a superuser chooses its destination: other roles must use a connection on which they have USAGE, and may set
// only the options of the source or sink itself. Otherwise they could send the connection's secrets to any address.
func (pr *Principal) mayConnect(c *syntax.Connector) error {
	p, who := pr.catalog.Policy(), pr.Current()
	switch {
	case c == nil || p.IsSuperuser(who):
		return nil
	case c.Connection == "":
		return p.Superuser(who, "a connector without a connection (CREATE CONNECTION, and GRANT USAGE ON FOREIGN SERVER name TO "+syntax.Quoted(who.Name)+")")
	case len(c.Secrets) > 0:
		return p.Superuser(who, "a secret in the options of a connector")
	}
	return p.Check(who, access.Usage, access.Object{Class: access.Connection, Name: c.Connection})
}

// MayUseOptions is the part of mayConnect that needs the connector. Every option of Connector.Connection is protected, so a connector's new options are too.
func (pr *Principal) MayUseOptions(connector *connect.Connector, said *syntax.Connector) error {
	if err := pr.mayConnect(said); err != nil || pr.catalog.Policy().IsSuperuser(pr.Current()) {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(said.Options)) {
		if connect.OptionNamed(connector.Connection, name) != nil {
			return fault.New(fault.Denied, "permission denied to set option %q: it belongs to connection %s, and only a superuser can override it; "+
				"leave the option out, or ask a superuser for a connection that has it", name, syntax.Quoted(said.Connection))
		}
		if leavesDirectory(said.Options[name]) {
			return fault.New(fault.Denied, `permission denied to use ".." in option %q: only a superuser can leave the location of connection %s; name the path without ".."`,
				name, syntax.Quoted(said.Connection))
		}
	}
	return nil
}

// leavesDirectory reports whether a value, used as a path or as part of a URL, could refer to a parent directory.
func leavesDirectory(value string) bool {
	value = strings.NewReplacer("%2e", ".", "%2f", "/", "%5c", "/", `\`, "/").Replace(strings.ToLower(strings.TrimSpace(value)))
	return slices.Contains(strings.Split(value, "/"), "..")
}

// mayResume rejects to resume a source or sink whose owner lacks the privileges for it.
func (pr *Principal) mayResume(st *syntax.AlterConnector) error {
	if err := pr.Owns(st.Name); err != nil || st.Paused {
		return err
	}
	return pr.mayRun(st.Name)
}

// mayRun rejects to use a source or sink whose owner has lost the privileges on its connection or its input.
func (pr *Principal) mayRun(name string) error {
	for _, u := range pr.catalog.Snapshot().Unauthorized() {
		if u.Name == name {
			return u.Refusal
		}
	}
	return nil
}

// mayVerify requires ownership, because VERIFY loads the other system and reads it with the connector's credentials. The sample keys of a sink also
// require SELECT on its input.
func (pr *Principal) mayVerify(st *syntax.Verify) error {
	return cmp.Or(pr.Owns(st.Name), pr.mayReadInput(st.Name), pr.mayRun(st.Name))
}

// mayVerifyView requires ownership, and SELECT on all rows and columns. The statement itself checks the privileges on the view's inputs.
func (pr *Principal) mayVerifyView(st *syntax.VerifyView) error {
	return cmp.Or(pr.Owns(st.Name), pr.MayRead(st.Name))
}

// mayResync is mayVerify for RESYNC, whose errors can contain rows.
func (pr *Principal) mayResync(st *syntax.Resync) error {
	return cmp.Or(pr.Owns(st.Name), pr.mayReadInput(st.Name), pr.mayRun(st.Name))
}

// mayReadInput requires SELECT on the input of a sink. It accepts the names of other objects.
func (pr *Principal) mayReadInput(name string) error {
	c := pr.catalog.Snapshot()
	if sink := c.Sink(name); sink != nil {
		return pr.MayRead(c.NameOf(sink.Reads))
	}
	return nil
}
