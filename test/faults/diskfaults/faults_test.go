package diskfaults

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/corrupt"
	"github.com/millrace/millrace/test/kit/process"
)

var (
	firstSeed = flag.Int("seed", 1, "seed of the first fault")
	faults    = flag.Int("faults", testsize.Pick(12, 2000), "number of faults on a single node")
	rounds    = flag.Int("rounds", testsize.Pick(1, 50), "number of times that three nodes are damaged")
)

var namesDamage = regexp.MustCompile(`damaged|corrupt`)

func snapshot(t *testing.T, n *process.Node) string {
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(n.Dir)))
	return dir
}

// image is a directory that was left by a crash or by a shutdown.
type image struct {
	dir, earlier string
	flags        []string // for its encryption
	data         *data
}

func makeImages(t *testing.T, flags ...string) []image {
	n := process.Start(t, append(flags, "--partitions", "2")...)
	d := load(t, n)
	n.Stop()
	earlier := snapshot(t, n)
	n.Restart()
	d.extend(n)
	d.locate(t, n)
	n.Kill()
	crashed := snapshot(t, n)
	n.Restart()
	n.Stop()
	return []image{{crashed, earlier, flags, d}, {snapshot(t, n), earlier, flags, d}}
}

// withoutMetadata matches the description of a fault in a file that has parity, and without which a node can start.
var withoutMetadata = regexp.MustCompile(`^(?:(log|state)/(\d+)\.blob|(state)/(\d+)\.sst):`)

// TestSingleNode applies each fault to a copy of an image.
func TestSingleNode(t *testing.T) {
	key := filepath.Join(t.TempDir(), "key")
	must(t, os.WriteFile(key, []byte(strings.Repeat("7", 64)), 0o600))
	images := append(makeImages(t), makeImages(t, "--encryption-key-file", key)...)

	var mu sync.Mutex
	outcomes := map[string]int{}
	t.Cleanup(func() { t.Log(outcomes) })
	for seed := *firstSeed; seed < *firstSeed+*faults; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(uint64(seed), 0))
			img := images[r.IntN(len(images))]
			n := process.New(t, img.flags...)
			must(t, os.CopyFS(n.Dir, os.DirFS(img.dir)))
			what, err := corrupt.Directory(r, corrupt.Kinds[seed%len(corrupt.Kinds)], n.Dir, img.earlier)
			must(t, err)
			// These files are so small that their parity repairs any damage, which that of large files does not.
			if m := withoutMetadata.FindStringSubmatch(what); m != nil && r.IntN(2) == 0 {
				must(t, os.RemoveAll(filepath.Join(n.Dir, m[1]+m[3], "temporary."+m[2]+m[4]+".dbtmp")))
				what += " without parity"
			}
			t.Logf("%s %s; repeat with -seed %d -faults 1", what, img.flags, seed)
			outcome := survive(t, n, img.data, img.flags)
			if n.PID() == 0 || strings.Contains(n.Log(), "\ngoroutine ") {
				t.Error("the node has crashed")
			}
			mu.Lock()
			defer mu.Unlock()
			outcomes[outcome]++
		})
	}
}

// survive starts a damaged node, salvages it if it says so, and checks its answers before and after.
func survive(t *testing.T, n *process.Node, d *data, flags []string) (outcome string) {
	if n.Launch(); !n.Starts() {
		if log := n.Log(); !namesDamage.MatchString(log) || !strings.Contains(log, "cluster salvage") {
			t.Fatal("the node exits without naming the damage and the remedy")
		}
		lost := salvage(t, n, append([]string{"--data", n.Dir}, flags...)...)
		n.Restart()
		checkSalvaged(t, n, d, append(lost, salvage(t, n)...))
		return "salvaged offline"
	}
	failed := false
	for _, relation := range relations() {
		err := d.complete(t, n, relation)
		if failed = failed || err != nil; err != nil && !namesDamage.MatchString(err.Error()) {
			t.Errorf("the error does not name the damage: %v", err)
		}
	}
	report, _, err := n.Command("cluster", "scrub")
	if err != nil {
		t.Log(report)
		lost := salvage(t, n)
		if checkSalvaged(t, n, d, lost); len(lost) > 0 {
			return "salvaged"
		}
		return "repaired"
	}
	if failed || strings.Contains(report, "repaired") {
		checkSalvaged(t, n, d, nil)
		return "repaired"
	}
	return "unaffected"
}

// loss is an element of the output of cluster salvage.
type loss struct {
	Kind, Object string
	Partition    int
	First        *int `json:"first_offset"`
	Last         *int `json:"last_offset"`
}

func salvage(t *testing.T, n *process.Node, flags ...string) []loss {
	out, _ := n.MustCommand(append([]string{"cluster", "salvage", "--unsafe", "--json"}, flags...)...)
	t.Log(out)
	var result struct{ Lost []loss }
	must(t, json.Unmarshal([]byte(out), &result))
	return result.Lost
}

// checkSalvaged checks that only the listed data is missing, and that the node is in service.
func checkSalvaged(t *testing.T, n *process.Node, d *data, lost []loss) {
	listed := func(log string, id int) bool {
		at := d.positions[log][id]
		return slices.ContainsFunc(lost, func(l loss) bool {
			return l.Object == log && l.Partition == at.partition && l.First != nil && *l.First <= at.offset && at.offset <= *l.Last
		})
	}
	for _, relation := range relations() {
		if slices.ContainsFunc(lost, func(l loss) bool { return l.Kind == "view_state" && l.Object == relation }) {
			continue
		}
		var missing []int
		process.Eventually(t, func() (err error) {
			missing, err = d.missing(t, n, relation)
			return err
		})
		// Tables and views may keep rows whose records are lost. A stream lacks exactly the listed ones.
		log := logOf[relation]
		for id := 1; id <= d.count[log]; id++ {
			if _, gone := slices.BinarySearch(missing, id); gone != listed(log, id) && (gone || relation == log && log != "keyed") {
				t.Fatalf("row %d of %s at %+v: missing is %v, but listed is not", id, relation, d.positions[log][id], gone)
			}
		}
	}
	if got := n.SQL("INSERT INTO keyed VALUES (0, 'new'); INSERT INTO raw VALUES (0, 'new'); SELECT count(*) FROM keyed JOIN grouped USING (id) WHERE id = 0"); got[0][0] != "1" {
		t.Errorf("a new row appears %s times", got[0][0])
	}
	awaitRepair(t, n)
}

func awaitRepair(t *testing.T, n *process.Node) {
	process.Eventually(t, func() error {
		if stdout, stderr, err := n.Command("cluster", "scrub"); err != nil {
			return fmt.Errorf("%w: %s%s", err, stdout, stderr)
		}
		return nil
	})
}

// TestThreeNodes damages all nodes at once. The answers must be complete before anybody runs a command.
func TestThreeNodes(t *testing.T) {
	nodes := []*process.Node{process.Start(t, "--partitions", "2")}
	for _, name := range []string{"n2", "n3"} {
		nodes = append(nodes, process.Start(t, "--name", name, "--join", nodes[0].Gossip))
	}
	nodes[0].AwaitInSync(3)
	d, r := load(t, nodes[0]), rand.New(rand.NewPCG(uint64(*firstSeed), 0))
	for round := range *rounds {
		for _, n := range nodes {
			n.Kill()
		}
		for i, n := range nodes {
			what, err := corrupt.Directory(r, corrupt.Kinds[(round+i)%len(corrupt.Kinds)], n.Dir, "")
			must(t, err)
			t.Logf("round %d, n%d: %s", round, i+1, what)
			n.Launch()
		}
		for _, n := range nodes {
			n.AwaitReady()
		}
		n := nodes[round%3]
		for _, relation := range relations() {
			process.Eventually(t, func() error { return d.complete(t, n, relation) })
		}
		n.AwaitInSync(3)
		awaitRepair(t, n) // stands in for the background scrub, without which the rounds' damage would add up
		d.extend(n)
	}
}
