package test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
)

const module = "github.com/millrace/millrace/"

// layers is the import table. A package imports only packages of lower layers, or under its own top-level directory.
var layers = []struct {
	layer  int
	prefix string
}{
	{0, "proto/"}, {0, "internal/"}, {0, "docs"},
	{1, "record"}, {1, "ring"}, {1, "storage"},
	{2, "plan"}, {2, "connect"},
	{3, "catalog"}, {3, "sql"}, {3, "dataflow"}, {3, "partition/logformat"}, // the first match counts
	{4, "partition"}, {4, "views"}, {4, "coordinator"},
	{5, "cluster/"}, {5, "client"},
	{6, "service/"},
	{7, "session"},
	{8, "server/"},
	{9, "node"}, {9, "examples"},
	{10, "cmd/"},
	{11, "test"}, {11, "packaging/"},
}

// clientSide lists the directories whose code runs outside a node, and serverSide those with which they share no imports in either direction.
var (
	clientSide = []string{"client", "cmd/agent"}
	serverSide = []string{"node", "server", "session", "service", "cluster", "partition", "views", "coordinator", "storage"}
)

// siblings lists the allowed imports inside the large top-level directories, with paths relative to the directory. A package that is not
// listed imports none of its siblings.
var siblings = map[string]map[string][]string{
	"cluster": {
		"backup/restore": {"backup"},
		"catalogcache":   {"pgcatalog"},
		"changelog":      {"catalogcache", "subscribe"},
		"commits":        {"catalogcache", "journal"},
		"deadletters":    {"catalogcache", "reading"},
		"derived":        {"catalogcache"},
		"fanout":         {"catalogcache", "logreader", "reading", "subscribe"},
		"ingest":         {"catalogcache", "commits", "peers", "rowguard", "systable"},
		"horizon":        {"catalogcache"},
		"logreader":      {"catalogcache", "peers", "reading"},
		"peers":          {"catalogcache"},
		"queues":         {"catalogcache", "commits", "peers", "queues/ledger"},
		"reading":        {"catalogcache", "derived", "pgcatalog", "pruning"},
		"rowlocks":       {"catalogcache", "peers"},
		"stats":          {"catalogcache", "deadletters", "peers", "reading"},
		"subscribe":      {"catalogcache", "reading"},
		"systable":       {"catalogcache", "commits", "reading"},
		"timeseries":     {"catalogcache", "derived", "peers", "pruning", "reading"},
		"truncate":       {"catalogcache", "peers"},
		"viewcheck":      {"catalogcache", "reading", "stats"},
	},
	"partition": {
		".":          {"compaction", "logformat", "replica", "salvage", "sealing", "tiering"},
		"compaction": {"logformat", "replica"},
		"logrows":    {"logformat"},
		"replica":    {"logformat"},
		"salvage":    {"logformat", "replica", "sealing"},
		"tiering":    {"logformat", "replica", "sealing"},
	},
	"views": {
		".":           {"closedticks", "exchange", "graph", "memory", "probe", "progress", "scheduler", "shipping", "shuffle", "source", "store"},
		"closedticks": {"progress"},
		"exchange":    {"closedticks", "graph", "progress", "shuffle", "source"},
		"graph":       {"closedticks", "progress", "store"},
		"probe":       {"graph"},
		"quarantine":  {"memory"},
		"replay":      {"graph", "progress"},
		"shipping":    {"closedticks", "graph", "progress"},
		"shuffle":     {"progress"},
		"source":      {"closedticks", "graph", "memory", "progress", "scheduler", "shuffle", "store"},
	},
	"service": {
		"auth":       {"sso"},
		"alerts":     {"notify", "trace"},
		"audit":      {"auth", "sources"},
		"connectors": {"sources"},
		"erasure":    {"jobs"},
		"monitor":    {"connectors", "erasure", "health", "rules", "verifier"},
		"rules":      {"notify", "promquery"},
		"verifier":   {"health"},
	},
	"session": {
		".":            {"admin", "authz", "connectorddl", "ddl", "locks", "notify", "panels", "project", "queuesql", "resolve", "result", "roles", "show", "tracing", "txn"},
		"tracing":      {"resolve", "result", "txn"},
		"admin":        {"authz", "result", "txn"},
		"connectorddl": {"authz", "resolve", "result", "txn"},
		"ddl":          {"authz", "connectorddl", "panels", "resolve", "result", "roles", "txn"},
		"locks":        {"result", "txn"},
		"notify":       {"txn"},
		"panels":       {"authz", "resolve", "txn"},
		"project":      {"authz", "ddl", "queuesql", "resolve", "result", "txn"},
		"queuesql":     {"authz", "resolve", "result", "txn"},
		"resolve":      {"authz"},
		"roles":        {"authz", "resolve", "result", "txn"},
		"show":         {"authz", "queuesql", "resolve", "result", "txn"},
		"txn":          {"authz", "resolve", "result"},
	},
	"server": {
		"console":         {"console/chart", "console/graph", "console/lineage", "console/upload", "pgwire"},
		"console/upload":  {"pgwire"},
		"console/backend": {"console", "console/upload", "pgsession"},
		"httpserver":      {"console", "httpingest", "httpsql", "promapi", "registry"},
		"kafka":           {"kafka/consumers", "kafka/fetch", "kafka/group", "kafka/share", "kafka/txn"},
		"pgsession":       {"pgwire"},
		"registry/store":  {"registry"},
	},
}

func layerOf(path string) (int, bool) {
	for _, l := range layers {
		if path == l.prefix || strings.HasPrefix(path, strings.TrimSuffix(l.prefix, "/")+"/") {
			return l.layer, true
		}
	}
	return 0, false
}

// isUnder reports whether a path is one of some directories, or below one.
func isUnder(dirs []string, path string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(path+"/", dir+"/") })
}

// splitRoot splits a package's path into its top-level directory and the rest, which is "." for the directory itself.
func splitRoot(path string) (root, rest string) {
	root, rest, _ = strings.Cut(path, "/")
	return root, cmp.Or(rest, ".")
}

// checkImport returns an error if one package of this module may not import another.
func checkImport(from, to string) error {
	fromLayer, _ := layerOf(from)
	toLayer, _ := layerOf(to)
	fromRoot, fromRest := splitRoot(from)
	toRoot, toRest := splitRoot(to)
	allowed, restricted := siblings[fromRoot]
	switch {
	case fromRoot == "views" && to == "partition/logrows": // it imports only layer 3, but two directories of it
	case toLayer > fromLayer || toLayer == fromLayer && fromLayer > 0 && fromRoot != toRoot:
		return fmt.Errorf("layer %d may not import layer %d", fromLayer, toLayer)
	case toRoot == "connect" && to != "connect" && !isUnder([]string{"connect", "cmd/millrace", "test"}, from):
		return errors.New("the core may not depend on a connector's client library")
	case restricted && fromRoot == toRoot && !slices.Contains(allowed[fromRest], toRest):
		return fmt.Errorf("inside %s it may import only %v; see siblings", fromRoot, allowed[fromRest])
	case isUnder(clientSide, from) && slices.Contains(serverSide, toRoot), slices.Contains(serverSide, fromRoot) && isUnder(clientSide, to):
		return fmt.Errorf("%s and %s may share only lower packages", fromRoot, toRoot)
	}
	return nil
}

// Each rule of checkImport rejects the imports that it is meant for.
func TestLayerRules(t *testing.T) {
	t.Parallel()
	for _, c := range [][2]string{
		{"cluster/ingest", "service/auth"}, {"service/monitor", "session"}, {"session/show", "server/kafka"}, {"server/grpcserver", "node"},
		{"partition", "coordinator"}, {"sql", "dataflow"},
		{"service/sinks", "connect/postgres"}, {"session/txn", "session/ddl"}, {"server/kafka", "server/pgwire"},
		{"cmd/agent", "cluster/ingest"}, {"node", "client"}, {"client", "storage"},
	} {
		if checkImport(c[0], c[1]) == nil {
			t.Errorf("%s may import %s", c[0], c[1])
		}
	}
}

func TestLayers(t *testing.T) {
	t.Parallel()
	out, err := exec.Command("go", "list", "-json=ImportPath,Imports", module+"...").Output()
	if err != nil {
		t.Fatal(err)
	}
	dec := json.NewDecoder(bytes.NewReader(out))
	packages := 0
	for dec.More() {
		var p struct {
			ImportPath string
			Imports    []string
		}
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		packages++
		from := strings.TrimPrefix(p.ImportPath, module)
		if _, ok := layerOf(from); !ok {
			t.Errorf("%s is in no layer; add it to the table and to docs/packages.md", from)
		}
		for _, i := range p.Imports {
			if to, ours := strings.CutPrefix(i, module); ours {
				if err := checkImport(from, to); err != nil {
					t.Errorf("%s imports %s: %v", from, to, err)
				}
			}
		}
	}
	if packages < 10 {
		t.Fatalf("saw %d packages only", packages)
	}
}

// dependsOnUsers lists the files and directories that may use a field DependsOn: the graph, the planner, and the code that writes the field.
var dependsOnUsers = []string{
	"catalog/depgraph/", "sql/", "proto/", "test/",
	"catalog/functions.go", "catalog/rebuild.go", "catalog/restore_relation.go", "cluster/catalogcache/catalog.go",
	"session/connectorddl/statements.go", "session/ddl/functions.go", "session/resolve/plan.go",
	"catalog/deployment.go", "catalog/policies.go", "session/roles/policies.go", "session/ddl/revert.go",
}

// Code that walks the dependencies by hand forgets some, so it must ask the graph.
func TestDependenciesComeFromTheGraph(t *testing.T) {
	t.Parallel()
	use, files := regexp.MustCompile(`\.(Get)?DependsOn\b`), 0
	err := filepath.WalkDir("..", func(path string, _ fs.DirEntry, err error) error {
		name := strings.TrimPrefix(filepath.ToSlash(path), "../")
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") || strings.HasPrefix(name, ".") ||
			slices.ContainsFunc(dependsOnUsers, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
			return err
		}
		files++
		text, err := os.ReadFile(path)
		if use.Match(text) {
			t.Errorf("%s uses DependsOn; use package catalog/depgraph, for example Snapshot.Graph.Inputs", name)
		}
		return err
	})
	if err != nil || files < 100 {
		t.Fatalf("read %d files: %v", files, err)
	}
}

func TestGeneratedCodeIsFresh(t *testing.T) {
	testsize.Long(t) // it builds the generator
	t.Parallel()
	cmd := exec.Command("go", "run", "./internal/protogen", "-check")
	cmd.Dir = ".."
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
