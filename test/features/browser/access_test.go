package browser

import (
	"fmt"
	"testing"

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
