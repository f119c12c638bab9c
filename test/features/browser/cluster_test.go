package browser

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// TestNodeDown checks the Cluster page of three nodes, and that the pages still open after one is killed.
func TestNodeDown(t *testing.T) {
	t.Parallel()
	first := process.Start(t, "--partitions", "3")
	process.Start(t, "--name", "n2", "--join", first.Gossip)
	third := process.Start(t, "--name", "n3", "--join", first.Gossip)
	first.SQL("CREATE STREAM orders (id bigint)")
	produceOrders(t, first, 0, 0, 5)
	member, _ := joinGroup(t, first, "billing", 3)
	member.Close()
	b, p := siteOf(first).tab(t, browse(t)), &pagesTest{axe: axeSource(t)}
	b.open("/cluster")
	b.await(`document.querySelectorAll(".nodes progress").length == 9 && document.querySelectorAll(".grid .replica").length == 6 && !document.body.innerText.includes("Partition moves")`)
	process.Eventually(t, func() error {
		for _, n := range first.Show("SHOW NODES") {
			if n["voter"] != "t" {
				return fmt.Errorf("%s is not a voter", n["name"])
			}
		}
		return nil
	})

	third.Kill()
	b.await(`document.getElementById("n3").innerText.includes("does not report") && document.querySelectorAll("#n1 progress").length == 3`)
	p.check(b)
	for _, page := range []struct{ path, text string }{
		{"/statements", "did not answer: n3"}, {"/backups", "did not answer: n3"}, {"/streams/orders/partitions", "End offset"}, {"/streams/orders/columns", "bigint"},
		{"/groups", "billing"}, {"/streams/orders/readers", "2 records"}, {"/registry", "Schemas"}, {"/access", "Roles"}, {"/connectors", "Connectors"},
	} {
		b.open(page.path)
		b.shows(page.text)
	}
}
