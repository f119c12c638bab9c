package browser

import (
	"fmt"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

// access manages roles, grants and tokens as a superuser, and then visits every page as a role with few privileges.
func (p *pagesTest) access(t *testing.T, b *tab) {
	const secret = "s3cret-of-ann"
	p.node.SQL("CREATE USER root SUPERUSER PASSWORD 'root-password'")
	root := "postgres://root:root-password@" + p.node.PG + "/millrace?sslmode=disable"
	b.login("root", "root-password", "/access")
	b.follow("Create a role")
	b.fill("name", "root", "password", secret)
	b.follow("Create role")
	b.shows("already exists")
	b.expected("400")
	b.lacks(secret)
	p.check(b)
	b.fill("name", "Ann <b>", "password", secret)
	b.follow("Create role")
	b.ran(`CREATE ROLE "Ann <b>" LOGIN PASSWORD '********'`)
	b.lacks(secret)
	p.check(b)

	b.follow("Ann <b>")
	b.follow("Add to a role")
	b.fill("role", "pg_monitor")
	b.follow("Add membership")
	b.awaitRow("pg_monitor")
	p.check(b)
	b.follow("Remove from pg_monitor")
	b.follow("Remove membership")
	b.ran(`REVOKE pg_monitor FROM "Ann <b>"`)
	for _, object := range []string{"orders", "revenue"} {
		b.open("/access/roles/Ann <b>")
		b.follow("Grant privileges")
		b.fill("object", object, "SELECT", "on")
		b.follow("Grant")
		b.ran("GRANT SELECT ON TABLE " + object + ` TO "Ann <b>"`)
	}
	b.awaitRow("orders stream", "Ann <b>", "SELECT")
	p.check(b)
	b.follow("Revoke on revenue from Ann <b>")
	b.follow("Revoke")
	wantSQL(t, root, `SELECT has_table_privilege('Ann <b>', 'revenue', 'SELECT')`, "f")

	token, err := process.Query(root, `CREATE TOKEN deploy FOR "Ann <b>"`)
	if err != nil {
		t.Fatal(err)
	}
	b.open("/find?q=deploy")
	b.awaitRow("deploy", "Ann <b>")
	b.lacks(token[0][1])
	p.check(b)
	b.follow("Revoke deploy")
	b.follow("Revoke token")
	b.shows("no tokens")

	process.Eventually(t, func() error {
		if b.open("/access/audit?q=DEPLOY"); len(b.texts("main tbody tr")) != 2 {
			return fmt.Errorf("the events are %q", b.texts("main tbody tr"))
		}
		return nil
	})
	b.follow("Audit log")
	b.lacks(secret)
	p.check(b)

	js[any](b, `document.querySelector("form[action='/logout']").submit()`)
	b.await(`location.pathname == "/login" && document.readyState == "complete"`)
	b.login("Ann <b>", secret, "/")
	p.withoutPrivileges(b)
}

// withoutPrivileges visits the pages as a role that may only read the stream orders.
func (p *pagesTest) withoutPrivileges(b *tab) {
	hidden := []string{"billing", "payments-value", "revenue", ">root<", "/do/set-retention", "/do/produce", "/do/create-role", "/do/revoke", "Unavailable"}
	for _, path := range []string{"/groups", "/groups/x", "/do/reset-offsets?name=x", "/backups", "/cluster", "/alerts/receivers", "/access/audit", "/registry/other-value"} {
		b.open(path)
		b.shows("Permission denied")
		b.lacks(hidden...)
		b.expected("403")
	}
	p.check(b)
	for path, text := range map[string]string{
		"/registry": "no subjects", "/statements": "No statements", "/access": "Ann <b>", "/access/tokens": "no tokens", "/connectors": "no sources",
		"/queues":                 "no queues",
		"/streams/orders/readers": "No view", "/streams/orders/partitions": "End offset", "/streams/orders/columns": "CREATE STREAM",
		"/streams/orders/seek?from=offset&partition=0&offset=0": "item 1", "/streams/orders/search?words=item+1": "item 1", "/find?q=bill": "No matches",
	} {
		b.open(path)
		b.shows(text)
		b.lacks(hidden...)
	}
	b.open("/do/drop-role?name=root")
	b.follow("Drop role")
	b.shows("Permission denied")
	b.expected("403")
}

func (p *pagesTest) wrongInput(t *testing.T, b *tab) {
	p.node.SQL("CREATE TABLE heat (n int PRIMARY KEY); INSERT INTO heat VALUES (1); CREATE ALERT hot AS SELECT n FROM heat")
	b.open("/alerts/silence?alert=hot")
	b.fill("where", `nn = '<b>"'`, "for", "1 day", "comment", "kept")
	b.follow("Silence alert")
	b.shows(`column "nn"`)
	b.await(`[...new FormData(document.querySelector("main form")).values()].join() == "hot,1 day,nn = '<b>\"',kept"`)
	p.check(b)
	b.open("/cluster?drain=n1")
	b.fill("typed", "n2")
	b.follow("Drain node")
	b.shows("type the node's name")
	b.await(`document.querySelector(".confirm [name=typed]")`)
	p.check(b)
	b.expected("40")
}

func (p *pagesTest) revoke(t *testing.T, b *tab) {
	p.node.SQL(`CREATE ROLE clerk; CREATE SCHEMA "Back office"; CREATE TYPE "Mood" AS ENUM ('ok');
		CREATE TABLE staff (id int PRIMARY KEY, "pay, (""net"")" int); CREATE SEQUENCE numbers; CREATE STREAM inbox (n int); CREATE QUEUE desk ON inbox;
		CREATE FUNCTION twice(n int) RETURNS int LANGUAGE sql AS 'SELECT 2 * n';
		CREATE FUNCTION "Back office"."Rate (x)"(m "Mood", at timestamptz[], d double precision) RETURNS int LANGUAGE sql AS 'SELECT 1';
		GRANT SELECT (id), SELECT ("pay, (""net"")"), UPDATE ("pay, (""net"")") ON staff TO clerk; GRANT USAGE ON SEQUENCE numbers TO clerk;
		GRANT SELECT ON desk TO clerk; GRANT USAGE ON SCHEMA "Back office" TO clerk;
		GRANT EXECUTE ON FUNCTION twice(int), "Back office"."Rate (x)"("Mood", timestamptz[], double precision) TO clerk`)
	for left := 7; left >= 0; left-- {
		b.open("/access/grants?q=clerk")
		if got := b.texts("main tbody tr"); len(got) != left {
			t.Fatalf("want %d grants, got %q", left, got)
		} else if left > 0 {
			b.follow("Revoke")
			b.follow("Revoke")
			b.shows("The statement was run")
		}
	}
}

// queryLinks follows each link to a query while the schema named after the user, which is first on search_path, has a relation of the same name.
func (p *pagesTest) queryLinks(t *testing.T, b *tab) {
	p.node.SQL(`CREATE VIEW twin AS SELECT 'in public' AS place; CREATE SCHEMA "Annex"; CREATE VIEW "Annex".twin AS SELECT 'in the annex' AS place;
		CREATE SCHEMA millrace; CREATE VIEW millrace.twin AS SELECT 'first on the path' AS place; CREATE TABLE millrace.guests (id int PRIMARY KEY)`)
	defer p.node.SQL("DROP SCHEMA millrace CASCADE")
	b.query("SELECT * FROM twin")
	b.shows("first on the path")
	for name, want := range map[string]string{"twin": "in public", "Annex.twin": "in the annex"} {
		for _, page := range []string{"/views/" + name, "/lineage?focus=" + name} {
			b.open(page)
			b.follow("Query")
			b.await(`document.querySelector(".result tbody")?.innerText.includes("` + want + `")`)
		}
		b.open("/sql")
		b.await(`document.querySelector(".objects li")`)
		b.click(`.objects summary[title^="` + name + ` ("]`)
		b.follow("Query")
		b.await(`document.querySelector(".result tbody")?.innerText.includes("` + want + `")`)
	}
	b.open("/load")
	b.dropFile("guests.csv", "name,nights\nann,2\nbob,3\n")
	b.follow("Load 2 rows")
	b.await(`document.querySelector("textarea")?.value.includes("FROM public.guests") && document.querySelector(".result .chart")`)
	p.node.Await("SELECT count(*) FROM public.guests", "[[2]]")
}

// limitedRoles turns authentication on.
func (p *pagesTest) limitedRoles(t *testing.T, b *tab) {
	p.node.SQL(`CREATE STREAM errands (n int); CREATE QUEUE runner ON errands WITH (delay = '1 day'); INSERT INTO errands VALUES (1);
		CREATE TABLE pressure (n int PRIMARY KEY); INSERT INTO pressure VALUES (1); CREATE ALERT high AS SELECT n FROM pressure;
		CREATE USER root SUPERUSER PASSWORD 'root-password'`)
	root := "postgres://root:root-password@" + p.node.PG + "/millrace?sslmode=disable"
	asRoot := func(text string) {
		t.Helper()
		if _, err := process.Query(root, text); err != nil {
			t.Fatal(err)
		}
	}
	b.login("root", "root-password", "/do/create-role")
	b.fill("name", "root", "password", "watcher-password")
	b.follow("Create role")
	b.shows("Enter the password again")
	b.expected("400")
	p.check(b)
	b.fill("name", "watcher")
	b.await(`!document.querySelector("main form").checkValidity()`)
	b.fill("password", "watcher-password")
	b.follow("Create role")
	asRoot("GRANT pg_monitor TO watcher; GRANT SELECT, UPDATE ON runner TO watcher")

	b.login("watcher", "watcher-password", "/login?to=/alerts")
	b.shows("Your role may not read the rows of this alert")
	b.lacks("ermission denied")
	p.check(b)
	b.follow("cluster")
	b.shows("Latest changes")
	b.lacks("ermission denied")
	for _, path := range []string{"/", "/lineage", "/connectors", "/views", "/streams", "/queues/runner"} {
		b.open(path)
		b.lacks("ermission denied")
	}
	b.awaitTexts(`[aria-label="Jobs"] .actions a`, "Run now", "Reschedule")
	asRoot("GRANT DELETE ON runner TO watcher")
	b.open("/queues/runner")
	b.awaitTexts(`[aria-label="Jobs"] .actions a`, "Run now", "Reschedule", "Cancel")
	b.follow("Cancel")
	b.follow("Cancel the job")
	b.shows("The job was canceled")

	// A page whose privilege is revoked says so once. No query has been denied before that; one that the page is running at that moment may be.
	b.open("/cluster")
	revoked := time.Now().Format(time.RFC3339Nano)
	asRoot("REVOKE pg_monitor FROM watcher")
	b.shows("Reload the page to try again")
	b.expected("403")
	process.Eventually(t, func() error {
		denied, err := process.Query(root, "SELECT action, object, at < '"+revoked+"' FROM _audit WHERE role = 'watcher' AND outcome LIKE 'permission denied%'")
		if len(denied) == 0 || slices.ContainsFunc(denied, func(row []string) bool { return row[0] == "SELECT" && row[2] != "f" }) {
			return fmt.Errorf("the denials are %q, %v", denied, err)
		}
		return nil
	})
}

func (p *pagesTest) endedSession(t *testing.T, b *tab) {
	for _, path := range []string{"/", "/sql?q=SUBSCRIBE+TO+pressure"} {
		b.login("root", "root-password", "/login?to="+url.QueryEscape(path))
		js[any](b, `fetch("/logout", { method: "POST", redirect: "manual" }); null`) // as another tab does
		b.shows("Your session has ended")
		b.await(`stream.readyState == EventSource.CLOSED && !document.title.includes("All is well")`)
	}
	p.check(b)
	// A tab that comes back is refused before its stream begins.
	js[any](b, `trouble = undefined; listen()`)
	b.shows("Your session has ended")
	b.click(".lost a")
	b.await(`location.pathname == "/login" && location.search.includes("SUBSCRIBE")`)
	b.expected("401")
}
