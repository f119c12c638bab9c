package queries

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/sqltest"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/typing"
)

// viewsOnly lists the operators that cannot be compared with a query, because they exist only for views and tables.
var viewsOnly = []plan.OpKind{plan.OpAlert, plan.OpDeduplicate, plan.OpEmitFinal, plan.OpLate, plan.OpMultiJoin, plan.OpReached, plan.OpRetain, plan.OpSeries, plan.OpUpsert}

// matches returns the submatches of a pattern in some of the repository's files.
func matches(t *testing.T, files, pattern string) (all [][]string) {
	names, _ := filepath.Glob("../../../" + files)
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1)...)
	}
	if all == nil {
		t.Fatalf("nothing in %s matches %s", files, pattern)
	}
	return all
}

// TestCorpusHasAllFunctions fails for a new aggregate or window function. The manual has a test that it lists them all.
func TestCorpusHasAllFunctions(t *testing.T) {
	require := func(name string, calls []string) {
		if !slices.ContainsFunc(calls, func(call string) bool { return strings.HasPrefix(call, strings.ToLower(name)+"(") }) {
			t.Errorf("corpus_test.go has no call of %s", name)
		}
	}
	aggregates := slices.Concat(summing, retaining)
	for name := range typing.Aggregates() {
		require(name, aggregates)
	}
	for heading, calls := range map[string][]string{"Aggregates": aggregates, "Window functions": ranking} {
		section := matches(t, "docs/sql/functions.md", `(?s)\n## `+heading+`\n(.*?)\n## `)[0][1]
		for _, m := range regexp.MustCompile("(?m)^\\| `(\\w+)\\(").FindAllStringSubmatch(section, -1) {
			require(m[1], calls)
		}
	}
}

// TestCorpusHasAllOperators fails for a new kind of operator, join, ranking or aggregate in package plan.
func TestCorpusHasAllOperators(t *testing.T) {
	catalog, used := sqltest.Catalog{}, map[string]bool{}
	catalog.Create(t, relations)
	note := func(kind any) { used[fmt.Sprintf("%T %[1]s", kind)] = true }
	for _, kind := range viewsOnly {
		note(kind)
	}
	note(plan.AggUser) // the catalog has no functions, so array_agg stands in for digest
	for _, q := range corpus() {
		parsed, err := parser.Parse(strings.NewReplacer("$t", "events", "digest(", "array_agg(").Replace(q.text))
		if err != nil {
			t.Fatalf("%s: %v", q.name, err)
		}
		p, err := compile.PlanSelect(parsed[0].(*syntax.Select), catalog)
		if err != nil {
			t.Fatalf("%s: %v", q.name, err)
		}
		for _, stage := range p.Stages {
			for _, op := range stage.Ops {
				switch note(op.Kind); {
				case op.Join != nil:
					note(op.Join.Kind)
				case op.TopN != nil:
					note(op.TopN.Func)
				case op.Aggregate != nil:
					for _, a := range op.Aggregate.Aggs {
						note(a.Func)
					}
				}
			}
		}
	}
	for _, m := range matches(t, "plan/*.go", `\b(OpKind|JoinKind|RankFunc|AggFunc) += "(.+?)"`) {
		if !used["plan."+m[1]+" "+m[2]] {
			t.Errorf("no query in corpus_test.go uses the %s %q", m[1], m[2])
		}
	}
}
