package privileges

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// TestDocumentedStatementsRun runs the SQL examples of docs/security.md in their order.
func TestDocumentedStatementsRun(t *testing.T) {
	t.Parallel()
	root, err := systems.Root()
	must(t, err)
	page, err := os.ReadFile(filepath.Join(root, "docs", "security.md"))
	must(t, err)
	c := start(t)
	c.admin.awaits("SELECT role FROM _audit", "admin", true)
	examples := regexp.MustCompile("(?s)```sql\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(examples) < 4 {
		t.Fatalf("found only %d examples", len(examples))
	}
	for _, example := range examples {
		c.admin.do("%s", example[1])
	}
	for range 5 {
		c.as("ana").http("/ping", "") // not the role's password
	}
	c.admin.awaits("SELECT role, _state FROM guessing", "ana|firing", true)
}

func TestRoleAttributesAndLimits(t *testing.T) {
	c, dev, reader := office(t)
	manager := c.role("manager")
	c.admin.do("ALTER ROLE manager CREATEROLE")
	manager.do("CREATE ROLE hired LOGIN")
	manager.do("ALTER ROLE hired PASSWORD 'x'")
	for _, sql := range []string{"ALTER ROLE dev PASSWORD 'x'", "CREATE TOKEN t FOR dev", "CREATE ROLE root SUPERUSER", "GRANT pg_monitor TO hired", "ALTER ROLE admin PASSWORD 'x'", "DROP ROLE dev"} {
		manager.refused("42501", "", sql)
	}
	manager.refused("42501", "BYPASSRLS", "CREATE ROLE exempt BYPASSRLS")
	c.admin.do("ALTER ROLE hired BYPASSRLS")
	manager.refused("42501", "BYPASSRLS", "ALTER ROLE hired NOBYPASSRLS")
	manager.do("ALTER ROLE hired BYPASSRLS NOLOGIN")
	manager.refused("22023", "Boolean", "SET row_security = of_course")

	c.admin.do("ALTER ROLE reader CONNECTION LIMIT 1")
	reader.do("SELECT 1")
	if _, err := process.Query(fmt.Sprintf("postgres://reader:%s@%s/millrace?sslmode=disable", password, c.PG), "SELECT 1"); process.SQLState(err) != "53300" {
		t.Errorf("a connection beyond the limit: %v", err)
	}
	const large = "SELECT length(string_agg(repeat('x', 1000) || n, '')) FROM generate_series(1, 5000) AS n"
	dev.do(large)
	c.admin.do("ALTER ROLE dev SET query_memory = '100kB'")
	dev.refused("53200", "query_memory", large)
	dev.refused("42501", "", "ALTER ROLE dev SET query_memory = '1GB'")
	reader.do("LISTEN jobs; NOTIFY jobs")
}

func TestOwnershipAndGrants(t *testing.T) {
	c, dev, reader := office(t)
	dev.do("CREATE TABLE mine (a INT PRIMARY KEY)")
	dev.do("CREATE VIEW shown AS SELECT a FROM mine")
	dev.do("GRANT SELECT ON mine, shown TO reader WITH GRANT OPTION")
	dev.do("ALTER TABLE mine RENAME TO renamed")
	dev.do("CREATE OR REPLACE VIEW shown AS SELECT a FROM renamed WHERE a > 0")
	reader.do("SELECT * FROM renamed; SELECT * FROM shown")

	third := c.role("third")
	reader.do("GRANT SELECT ON renamed TO third")
	third.do("SELECT * FROM renamed")
	dev.do("REVOKE SELECT ON renamed FROM third")
	third.refused("42501", "", "SELECT * FROM renamed")

	c.admin.do("CREATE FUNCTION peek() RETURNS bigint LANGUAGE sql RETURN (SELECT count(*) FROM renamed)")
	c.admin.do("CREATE VIEW peeked AS SELECT peek(); GRANT SELECT ON peeked TO third")
	reader.do("SELECT peek()")
	third.refused("42501", "renamed", "SELECT peek()")
	third.refused("42501", "renamed", "SELECT * FROM peeked")

	c.admin.do("CREATE SCHEMA hr")
	c.admin.do("CREATE TABLE hr.pay (a INT PRIMARY KEY); GRANT ALL ON hr.pay TO third")
	third.refused("42501", "GRANT USAGE ON SCHEMA hr", "SELECT * FROM hr.pay")
	if status, _ := third.http("/ingest/hr.pay", `{"a":1}`); status != http.StatusForbidden {
		t.Errorf("an append without USAGE on the schema: %d", status)
	}
	third.refused("42501", "", "CREATE SCHEMA own")
	dev.do("CREATE SCHEMA own")
}

func TestAuthenticationStaysOn(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL("CREATE ROLE only_one LOGIN PASSWORD 'x'")
	if out, err := run(t, nil, "sql", "--data", n.Dir, "-c", "DROP ROLE only_one"); err != nil {
		t.Fatal(err, out)
	}
	n.Restart()
	if _, err := n.Try("SELECT 1"); process.SQLState(err) != "28P01" {
		t.Errorf("after the only role was dropped: %v", err)
	}
}

func TestRefusalsOfEveryProtocolAreAudited(t *testing.T) {
	c, _, reader := office(t)
	const refusals = "SELECT action || ' ' || coalesce(object, '') FROM _audit WHERE role = 'reader' AND outcome <> 'ok'"
	reader.grpc() // A client asks for the nodes' addresses when it connects, which is no refusal.
	reader.refused("42501", "", "DROP STREAM clicks")
	c.admin.awaits(refusals, "DROP", true)
	c.admin.awaits(refusals, "DESCRIBE CLUSTER", false)
	for path, body := range map[string]string{"/metrics": "", "/ingest/clicks": `{"ms":1}`, "/subjects/clicks-value/versions": "", "/cluster": "", "/cluster/drain": "node=n1&typed=n1"} {
		if status, _ := reader.http(path, body); status != http.StatusForbidden {
			t.Errorf("%s: status %d", path, status)
		}
	}
	if _, err := kadm.NewClient(reader.kafka()).DeleteTopic(t.Context(), "clicks"); err == nil {
		t.Error("the role deleted a topic")
	}
	if _, err := run(t, []string{"MILLRACE_PASSWORD=" + password}, "backup", t.TempDir(), "--addr", c.GRPC, "--user", "reader"); err == nil {
		t.Error("the role took a backup")
	}
	for _, entry := range []string{"DROP", "GET /metrics", "APPEND clicks", "GET /subjects", "DESCRIBE CLUSTER", "DRAIN NODE", "DeleteTopics clicks", "BACKUP"} {
		c.admin.awaits(refusals, entry, true)
	}
	// One login each by PostgreSQL's and Kafka's protocol at most, and one entry for all the calls that log in by themselves.
	c.admin.awaits("SELECT sum(times) BETWEEN 1 AND 3 FROM _audit WHERE role = 'reader' AND action = 'LOGIN'", "t", true)
	c.admin.awaits("SHOW CREATE STREAM _audit", fmt.Sprintf("retention = '%d:00:00'", 90*24), true)
}

func TestCookieLastsTwelveHoursAndSurvivesRestart(t *testing.T) {
	c, _, _ := office(t)
	browser := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	before := time.Now().Truncate(time.Second)
	resp, err := browser.PostForm("http://"+c.HTTP+"/login", url.Values{"name": {"dev"}, "password": {password}})
	must(t, err)
	resp.Body.Close()
	if len(resp.Cookies()) != 1 {
		t.Fatal("no cookie")
	}
	cookie := resp.Cookies()[0]
	parts := strings.Split(cookie.Value, ".")
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	must(t, err)
	var session struct{ Expires int64 }
	must(t, json.Unmarshal(payload, &session))
	end := session.Expires
	parts[1] = base64.RawURLEncoding.EncodeToString([]byte(strings.Replace(string(payload), fmt.Sprint(end), fmt.Sprint(end+1), 1)))
	if issued := time.UnixMicro(end).Add(-12 * time.Hour); issued.Before(before.Add(-time.Minute)) || issued.After(time.Now().Add(time.Minute)) {
		t.Errorf("the cookie ends at %v", time.UnixMicro(end))
	}
	c.Restart() // the signature depends on the catalog alone, which is why every node accepts it
	for value, want := range map[string]int{cookie.Value: http.StatusOK, strings.Join(parts, "."): http.StatusSeeOther} {
		req, err := http.NewRequest(http.MethodGet, "http://"+c.HTTP+"/views", nil)
		must(t, err)
		req.AddCookie(&http.Cookie{Name: cookie.Name, Value: value})
		if status, _ := send(t, browser, req); status != want {
			t.Errorf("cookie %s: status %d, want %d", value, status, want)
		}
	}
}
