package catalogcache

import (
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// Dashboard returns the named dashboard, or a NotFound error.
func (c *Snapshot) Dashboard(name string) (*internalv1.DashboardDef, error) {
	for _, d := range c.State.Dashboards {
		if d.Name == name {
			return d, nil
		}
	}
	return nil, fault.SQL(fault.NotFound, "42704", "dashboard %q does not exist; SHOW DASHBOARDS lists them", name)
}

// PanelQuery returns a panel's query with the current names of the relations that it reads.
func (c *Snapshot) PanelQuery(p *internalv1.PanelDef) string {
	renamed := map[string]syntax.QualifiedName{}
	for written, current := range p.Reads {
		if current == written {
			continue
		}
		schema, name := c.Split(current)
		if schema == syntax.PublicSchema {
			schema = ""
		}
		renamed[written] = syntax.QualifiedName{Schema: schema, Name: name}
	}
	if len(renamed) == 0 {
		return p.Query
	}
	text, err := parser.ReplaceRelations(p.Query, renamed)
	if err != nil {
		return p.Query // planning it reports the error
	}
	return text
}

// DashboardDefinition returns the statement that recreates a dashboard.
func (c *Snapshot) DashboardDefinition(d *internalv1.DashboardDef) string {
	panels := make([]string, len(d.Panels))
	for i, p := range d.Panels {
		panels[i] = syntax.PanelDefinition(p.Name, p.Options, c.PanelQuery(p))
	}
	return syntax.DashboardDefinition(d.Name, d.Options, panels)
}
