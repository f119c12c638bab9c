package kafka

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/fault"
)

// securityAdmin serves the requests about ACLs (adminacls.go), SCRAM users (adminscram.go) and quotas (adminquotas.go).
type securityAdmin struct {
	view     *clusterView
	proposer *proposer
	roles    Roles
	log      *clientLog
}

// noRoles is the error of a cluster without roles, as of a broker without an authorizer.
var noRoles = refuse(kerr.SecurityDisabled, "Authentication is off, so every client has all privileges. Create a role that can log in (CREATE ROLE) to turn it on.")

// checkRoles returns an error while the cluster has no roles.
func (sa *securityAdmin) checkRoles() error {
	if sa.view.Policy().Open() && len(sa.view.Policy().Roles()) == 0 {
		return noRoles
	}
	return nil
}

// ruleError maps the error of a statement about roles to the code that Kafka's tools expect.
func ruleError(err error) error {
	switch fault.KindOf(err) {
	case fault.Denied:
		return refuse(kerr.ClusterAuthorizationFailed, "%s", err.Error())
	case fault.NotFound:
		return refuse(kerr.InvalidRequest, "%s", err.Error())
	}
	return err
}

// quoted returns a name as a quoted SQL identifier.
func quoted(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }
