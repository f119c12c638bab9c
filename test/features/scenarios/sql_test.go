package scenarios

import (
	"flag"
	"os"
	"path/filepath"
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
				err = script.Run(t.Context(), nil)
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
