package authz

import (
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/sql/syntax"
)

// DashboardObject returns a dashboard as an object of privileges.
func DashboardObject(name string) access.Object {
	return access.Object{Class: access.Dashboard, Name: name}
}

// ownsDashboard requires ownership of an existing dashboard.
func (pr *Principal) ownsDashboard(name string) error {
	if _, err := pr.catalog.Snapshot().Dashboard(name); err != nil {
		return errUnknownObject{}
	}
	return pr.catalog.Policy().Owns(pr.Current(), DashboardObject(name))
}

// mayUseDashboard requires a privilege on an existing dashboard.
func (pr *Principal) mayUseDashboard(want access.Privilege, name string) error {
	if _, err := pr.catalog.Snapshot().Dashboard(name); err != nil {
		return errUnknownObject{}
	}
	return pr.catalog.Policy().Granted(pr.Current(), want, DashboardObject(name))
}

func (pr *Principal) mayCreateDashboard(st *syntax.CreateDashboard) error {
	if err := pr.mayCreate("", false); err != nil || !st.Replace {
		return err
	}
	return pr.ownsDashboard(st.Name)
}

func (pr *Principal) mayAlterDashboard(st *syntax.AlterDashboard) error {
	if st.Action == syntax.RenameDashboard {
		return pr.ownsDashboard(st.Name)
	}
	return pr.mayUseDashboard(access.Update, st.Name)
}
