package examples

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestNamesAndFlags(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"--list":            "flights fraud pricing trucks feeds stocks sensors sports logs orders",
		"frod":              `demo "frod" does not exist; use one of flights, fraud,`,
		"fraud --replay 5s": "use --duration",
		"--seed 2":          "use --replay",
		"fraud logs":        `unexpected argument "logs"`,
	} {
		out, err := exec.Command(process.Binary(t), append([]string{"demo"}, strings.Fields(args)...)...).CombinedOutput()
		got := string(out)
		if args == "--list" {
			got = ""
			for line := range strings.Lines(string(out)) {
				got += strings.Fields(line)[0] + " "
			}
		}
		if (err == nil) != (args == "--list") || !strings.Contains(got, want) {
			t.Errorf("demo %s: %v: %s", args, err, out)
		}
	}
}
