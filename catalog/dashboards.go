package catalog

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A dashboard is not a relation, and does not depend on the relations that its panels read: it must never block their DROP, and a CASCADE must
// never delete it. A panel follows a rename, and fails while no relation has the name.

// Limits on dashboards.
const (
	maxDashboards     = 1000
	maxPanels         = 50        // per dashboard
	maxDashboardBytes = 128 << 10 // of one definition
)

// dashboards has the rules for dashboards and their panels.
type dashboards struct {
	defs       list[*internalv1.DashboardDef]
	ids        objectIDs
	privileges *privileges
	res        *internalv1.CommandResult
}

func dashboardsOf(w *workingState, res *internalv1.CommandResult) *dashboards {
	return &dashboards{defs: listOf(w, &w.st.Dashboards), ids: w.ids, privileges: w.privileges, res: res}
}

// dashboardIndex returns the index of the named dashboard, or -1.
func dashboardIndex(defs []*internalv1.DashboardDef, name string) int {
	return slices.IndexFunc(defs, func(d *internalv1.DashboardDef) bool { return d.Name == name })
}

func panelIndex(d *internalv1.DashboardDef, name string) int {
	return slices.IndexFunc(d.Panels, func(p *internalv1.PanelDef) bool { return p.Name == name })
}

// store validates a definition and stores it at an index, or appends it if the index is -1.
func (b *dashboards) store(at int, def *internalv1.DashboardDef) error {
	if err := checkNameLength(def.Name, MaxName); err != nil {
		return err
	}
	if len(def.Panels) > maxPanels {
		return fault.SQL(fault.TooLarge, "54000", "dashboard %q would have %d panels, but the limit is %d; move some to another dashboard", def.Name, len(def.Panels), maxPanels)
	}
	for i, p := range def.Panels {
		if err := checkNameLength(p.Name, MaxName); err != nil {
			return err
		}
		if panelIndex(def, p.Name) < i {
			return fault.SQL(fault.Exists, "42710", "panel %q of dashboard %q already exists", p.Name, def.Name)
		}
	}
	b.defs.put(at, def)
	b.res.ObjectId = def.Id
	return nil
}

func checkDashboardSize(def *internalv1.DashboardDef) error {
	if size := proto.Size(def); size > maxDashboardBytes {
		return fault.SQL(fault.TooLarge, "54000", "the definition of dashboard %q would have %d bytes, but the limit is %d; move long queries into views", OneLine(def.Name), size, maxDashboardBytes)
	}
	return nil
}

func (b *dashboards) create(by uint64, c *internalv1.CreateDashboard) error {
	if c.Def == nil {
		return fault.New(fault.Invalid, "the dashboard has no definition")
	}
	name := c.Def.Name
	at := dashboardIndex(b.defs.all(), name)
	switch {
	case at >= 0 && c.IfNotExists:
		b.res.ObjectId, b.res.Notice = b.defs.all()[at].Id, "dashboard "+quote(name)+" already exists, skipping"
		return nil
	case at >= 0 && !c.Replace:
		return fault.SQL(fault.Exists, "42710", "dashboard %q already exists; use CREATE OR REPLACE DASHBOARD, or another name", name)
	case at < 0 && len(b.defs.all()) >= maxDashboards:
		return fault.New(fault.Exhausted, "the limit of %d dashboards has been reached; drop some first", maxDashboards)
	}
	def := proto.CloneOf(c.Def)
	if err := checkDashboardSize(def); err != nil {
		return err
	}
	if at >= 0 {
		def.Id = b.defs.all()[at].Id
	} else {
		def.Id = b.ids.take()
		b.privileges.own(by, access.Dashboard, name)
	}
	return b.store(at, def)
}

func (b *dashboards) alter(c *internalv1.AlterDashboard) error {
	at := dashboardIndex(b.defs.all(), c.Name)
	if at < 0 {
		return reportMissing(b.res, "dashboard", c.Name, c.IfExists)
	}
	def := proto.CloneOf(b.defs.all()[at])
	var err error
	switch change := proto.CloneOf(c).Change.(type) {
	case *internalv1.AlterDashboard_AddPanel:
		def.Panels = append(def.Panels, change.AddPanel)
		err = checkDashboardSize(def)
	case *internalv1.AlterDashboard_ReplacePanel:
		i := panelIndex(def, change.ReplacePanel.Name)
		if i < 0 {
			return noPanel(def, change.ReplacePanel.Name)
		}
		def.Panels[i] = change.ReplacePanel
		err = checkDashboardSize(def)
	case *internalv1.AlterDashboard_DropPanel_:
		i := panelIndex(def, change.DropPanel.Name)
		if i < 0 && change.DropPanel.IfExists {
			return reportMissing(b.res, "panel", change.DropPanel.Name, true)
		} else if i < 0 {
			return noPanel(def, change.DropPanel.Name)
		}
		def.Panels = slices.Delete(def.Panels, i, i+1)
	case *internalv1.AlterDashboard_MovePanel_:
		err = movePanel(def, change.MovePanel)
	case *internalv1.AlterDashboard_SetOptions_:
		if def.Options == nil {
			def.Options = map[string]string{}
		}
		maps.Copy(def.Options, change.SetOptions.Values)
		maps.DeleteFunc(def.Options, func(_, value string) bool { return value == "" })
	case *internalv1.AlterDashboard_Rename:
		if dashboardIndex(b.defs.all(), change.Rename) >= 0 {
			return fault.SQL(fault.Exists, "42710", "dashboard %q already exists", change.Rename)
		}
		def.Name = change.Rename
		b.privileges.renameOwned(access.Dashboard, c.Name, def.Name)
	default:
		err = fault.New(fault.Internal, "the change of dashboard %q has no operation", def.Name)
	}
	if err != nil {
		return err
	}
	return b.store(at, def)
}

func noPanel(d *internalv1.DashboardDef, name string) error {
	return fault.SQL(fault.NotFound, sqlNoObject, "panel %q of dashboard %q does not exist; SHOW CREATE DASHBOARD lists its panels", OneLine(name), d.Name)
}

func movePanel(d *internalv1.DashboardDef, m *internalv1.AlterDashboard_MovePanel) error {
	for _, name := range []string{m.Name, m.Anchor} {
		if panelIndex(d, name) < 0 {
			return noPanel(d, name)
		}
	}
	if m.Name == m.Anchor {
		return nil
	}
	from := panelIndex(d, m.Name)
	moved := d.Panels[from]
	d.Panels = slices.Delete(d.Panels, from, from+1)
	to := panelIndex(d, m.Anchor)
	if m.After {
		to++
	}
	d.Panels = slices.Insert(d.Panels, to, moved)
	return nil
}

func (b *dashboards) drop(c *internalv1.DropDashboard) error {
	var notices []string
	for _, name := range c.Names {
		if dashboardIndex(b.defs.all(), name) >= 0 {
			continue
		}
		if err := reportMissing(b.res, "dashboard", name, c.IfExists); err != nil {
			return err
		}
		notices = append(notices, b.res.Notice)
	}
	setNotices(b.res, notices)
	kept := slices.DeleteFunc(slices.Clone(b.defs.all()), func(d *internalv1.DashboardDef) bool { return slices.Contains(c.Names, d.Name) })
	if len(kept) < len(b.defs.all()) {
		b.defs.replaceAll(kept)
	}
	b.privileges.disown(access.Dashboard, c.Names...)
	return nil
}

// renamePanelInputs makes the panels that read a relation follow its new name.
func renamePanelInputs(w *workingState, name, to string) {
	reads := func(p *internalv1.PanelDef) bool { return slices.Contains(slices.Collect(maps.Values(p.Reads)), name) }
	w.st.Dashboards = slices.Clone(w.st.Dashboards)
	for i, d := range w.st.Dashboards {
		if !slices.ContainsFunc(d.Panels, reads) {
			continue
		}
		w.st.Dashboards[i] = proto.CloneOf(d)
		for _, p := range w.st.Dashboards[i].Panels {
			for written, current := range p.Reads {
				if current == name {
					p.Reads[written] = to
				}
			}
		}
	}
}
