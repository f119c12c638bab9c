package show

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/sso"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/result"
)

var (
	providersFields  = record.Schema{result.Text("name"), result.Text("issuer"), result.Text("definition"), result.Text("error")}
	protectionFields = record.Schema{result.Text("relation"), result.Boolean("row_security"), result.Boolean("forced"), result.Text("policies"), result.Boolean("read_audit")}
)

// showProviders lists the identity providers, and whether this node can read their keys now.
func (ex *Executor) showProviders(ctx context.Context) *result.Table {
	p, t := ex.catalog.Policy(), result.NewTable(providersFields...)
	for _, def := range p.Providers() {
		var roles []string
		for _, m := range def.Mappings {
			roles = append(roles, authz.RoleName(p, m.Role))
		}
		var problem any
		if err := sso.Probe(ctx, ex.catalog, def); err != nil {
			problem = err.Error()
		}
		t.Add(def.Name, def.Options["issuer"], sso.Definition(def, roles), problem)
	}
	return t
}

// showProtection lists the relations that have row-level security, policies or audited reads.
func (ex *Executor) showProtection() *result.Table {
	c, t := ex.catalog.Snapshot(), result.NewTable(protectionFields...)
	for _, name := range ex.auth.VisibleNames(slices.Sorted(maps.Keys(c.ByName))) {
		var policies []string
		for _, p := range c.Policies(name) {
			policies = append(policies, p.Def.Name)
		}
		if o := c.Policy.Protection(name); o.GetRowSecurity() || o.GetAuditReads() || policies != nil {
			t.Add(name, o.GetRowSecurity(), o.GetForceRowSecurity(), strings.Join(policies, ", "), o.GetAuditReads())
		}
	}
	return t
}
