package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/node"
)

// TestPackagedSettings: the packages' configuration files are read, with the settings that they only propose too, and the flags in
// the service and in the pods' template exist.
func TestPackagedSettings(t *testing.T) {
	serve := func() *pflag.FlagSet {
		cfg, c := node.DefaultConfig(), &cobra.Command{}
		serveFlags(c.Flags(), &cfg, &serveOptions{})
		new(app).withKeys(c)
		return c.Flags()
	}
	proposed := regexp.MustCompile(`(?m)^#([a-z-]+ = )`)
	for _, name := range []string{"deb/millrace.toml", "container/millrace.toml"} {
		text, err := os.ReadFile(filepath.Join("../../packaging", name))
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(t.TempDir(), "millrace.toml")
		if err := os.WriteFile(path, proposed.ReplaceAll(text, []byte("$1")), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := readConfig(path, serve()); err != nil {
			t.Errorf("packaging/%s: %v", name, err)
		}
	}
	flag := regexp.MustCompile(`--([a-z][a-z-]+)`)
	for name, least := range map[string]int{"deb/millrace.service": 1, "chart/templates/statefulset.yaml": 3} {
		text, err := os.ReadFile(filepath.Join("../../packaging", name))
		if err != nil {
			t.Fatal(err)
		}
		found := flag.FindAllStringSubmatch(strings.ReplaceAll(string(text), "---", ""), -1)
		if len(found) < least {
			t.Errorf("packaging/%s has %d flags", name, len(found))
		}
		for _, m := range found {
			if f := serve().Lookup(m[1]); f == nil || f.Hidden {
				t.Errorf("packaging/%s: serve has no --%s", name, m[1])
			}
		}
	}
}
