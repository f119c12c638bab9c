package all

import (
	"regexp"
	"slices"
	"testing"
)

// Only superusers may set the options in Connector.Connection, so every option that chooses a destination or a credential must be listed there.
func TestDestinationsAreConnectionOptions(t *testing.T) {
	sensitive := regexp.MustCompile(`(?i)(^|[._-])(url|uri|host|hosts|hostname|port|endpoint|address|servers|brokers|registry|proxy|tls|ssl|sslmode|ca|certificate|user|username|password|token|credentials)($|[._-])`)
	for _, c := range Connectors() {
		for _, o := range slices.Concat(c.Source, c.Sink) {
			if o.Secret || slices.ContainsFunc(append([]string{o.Name}, o.Aliases...), sensitive.MatchString) {
				t.Errorf("%s: option %s belongs in Connection", c.Type, o.Name)
			}
		}
	}
}
