package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// anyDepth is the path element that matches any number of directories.
const anyDepth = "**"

func elements(path string) []string {
	return strings.Split(filepath.Clean(path), string(filepath.Separator))
}

func checkPattern(pattern string) error {
	for _, e := range elements(pattern) {
		if _, err := filepath.Match(e, ""); err != nil {
			return fmt.Errorf("%q is not a valid path pattern", pattern)
		}
	}
	return nil
}

// match is filepath.Match with support for **. The pattern has passed checkPattern.
func match(pattern, path string) bool { return matchElements(elements(pattern), elements(path)) }

func matchElements(pattern, path []string) bool {
	if len(pattern) == 0 || len(path) == 0 {
		return len(pattern) == len(path)
	}
	if pattern[0] == anyDepth {
		return len(pattern) == 1 || matchElements(pattern[1:], path) || matchElements(pattern, path[1:])
	}
	ok, _ := filepath.Match(pattern[0], path[0])
	return ok && matchElements(pattern[1:], path[1:])
}

// glob is filepath.Glob with support for **, which does not descend into symbolic links because they can form cycles.
func glob(pattern string) []string {
	parts := elements(pattern)
	i := slices.Index(parts, anyDepth)
	if i < 0 {
		found, _ := filepath.Glob(pattern) // the pattern has passed checkPattern
		return found
	}
	roots, _ := filepath.Glob(filepath.Clean(strings.Join(append(parts[:i:i], "."), string(filepath.Separator))))
	var found []string
	for len(roots) > 0 {
		dir := roots[0]
		roots = roots[1:]
		entries, _ := os.ReadDir(dir) // like filepath.Glob, skip unreadable directories
		for _, e := range entries {
			switch path := filepath.Join(dir, e.Name()); {
			case e.IsDir():
				roots = append(roots, path)
			case matchElements(parts, elements(path)):
				found = append(found, path)
			}
		}
	}
	return found
}

// excludes reports whether an exclude pattern matches the path or its last element.
func (in *FileInput) excludes(path string) bool {
	return slices.ContainsFunc(in.Exclude, func(p string) bool { return match(p, path) || match(p, filepath.Base(path)) })
}

// selects reports whether the input is configured to follow a path.
func (in *FileInput) selects(path string) bool {
	return slices.ContainsFunc(in.Paths, func(p string) bool { return match(p, path) }) && !in.excludes(path)
}

// matching returns the selected paths that exist, except those of compressed files.
func (in *FileInput) matching() []string {
	var paths []string
	for _, pattern := range in.Paths {
		paths = append(paths, glob(pattern)...)
	}
	slices.Sort(paths)
	return slices.DeleteFunc(slices.Compact(paths), func(path string) bool { return in.excludes(path) || hasCompressedName(path) })
}
