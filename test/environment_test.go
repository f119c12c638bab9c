package test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// direct matches the names through which code reaches the machine's network or files without node.Env. The simulation cannot cut such a
// connection, or lose such a file's unsynced data.
var direct = regexp.MustCompile(`^(net\.(Dial\w*|Listen(Config|Packet|TCP|UDP|IP|Unix)?)|tls\.(Dial\w*|Listen)|grpc\.NewClient|` +
	`http\.(Get|Head|Post\w*|DefaultClient|DefaultTransport|Client|Transport|ListenAndServe\w*)|silence\.Dialer|network\.System|vfs\.Default|` +
	`os\.(Open\w*|Create\w*|ReadFile|ReadDir|WriteFile|Mkdir\w*|Remove\w*|Rename|L?[sS]tat|Link|Symlink|Truncate|Chmod)|filepath\.(Walk\w*|Glob))$`)

// mayBypassEnv lists the server's files that may use those names, with the reason.
var mayBypassEnv = map[string]string{
	"node/env.go":           "supplies the real machine as the default",
	"coordinator/config.go": "defaults, which node replaces",
	"storage/options.go":    "defaults, which node replaces",

	"cluster/peers/pool.go":  "gives gRPC a dialer that uses Env.Network",
	"service/notify/post.go": "gives HTTP a dialer that uses Env.Network",

	"node/node.go":             "creates the directory for temporary files, and removes the admin file",
	"cluster/reading/spill.go": "temporary files, which no restart reads",

	"node/admin.go":                  "files that are shared with the operator, and need file modes",
	"views/quarantine/quarantine.go": "receives the process's crash report; only with Env.OwnsProcess",
	"node/private.go":                "file modes",
	"node/majority.go":               "an offline command",
	"storage/links.go":               "follows a symbolic link only on the real file system",
	"service/archive/location.go":    "checks the operator's archive directory; Config.OpenArchive supplies the store",
	"service/sso/keys.go":            "asks the operator's identity provider, which the simulation does not have",
	"service/trace/export.go":        "exports to the operator's collector, only with --traces",

	"node/diskfull.go":             "measures the real machine",
	"storage/space.go":             "measures the real machine",
	"service/monitor/resources.go": "measures the real machine",
}

// outsideNodes lists the packages that work on archives, or on the directories of nodes that do not run yet.
var outsideNodes = []string{"cluster/backup", "storage/objstore"}

// The server's packages reach the network and the files only through node.Env.
func TestLayersUseEnv(t *testing.T) {
	t.Parallel()
	needed := map[string]bool{}
	for _, root := range append(slices.Clone(serverSide), "internal/certs/dial.go") {
		err := filepath.WalkDir(filepath.Join("..", root), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			name := strings.TrimPrefix(filepath.ToSlash(path), "../")
			if isUnder(outsideNodes, name) {
				return nil
			}
			for node := range ast.Preorder(file) {
				selector, ok := node.(*ast.SelectorExpr)
				if !ok {
					continue
				}
				if pkg, ok := selector.X.(*ast.Ident); ok && direct.MatchString(pkg.Name+"."+selector.Sel.Name) {
					if needed[name] = true; mayBypassEnv[name] == "" {
						t.Errorf("%s uses %s.%s; use the network or file system of node.Env, or add the file to mayBypassEnv", name, pkg.Name, selector.Sel.Name)
					}
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for name := range mayBypassEnv {
		if !needed[name] {
			t.Errorf("%s no longer needs its entry in mayBypassEnv", name)
		}
	}
}
