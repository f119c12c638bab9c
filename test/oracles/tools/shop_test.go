package tools

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// shop is the database of testdata/shop.sql in both systems.
type shop struct{ millrace, postgres string }

func newShop(t *testing.T) shop {
	s := shop{postgres: systems.Start(t, "postgresql", "SETTINGS=-c fsync=off -c timezone=UTC").Get("POSTGRESQL_URL"), millrace: process.Start(t).URL()}
	script, err := os.ReadFile("testdata/shop.sql")
	if err != nil {
		t.Fatal(err)
	}
	s.execute(t, strings.Split(strings.TrimSpace(string(script)), ";\n")...)
	return s
}

func (s shop) execute(t *testing.T, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		for _, url := range []string{s.postgres, s.millrace} {
			if _, err := process.Query(url, statement); err != nil {
				t.Fatalf("%s: %s: %v", url, statement, err)
			}
		}
	}
}

// compare expects that run succeeds for both systems, with the same output.
func (s shop) compare(t *testing.T, run func(url string) (string, error)) {
	t.Helper()
	var outputs [2][]string
	var group sync.WaitGroup
	for i, url := range []string{s.millrace, s.postgres} {
		group.Go(func() {
			out, err := run(url)
			if outputs[i] = strings.Split(out, "\n"); err != nil || out == "" {
				t.Errorf("%s: %v\n%s", url, err, out)
			}
		})
	}
	if group.Wait(); t.Failed() {
		t.FailNow()
	}
	var differences strings.Builder
	for i, name := range []string{"Millrace", "PostgreSQL"} {
		for _, line := range outputs[i] {
			if !slices.Contains(outputs[1-i], line) || strings.HasPrefix(line, "FAILED") {
				fmt.Fprintf(&differences, "%s: %s\n", name, line)
			}
		}
	}
	if differences.Len() > 0 || !slices.Equal(outputs[0], outputs[1]) {
		t.Fatalf("the outputs differ in these lines, or in their order:\n%s", &differences)
	}
}

// runTwice runs a script twice, so that the second run meets what the first has left.
func runTwice(t *testing.T, python, script string) {
	s := newShop(t)
	for _, name := range []string{"first run", "second run"} {
		t.Run(name, func(t *testing.T) {
			s.compare(t, func(url string) (string, error) {
				out, err := exec.Command(python, "-B", "testdata/"+script, url).CombinedOutput()
				return string(out), err
			})
		})
	}
}

func TestSystemADBC(t *testing.T) {
	runTwice(t, systems.Install(t, "dataframes")["DATAFRAME_PYTHON"], "use_adbc.py")
}

func TestSystemDuckDB(t *testing.T) {
	runTwice(t, systems.Install(t, "dataframes")["DATAFRAME_PYTHON"], "use_duckdb.py")
}

func TestSystemSQLAlchemy(t *testing.T) {
	runTwice(t, systems.Install(t, "orms")["ORM_PYTHON"], "use_sqlalchemy.py")
}
