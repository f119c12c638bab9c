package manual

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/typing"
	"github.com/millrace/millrace/test/kit/process"
)

const functionsPage = "docs/sql/functions.md"

var (
	referenceHeader = regexp.MustCompile(`^\| (function|operator) \| description \| example \| result \|$`)
	referenceRow    = regexp.MustCompile("^(\\| (`.+`) \\| .+ \\| `([^`]+)` \\| )(.*) \\|$")
	signatureName   = regexp.MustCompile("`(\\w+)[^`]*`")
)

// entry is a row of a table in the function reference.
type entry struct {
	line    int      // the index in the page's lines
	names   []string // the functions of the first cell; none for an operator
	prefix  string   // the row up to its result
	example string   // the text after SELECT
	result  string
}

func readReference(t *testing.T) (lines []string, entries []entry) {
	content, err := os.ReadFile(filepath.Join(root, functionsPage))
	if err != nil {
		t.Fatal(err)
	}
	lines = strings.Split(string(content), "\n")
	table := ""
	for i, line := range lines {
		if header := referenceHeader.FindStringSubmatch(line); header != nil {
			table = header[1]
			continue
		}
		if line == "" {
			table = ""
		}
		if table == "" || strings.HasPrefix(line, "|---") {
			continue
		}
		row := referenceRow.FindStringSubmatch(line)
		if row == nil {
			t.Fatalf("%s:%d: the row needs a signature, a description, an example and a result", functionsPage, i+1)
		}
		e := entry{line: i, prefix: row[1], example: strings.ReplaceAll(row[3], `\|`, "|"), result: row[4]}
		if table == "function" {
			for _, name := range signatureName.FindAllStringSubmatch(row[2], -1) {
				e.names = append(e.names, strings.ToLower(name[1]))
			}
		}
		entries = append(entries, e)
	}
	return lines, entries
}

// knownFunctions returns the names in the function tables of the planner and the binder.
// It lacks the functions that the binder handles only in a switch statement, such as pg_typeof.
func knownFunctions(t *testing.T) []string {
	names := slices.DeleteFunc(plan.FunctionNames(), func(name string) bool { return !typing.Callable(name) })
	for name := range typing.Aggregates() {
		names = append(names, name)
	}
	return slices.Concat(names, syntax.TableFunctions,
		mapKeys(t, "sql/bind/over.go", "windowOnly"), mapKeys(t, "sql/typing/names.go", "functionAliases"), mapKeys(t, "sql/bind/operator.go", "functionsOfOperators"))
}

// mapKeys reads the keys of an unexported map from its declaration.
func mapKeys(t *testing.T, path, variable string) (keys []string) {
	file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, path), nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for node := range ast.Preorder(file) {
		if spec, ok := node.(*ast.ValueSpec); ok && spec.Names[0].Name == variable {
			for _, element := range spec.Values[0].(*ast.CompositeLit).Elts {
				keys = append(keys, strings.Trim(element.(*ast.KeyValueExpr).Key.(*ast.BasicLit).Value, `"`))
			}
		}
	}
	if len(keys) == 0 {
		t.Fatalf("%s does not declare the map %s", path, variable)
	}
	return keys
}

// Each documented function must be called by its example, so TestFunctionExamples fails for one that does not exist.
func TestFunctionsAreDocumented(t *testing.T) {
	_, entries := readReference(t)
	documented := map[string]bool{}
	for _, e := range entries {
		for _, name := range e.names {
			documented[name] = true
			if !regexp.MustCompile(`(?i)\b` + name + `\b`).MatchString(e.example) {
				t.Errorf("%s:%d: the example does not call %s", functionsPage, e.line+1, name)
			}
		}
	}
	for _, name := range knownFunctions(t) {
		if !documented[name] {
			t.Errorf("%s lacks the function %s", functionsPage, name)
		}
	}
}

func TestFunctionExamples(t *testing.T) {
	t.Parallel()
	p := newPage(t)
	p.run(functionsPage) // creates the objects that the examples read

	ctx, cancel := context.WithTimeout(t.Context(), process.Timeout)
	defer cancel()
	// The examples share a session because currval and lastval depend on the nextval before them.
	conn := process.Connect(t, p.node.URL()).PgConn

	lines, entries := readReference(t)
	for _, e := range entries {
		got, err := resultCell(ctx, conn, e.example)
		switch {
		case err != nil:
			t.Errorf("%s:%d: %s: %v", functionsPage, e.line+1, e.example, err)
		case *rewrite:
			lines[e.line] = e.prefix + got + " |"
		case got != e.result:
			t.Errorf("%s:%d: %s returned %s instead of %s", functionsPage, e.line+1, e.example, got, e.result)
		}
	}
	if *rewrite {
		if err := os.WriteFile(filepath.Join(root, functionsPage), []byte(strings.Join(lines, "\n")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// Expressions outside a query are bound without its context. A function may be refused there, but must not cause an internal error.
func TestFunctionsOutsideQueries(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	n.SQL("CREATE STREAM results (v text)")
	_, entries := readReference(t)
	accepted := 0
	for _, e := range entries {
		_, err := n.Try("INSERT INTO results VALUES ((" + e.example + ")::text)")
		if err == nil {
			accepted++
		} else if refusal, ok := errors.AsType[*pgconn.PgError](err); !ok || refusal.Code == "XX000" {
			t.Errorf("%s: %v", e.example, err)
		}
	}
	if accepted < len(entries)/2 {
		t.Errorf("only %d of %d examples were accepted", accepted, len(entries))
	}
}

// resultCell runs an example and formats its rows as the page shows them.
func resultCell(ctx context.Context, conn *pgconn.PgConn, example string) (string, error) {
	results, err := conn.Exec(ctx, "SELECT "+example).ReadAll()
	if err != nil {
		return "", err
	}
	var values []string
	for _, row := range results[0].Rows {
		switch {
		case len(row) != 1:
			return "", fmt.Errorf("the example returns %d columns instead of one", len(row))
		case row[0] == nil:
			values = append(values, "NULL")
		case len(row[0]) == 0:
			values = append(values, "empty")
		default:
			values = append(values, "`"+strings.NewReplacer("|", `\|`, "\n", `\n`).Replace(string(row[0]))+"`")
		}
	}
	if len(values) == 0 {
		return "no rows", nil
	}
	return strings.Join(values, ", "), nil
}
