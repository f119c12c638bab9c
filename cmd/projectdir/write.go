package projectdir

import (
	"cmp"
	"embed"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

//go:embed all:template
var template embed.FS

// Init creates a small project, and returns the paths of its files. It overwrites nothing.
func Init(dir string) ([]string, error) {
	files := Files{}
	err := fs.WalkDir(template, "template", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := template.ReadFile(name)
		name = strings.TrimPrefix(name, "template/")
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			return fmt.Errorf("%s already exists; choose another directory", filepath.Join(dir, name))
		}
		files[name] = string(text)
		return err
	})
	if err != nil {
		return nil, err
	}
	return files.write(dir)
}

// Save writes files with relative paths as all the definitions in a directory. Existing definitions are an error, or with overwrite are removed.
func (f Files) Save(dir string, overwrite bool) error {
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return err
	}
	old, err := Find(dir, SQL)
	if len(old) > 0 && !overwrite {
		return fmt.Errorf("%s already exists; choose another directory, or use --overwrite to replace all %s files in it", old[0], SQL)
	}
	for i := 0; i < len(old) && err == nil; i++ {
		err = os.Remove(old[i])
	}
	if len(f) == 0 {
		f = Files{"schema.sql": "-- This project has no objects.\n"}
	}
	if err == nil {
		_, err = f.write(dir)
	}
	return err
}

func (f Files) write(dir string) (paths []string, _ error) {
	for _, name := range slices.Sorted(maps.Keys(f)) {
		if !filepath.IsLocal(name) {
			return nil, fmt.Errorf("%q is not a valid path in a project", name)
		}
		file := filepath.Join(dir, name)
		if err := cmp.Or(os.MkdirAll(filepath.Dir(file), 0o777), os.WriteFile(file, []byte(f[name]), 0o666)); err != nil {
			return nil, err
		}
		paths = append(paths, file)
	}
	return paths, nil
}
