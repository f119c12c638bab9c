package privileges

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// endpoint is an HTTP server that counts requests.
func endpoint(t *testing.T) (url string, requests *atomic.Int64) {
	requests = &atomic.Int64{}
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	t.Cleanup(server.Close)
	return server.URL, requests
}

func TestUsageDoesNotChooseTheDestination(t *testing.T) {
	t.Parallel()
	partner, delivered := endpoint(t)
	other, leaked := endpoint(t)
	c := start(t, "PARTNER_TOKEN=secret")
	c.admin.do("CREATE SECRET tok FROM ENV 'PARTNER_TOKEN'")
	c.admin.do("CREATE CONNECTION partner WITH (type = 'webhook', url = '%s', token = SECRET tok)", partner)
	c.admin.do("CREATE STREAM hr (a INT)")
	dev := c.role("dev", "CREATE ON SCHEMA public", "USAGE ON FOREIGN SERVER partner", "SELECT ON hr")
	for _, options := range []string{
		"connection = partner, url = 'OTHER'", `connection = partner, "URI" = 'OTHER'`, "connector = 'webhook', connection = partner, uri = 'OTHER'",
		"connection = partner, tls = false", "connection = partner, api_key = SECRET tok", "connector = 'webhook', url = 'OTHER'",
	} {
		options = strings.ReplaceAll(options, "OTHER", other)
		dev.refused("42501", "superuser", "CREATE SINK s FROM hr WITH ("+options+")")
		dev.refused("42501", "superuser", "CREATE STREAM s (a INT) WITH ("+options+")")
		dev.refused("42501", "superuser", "CREATE TABLE s (a INT PRIMARY KEY) WITH ("+options+")")
	}
	dev.refused("42501", "superuser", "CREATE OR REPLACE CONNECTION partner WITH (type = 'webhook', url = '"+other+"', token = SECRET tok)")
	dev.refused("42501", "superuser", "CREATE SECRET mine FROM ENV 'PARTNER_TOKEN'")
	dev.refused("42501", "superuser", "CREATE RECEIVER r WITH (type = 'webhook', url = '"+other+"')")
	dev.do("CREATE SINK s FROM hr WITH (connection = partner, batch = 10, commit = '100ms')")
	for _, sql := range []string{"ALTER SINK s SET (url = '%s')", "ALTER SINK s RESUME WITH (url = '%s')"} {
		if _, err := dev.try(sql, other); err == nil {
			t.Errorf("%s succeeded", sql)
		}
	}
	c.admin.awaits("SELECT role FROM _audit WHERE outcome LIKE '%set option \"url\"%'", "dev", true)

	for _, grant := range []string{"USAGE ON FOREIGN SERVER partner", "SELECT ON hr"} {
		before := delivered.Load()
		c.admin.do("INSERT INTO hr VALUES (1)")
		process.Eventually(t, func() error {
			if delivered.Load() == before {
				return fmt.Errorf("the sink has delivered nothing: %s", c.admin.do("SHOW SINKS"))
			}
			return nil
		})
		c.admin.do("REVOKE %s FROM dev", grant)
		c.admin.awaits("SHOW SINKS", "paused", true)
		c.admin.awaits("SHOW PROBLEMS", "GRANT "+grant+" TO dev", true)
		for _, sql := range []string{"ALTER SINK s RESUME", "ALTER SINK s RESYNC", "VERIFY SINK s"} {
			dev.refused("42501", "GRANT "+grant+" TO dev", sql)
		}
		c.admin.do("GRANT %s TO dev", grant)
		dev.do("ALTER SINK s RESUME")
	}
	if n := leaked.Load(); n > 0 {
		t.Errorf("%d requests went to an address that the role chose", n)
	}
	c.admin.do("CREATE SINK elsewhere FROM hr WITH (connection = partner, url = '%s')", other)
}
