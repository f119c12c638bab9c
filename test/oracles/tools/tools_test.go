package tools

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

func TestSystemIntrospection(t *testing.T) {
	python := systems.Install(t, "orms")["ORM_PYTHON"]
	postgres, millrace := systems.Start(t, "postgresql").Get("POSTGRESQL_URL"), process.Start(t).URL()
	for _, statement := range []string{
		"CREATE TABLE shelves (id BIGINT PRIMARY KEY, label VARCHAR(20) NOT NULL, weight NUMERIC(8, 2), checked TIMESTAMPTZ, extras JSONB)",
		"CREATE TABLE boxes (shelf BIGINT REFERENCES shelves, place INTEGER, sealed BOOLEAN NOT NULL, PRIMARY KEY (place, shelf))",
		"CREATE INDEX shelves_by_label ON shelves (label, weight)",
		"COMMENT ON COLUMN shelves.weight IS 'in kilograms'",
	} {
		for _, url := range []string{postgres, millrace} {
			if _, err := process.Query(url, statement); err != nil {
				t.Fatal(err)
			}
		}
	}
	for script, interpreter := range map[string]string{"inspect_django.py": python, "inspect_sqlalchemy.py": python, "inspect_activerecord.rb": "ruby"} {
		t.Run(script, func(t *testing.T) {
			inspect := func(url string) string {
				out, err := exec.Command(interpreter, "testdata/"+script, url).CombinedOutput()
				if err != nil {
					t.Fatalf("%s: %v\n%s", url, err, out)
				}
				return string(out)
			}
			if got, want := inspect(millrace), inspect(postgres); got != want || !strings.Contains(want, "shelves_by_label") {
				t.Errorf("Millrace:\n%s\nPostgreSQL:\n%s", got, want)
			}
		})
	}
}
