package projectdir

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSubstitute(t *testing.T) {
	variable := func(name string) (string, bool) { return "x'; DROP TABLE t; --", name == "A" }
	for text, want := range map[string]string{
		"a = :'A', b=:'A'":           "a = 'x''; DROP TABLE t; --', b='x''; DROP TABLE t; --'",
		"$$a = :'A'$$ -- = :'B'":     "$$a = :'A'$$ -- = :'B'",
		"SELECT a[1:'2'], a = :'A":   "SELECT a[1:'2'], a = :'A",
		"\n\nWITH (password = :'B')": `a.sql:3: the environment variable "B" is not set`,
	} {
		got, err := substitute("a.sql", text, variable)
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%q gives %q, want %q", text, got, want)
		}
	}
}

func TestSave(t *testing.T) {
	dir := t.TempDir()
	refused := func(err error, want string) {
		t.Helper()
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	_, err := Load(dir, nil)
	refused(err, "has no .sql file")
	refused(Files{"../a.sql": ""}.Save(dir, false), "not a valid path")
	if _, err := Init(dir); err != nil {
		t.Fatal(err)
	}
	files := Files{"views/v.SQL": "v", "node_modules/x/x.sql": "x"}
	refused(files.Save(dir, false), "--overwrite")
	if err := files.Save(dir, true); err != nil {
		t.Fatal(err)
	}
	got, err := Load(dir, nil)
	if tests, _ := Find(dir, Test); err != nil || len(tests) != 1 || !maps.Equal(got, Files{filepath.Join(dir, "views/v.SQL"): "v"}) {
		t.Errorf("got %v and the tests %v: %v", got, tests, err)
	}
	if err := os.Symlink(t.TempDir(), filepath.Join(dir, "shared")); err != nil {
		t.Fatal(err)
	}
	_, err = Load(dir, nil)
	refused(err, "link to a directory")
}
