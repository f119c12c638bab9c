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

// TestOutage keeps pages open while one node of three fails, and then the quorum.
func TestOutage(t *testing.T) {
	t.Parallel()
	nodes := process.StartCluster(t, 3, "--partitions", "3")
	nodes[0].SQL("CREATE STREAM events (n int); CREATE USER guest PASSWORD 'guest-password'")
	b, p := siteOf(nodes[0]).tab(t, browse(t)), &pagesTest{axe: axeSource(t)}
	b.login("guest", "guest-password", "/")
	b.await(`document.title.startsWith("All is well")`)
	b.click(`footer [data-do="pause"]`)
	b.await(`document.title.startsWith("Overview")`)
	b.click(`footer [data-do="pause"]`)

	nodes[2].Kill()
	b.shows("The cluster is impaired")
	b.await(`document.title.includes("attention")`)
	b.lacks("n3")
	b.open("/alerts")
	b.shows("No alerts are firing")
	nodes[1].Kill()
	b.shows("The state of the alerts is unknown")
	b.await(`document.title.startsWith("Alerts unknown") && document.querySelector(".lost").hidden`)
	p.check(b)
	b.open("/")
	b.shows("The cluster is impaired")
	b.lacks("All is well")
	p.check(b)

	nodes[0].Pause() // the connection stays open
	b.shows("This node is not responding")
	b.await(`document.title.startsWith("Not up to date")`)
	nodes[0].Resume()
	b.await(`document.querySelector(".lost").hidden`)
}

// TestRemoveOwnNode drains and removes the node that serves the page.
func TestRemoveOwnNode(t *testing.T) {
	t.Parallel()
	nodes := process.StartCluster(t, 3, "--partitions", "3")
	nodes[0].SQL("CREATE STREAM events (n int); INSERT INTO events SELECT generate_series(1, 1000)")
	s := siteOf(nodes[2])
	s.pages = "http://" + nodes[0].HTTP
	b, p := s.tab(t, browse(t)), &pagesTest{axe: axeSource(t)}
	b.open("/cluster?drain=n3")
	b.shows("each partition has only 2 of 3 replicas")
	b.lacks("All replicas move")
	p.check(b)
	b.fill("typed", "n3")
	b.follow("Drain node")
	b.shows("1 is drained")

	// The page was loaded with a list of moves, which have finished before its stream begins.
	js[any](b, `document.querySelector('[data-part="moves"]').textContent = "Partition moves"; listen()`)
	b.await(`!document.body.innerText.includes("Partition moves")`)

	b.follow("Remove")
	b.shows("n3 serves this page")
	p.check(b)
	b.fill("typed", "n3")
	b.follow("Remove node")
	b.shows("Continue on another node")
	nodes[2].AwaitExit()
	p.check(b)
	b.follow("Cluster page on n1")
	b.shows("2 nodes are serving")
}
