package scenarios

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/cmd/scenario"
)

// TestScenarios runs the files in testdata/sql, one for each feature of the language, with the runner of millrace test. The flag -rewrite
// replaces their expected output.
func TestScenarios(t *testing.T) {
	files, err := filepath.Glob("testdata/sql/*")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			script, err := scenario.Parse(file, string(text))
			if err == nil {
				err = runAndVerify(t, script, string(text))
			}
			if err == nil && flag.Lookup("rewrite").Value.String() == "true" {
				err = os.WriteFile(file, []byte(script.Rewritten()), 0o666)
			} else if err == nil && script.Failures() != "" {
				t.Error(script.Failures())
			}
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}

var (
	createdView = regexp.MustCompile(`CREATE (?:OR REPLACE )?(?:MATERIALIZED VIEW|ALERT) (?:IF NOT EXISTS )?([\w.]+)`)
	// harmless matches a report without differences, and the errors for a view that is gone or whose text can no longer be planned.
	harmless = regexp.MustCompile(`^\d+ \| 0 \| 0 \| 0 \||unknown (stream or )?view|but (VERIFY VIEW|TRACE) requires|cannot be read at .* in function`)
)

// runAndVerify runs a script, and then VERIFY VIEW and TRACE for each of its views. They are all correct, so a difference is a false report.
func runAndVerify(t *testing.T, script *scenario.Script, text string) error {
	own := len(script.Commands)
	for _, match := range createdView.FindAllStringSubmatch(text, -1) {
		script.Commands = append(script.Commands, &scenario.Command{Name: "sql", Arguments: "VERIFY VIEW " + match[1]},
			&scenario.Command{Name: "sql", Arguments: "TRACE " + match[1] + " LIMIT 20"})
	}
	err := script.Run(t.Context(), nil)
	for _, c := range script.Commands[own:] {
		report := strings.Join(c.Actual, "\n")
		if traced := strings.HasPrefix(c.Arguments, "TRACE") && !strings.HasPrefix(report, "error"); err == nil && !traced && !harmless.MatchString(report) {
			t.Errorf("%s: %s", c.Arguments, report)
		} else {
			t.Logf("%s: %s", c.Arguments, report)
		}
	}
	script.Commands = script.Commands[:own]
	return err
}
