package grpcapi

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

const root = "../../.."

// rides is a copy of the example, and the tools of a language.
type rides struct {
	t   *testing.T
	dir string
	env []string
}

func copyRides(t *testing.T, tools map[string]string) rides {
	r := rides{t, t.TempDir(), append(os.Environ(), "PATH="+tools["GRPC_BIN"]+":"+os.Getenv("PATH"))}
	for name, value := range tools {
		r.env = append(r.env, name+"="+value)
	}
	for to, from := range map[string]string{".": root + "/examples/rides", "proto": root + "/proto", "java": "testdata"} {
		if err := os.CopyFS(filepath.Join(r.dir, to), os.DirFS(from)); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

func (r rides) command(script string, args ...any) *exec.Cmd {
	cmd := exec.Command("bash", "-ec", fmt.Sprintf(script, args...))
	cmd.Dir, cmd.Env = r.dir, r.env
	return cmd
}

func (r rides) run(script string, args ...any) {
	r.t.Helper()
	process.Run(r.t, 0, r.command(script, args...))
}

const pythonStubs = "python -m grpc_tools.protoc -I proto -I . --python_out=. --grpc_python_out=. proto/millrace/v1/*.proto trip.proto"

// It follows the example's README.
func TestSystemRidesExample(t *testing.T) {
	r, n := copyRides(t, systems.Install(t, "grpc")), process.Start(t)
	r.run("ruff check --line-length 160 *.py; mypy --strict --ignore-missing-imports produce.py consume.py;" + pythonStubs)
	n.MustCommand("apply", r.dir, "--keep")
	r.run("python produce.py %[1]s 10000; python produce.py %[1]s 10000", n.GRPC)
	n.Await("SELECT outcome, trips FROM outcomes ORDER BY 1", "[[canceled 1000] [completed 9000]]")
	consumer := process.Background(t, r.command("python consume.py %s", n.GRPC))
	consumer.AwaitOutput("trip 9999 completed")

	r.run("sed -i.bak -E 's,(//|#|--) v2: ,,' trip.proto schema.sql produce.py;" + pythonStubs)
	n.MustCommand("apply", r.dir, "--keep")
	n.MustCommand("plan", r.dir, "--keep", "--check")
	r.run("python produce.py %s 12000", n.GRPC)
	n.Await("SELECT * FROM cities ORDER BY 1", "[[ 10000] [Lisbon 1000] [Oslo 1000]]")
	n.Await("SELECT sum(trips) FROM outcomes", "[[12000]]")
	consumer.AwaitOutput("trip 11999 completed")
}

func TestSystemMillionRecordsInPython(t *testing.T) {
	systems.RequireAll(t)
	r := copyRides(t, systems.Install(t, "grpc"))
	r.run(pythonStubs)
	r.sendMillion("python produce.py", "python consume.py")
}

func TestSystemMillionRecordsInJava(t *testing.T) {
	systems.RequireAll(t)
	r := copyRides(t, systems.Install(t, "grpcjava"))
	r.run(`mkdir include; (cd include; jar xf "$(tr : '\n' <<< "$GRPC_CLASSPATH" | grep /protobuf-java-)" google)
		"$PROTOC" -I proto -I . -I include --plugin=protoc-gen-grpc-java="$PROTOC_PLUGIN" --java_out=java --grpc-java_out=java proto/millrace/v1/*.proto trip.proto
		javac -nowarn -d classes -cp "$GRPC_CLASSPATH" $(find java -name '*.java')`)
	const java = `java -cp "classes:$GRPC_CLASSPATH" Rides `
	r.sendMillion(java+"produce", java+"consume")
}

// sendMillion runs a producer and a consumer through changes of the cluster, and kills both after each.
func (r rides) sendMillion(produce, consume string) {
	const total = 1_000_000
	t := r.t
	nodes := process.StartCluster(t, 3)
	nodes[0].MustCommand("apply", r.dir)
	restart := func(n *process.Node) {
		n.Kill()
		n.Restart()
		n.AwaitInSync(3)
	}
	events := []func(){
		func() { nodes = append(nodes, process.Start(t, "--name", "n4", "--join", nodes[0].Gossip)) },
		func() { restart(nodes[0]) },
		func() { nodes[0].MustCommand("cluster", "grow", "--partitions", "32", "--widen") },
		func() {
			nodes[0].MustCommand("cluster", "drain", "n2", "--remove")
			nodes = append(nodes[:1], nodes[2:]...)
		},
		func() { restart(nodes[1]) },
	}
	addresses := func() string {
		var all []string
		for _, n := range nodes {
			all = append(all, n.GRPC)
		}
		return strings.Join(all, ",")
	}
	awaitTrips := func(least int) {
		t.Helper()
		nodes[0].Await(fmt.Sprintf("SELECT sum(trips) >= %d FROM outcomes", least), "[[t]]")
	}
	seen, count := make([]bool, total), 0
	note := func(consumer *process.Program) {
		for line := range strings.Lines(consumer.Stdout.String()) {
			if words := strings.Fields(line); len(words) == 3 { // a kill can cut the last line
				if id, _ := strconv.Atoi(words[1]); !seen[id] {
					seen[id], count = true, count+1
				}
			}
		}
	}
	for i, event := range events {
		from, to := i*total/len(events), (i+1)*total/len(events)
		consumer := process.Background(t, r.command("%s %s", consume, addresses()))
		killed := process.Background(t, r.command("%s %s %d", produce, addresses(), to))
		awaitTrips(from + 1)
		killed.Kill()
		producer := process.Background(t, r.command("%s %s %d", produce, addresses(), to))
		awaitTrips(from + (to-from)/4)
		event()
		if producer.Wait() != 0 || !consumer.Running() {
			t.Fatalf("a client has failed after event %d", i)
		}
		consumer.Kill()
		note(consumer)
	}
	consumer := process.Background(t, r.command("%s %s", consume, addresses()))
	awaitLag(t, nodes[0], func(lag int) bool { return lag == 0 })
	consumer.Kill()
	if note(consumer); count != total {
		t.Errorf("the consumer has seen %d trips", count)
	}
	cents := 0
	for n := range total {
		if n%10 != 0 {
			cents += 500 + n%2000
		}
	}
	nodes[0].Await("SELECT * FROM outcomes ORDER BY 1", fmt.Sprintf("[[canceled 100000 <NULL>] [completed 900000 %d]]", cents))
	nodes[0].Expect("SELECT count(*), count(DISTINCT id) FROM trips", "[[1000000 1000000]]")
}
