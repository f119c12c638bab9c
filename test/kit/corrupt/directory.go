package corrupt

import (
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
)

var number = regexp.MustCompile(`\d+`)

// Directory damages one file below dir, and describes the fault. Each kind of file has a chance, but the many small marker files count as one kind.
// earlier is an older copy of the directory, or "".
func Directory(r *rand.Rand, kind Kind, dir, earlier string) (description string, err error) {
	byKind := map[string][]string{}
	err = fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			class := number.ReplaceAllString(path, "")
			if class == path {
				class = filepath.Dir(path)
			}
			byKind[class] = append(byKind[class], path)
		}
		return err
	})
	if err != nil {
		return "", err
	}
	classes := slices.Sorted(maps.Keys(byKind))
	for i := 0; i < attempts && len(classes) > 0; i++ {
		files := byKind[classes[r.IntN(len(classes))]]
		name := files[r.IntN(len(files))]
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return "", err
		}
		// The blocks of a file that is written once belonged to another file before.
		before, _ := os.ReadFile(filepath.Join(dir, files[r.IntN(len(files))]))
		if old, err := os.ReadFile(filepath.Join(earlier, name)); earlier != "" && err == nil && !slices.Equal(old, data) {
			before = old
		} else if slices.Equal(before, data) {
			before = nil
		}
		if damaged, what := Apply(r, kind, data, before); what != "" {
			return name + ": " + what, os.WriteFile(filepath.Join(dir, name), damaged, 0o600)
		}
	}
	return "", fmt.Errorf("%s has no file that the fault %s changes", dir, kind)
}
