package plan

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var release = flag.Bool("release", false, "record this commit's vocabulary as that of the previous release")

// TestPreviousVocabulary checks that plans can still contain everything that the previous release stored in them. With -release, it generates
// previous_vocabulary.txt.
func TestPreviousVocabulary(t *testing.T) {
	const file = "previous_vocabulary.txt"
	terms := vocabulary(t)
	if *release {
		if err := os.WriteFile(file, []byte(strings.Join(slices.Sorted(maps.Keys(terms)), "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	previous, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(previous)) {
		// The names include words that are no functions.
		if term := strings.TrimSpace(line); !terms[term] && !strings.HasPrefix(term, "name ") {
			t.Errorf("%s no longer exists, but the previous release stores it in plans", term)
		}
	}
}

// vocabulary returns the terms that NewFeature looks up.
func vocabulary(t *testing.T) map[string]bool {
	terms := map[string]bool{}
	for _, f := range Functions() {
		terms["function "+f.Signature()], terms["name "+f.Name] = true, true
	}
	for name, args := range revised {
		for n := args[0]; n <= args[1]; n++ {
			terms[fmt.Sprintf("revision %s/%d", name, n)] = true
		}
	}
	inspect(t, ".", func(n ast.Node) {
		switch n := n.(type) {
		case *ast.TypeSpec:
			if s, ok := n.Type.(*ast.StructType); ok {
				for _, f := range s.Fields.List {
					names := f.Names
					if embedded, ok := f.Type.(*ast.Ident); ok && names == nil {
						names = []*ast.Ident{embedded}
					}
					for _, name := range names {
						if f.Tag == nil && f.Names == nil || f.Tag != nil && !strings.Contains(f.Tag.Value, `json:"-"`) {
							terms["field "+strings.TrimPrefix(n.Name.Name, "stored")+"."+name.Name] = true
						}
					}
				}
			}
		case *ast.ValueSpec:
			if typ, ok := n.Type.(*ast.Ident); ok && len(n.Values) == 1 && stringValue(n.Values[0]) != "" {
				terms[typ.Name+" "+stringValue(n.Values[0])] = true
			}
		}
	})
	// Window, table and polymorphic functions have no table. Each appears as a string where it is executed.
	for _, dir := range append(executorDirs(t), ".") {
		inspect(t, dir, func(n ast.Node) {
			if m := nameOrSignature.FindStringSubmatch(stringValue(n)); m != nil {
				terms["name "+m[1]] = true
			}
		})
	}
	return terms
}

// executorDirs returns the directories of the operators and the functions.
func executorDirs(t *testing.T) (dirs []string) {
	err := filepath.WalkDir("../dataflow", func(path string, d os.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		if name := d.Name(); name == "are" || name == "number" || strings.Contains(name, "test") {
			return filepath.SkipDir
		}
		dirs = append(dirs, path)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return dirs
}

var nameOrSignature = regexp.MustCompile(`^([a-z][a-z0-9_]*)(\(.*\))?$`)

// stringValue returns the text of a string literal, and "" for any other node.
func stringValue(n ast.Node) string {
	if literal, ok := n.(*ast.BasicLit); ok && literal.Kind == token.STRING {
		return strings.Trim(literal.Value, `"`)
	}
	return ""
}

// inspect visits the syntax of a package without its tests.
func inspect(t *testing.T, dir string, visit func(ast.Node)) {
	paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for n := range ast.Preorder(file) {
			visit(n)
		}
	}
}
