package authz

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/sql/syntax"
)

// TestStatementsHaveRules finds all statement types in the source of package syntax, and requires a rule for each.
func TestStatementsHaveRules(t *testing.T) {
	paths, err := filepath.Glob("../../sql/syntax/*.go")
	if err != nil {
		t.Fatal(err)
	}
	embeds := map[string][]string{}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			spec, ok := n.(*ast.TypeSpec)
			if !ok {
				return true
			}
			if st, ok := spec.Type.(*ast.StructType); ok {
				for _, f := range st.Fields.List {
					if id, ok := f.Type.(*ast.Ident); ok && len(f.Names) == 0 {
						embeds[spec.Name.Name] = append(embeds[spec.Name.Name], id.Name)
					}
				}
			}
			return true
		})
	}
	var isStatement func(name string) bool
	isStatement = func(name string) bool {
		for _, in := range embeds[name] {
			if in == "Base" || in == "RedactedText" || isStatement(in) {
				return true
			}
		}
		return false
	}
	has := map[string]bool{}
	for typ := range rules {
		has[typ.Elem().Name()] = true
	}
	found := 0
	for name := range embeds {
		if !ast.IsExported(name) || !isStatement(name) {
			continue
		}
		if found++; !has[name] {
			t.Errorf("statement %s has no rule", name)
		}
	}
	if found < 40 || found != len(rules) {
		t.Errorf("%d types of statements, and %d rules", found, len(rules))
	}
	if err := New(&catalogcache.Applied{}, access.Identity{}).Authorize(t.Context(), struct{ syntax.Statement }{}); err == nil {
		t.Error("a statement without a rule, of somebody unknown, runs")
	}
	if tag := StatementTag(&syntax.CreateTableAs{}); tag != "CREATE TABLE AS" {
		t.Errorf("%q", tag)
	}
}
