// Package projectdir reads and writes the directory of a project. It does not interpret definitions, which is the work of the cluster.
package projectdir

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/charset"
	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/record/protobuf/protofile"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// The extensions of the files with definitions and with tests.
const (
	SQL  = ".sql"
	Test = ".test"
)

// maxFileBytes bounds a file.
const maxFileBytes = 16 << 20

// Find returns the paths of the files with an extension in and below a directory. It skips hidden files and installed packages.
func Find(dir, extension string) (paths []string, _ error) {
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return nil, fmt.Errorf("%s is not a directory; millrace init and millrace dump create a project", dir)
	}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		path := filepath.Join(dir, name)
		switch skipped := entry.Name()[0] == '.' || entry.Name() == "node_modules" || entry.Name() == "site-packages"; {
		case skipped && entry.IsDir():
			return fs.SkipDir
		case skipped, entry.IsDir():
		case strings.EqualFold(filepath.Ext(name), extension):
			paths = append(paths, path)
		case entry.Type() == fs.ModeSymlink: // ignoring its definitions would drop their objects
			if info, err := os.Stat(path); err == nil && info.IsDir() {
				return fmt.Errorf("%s is a link to a directory, which a project cannot contain; link its files instead", path)
			}
		}
		return nil
	})
	return paths, err
}

// ReadText returns a file as UTF-8 with line feeds, so that a checkout on Windows has the same definitions.
func ReadText(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	var content []byte
	text, err := charset.NewReader(bufio.NewReaderSize(f, datafile.BufferBytes), charset.Encoding{})
	if err == nil {
		content, err = io.ReadAll(io.LimitReader(text, maxFileBytes+1))
	}
	switch {
	case err != nil:
		return "", fmt.Errorf("%s: %w", path, err)
	case len(content) > maxFileBytes:
		return "", fmt.Errorf("%s has more than %d MiB; split it", path, maxFileBytes>>20)
	case !utf8.Valid(content) || slices.Contains(content, 0):
		return "", fmt.Errorf("%s is not a text file in UTF-8", path)
	}
	return strings.ReplaceAll(string(content), "\r\n", "\n"), nil
}

// Files is the SQL of a project, by path.
type Files map[string]string

// Load reads the definitions in a directory. variable returns the value for each = :'NAME' in them.
func Load(dir string, variable func(name string) (string, bool)) (Files, error) {
	paths, err := Find(dir, SQL)
	if err == nil && len(paths) == 0 { // applying it would drop everything
		err = fmt.Errorf("%s has no %s file; millrace init and millrace dump create a project", dir, SQL)
	}
	files, size := Files{}, 0
	for i := 0; i < len(paths) && err == nil; i++ {
		var text string
		if text, err = ReadText(paths[i]); err == nil {
			files[paths[i]], err = substitute(paths[i], text, variable)
		}
		if err == nil {
			files[paths[i]], err = compileProtoFiles(paths[i], files[paths[i]])
		}
		if size += len(text); size > syntax.MaxTextBytes {
			err = fmt.Errorf("the SQL in %s has more than %d bytes; divide it into projects for separate schemas", dir, syntax.MaxTextBytes)
		}
	}
	return files, err
}

func substitute(path, text string, variable func(string) (string, bool)) (string, error) {
	tokens, _ := token.Scan(text) // the cluster reports the error with its line
	for i := len(tokens) - 1; i >= 2; i-- {
		from, to := tokens[i-1].From, tokens[i].To
		if tokens[i-2].Kind != token.Equals || !strings.HasPrefix(text[from:to], ":'") {
			continue
		}
		name := text[from+2 : to-1]
		value, ok := variable(name)
		if !ok {
			return "", fmt.Errorf("%s:%d: the environment variable %q is not set", path, strings.Count(text[:from], "\n")+1, name)
		}
		text = text[:from] + syntax.LiteralText(value) + text[to:]
	}
	return text, nil
}

// compileProtoFiles replaces each option proto_file by the descriptor of that file, whose path is relative to the file of SQL. The lines keep
// their numbers, unless an option spans several.
func compileProtoFiles(path, text string) (string, error) {
	tokens, _ := token.Scan(text)
	at := func(i int) string { return text[tokens[i].From:tokens[i].To] }
	for i := len(tokens) - 3; i >= 1; i-- {
		name, quoted := strings.CutPrefix(at(i+2), "'")
		if !quoted || tokens[i+1].Kind != token.Equals || !strings.EqualFold(at(i), "proto_file") || at(i-1) != "(" && at(i-1) != "," {
			continue
		}
		set, err := protofile.CompileFile(filepath.Join(filepath.Dir(path), strings.ReplaceAll(strings.TrimSuffix(name, "'"), "''", "'")), nil)
		if err != nil {
			return "", fmt.Errorf("%s:%d: %w", path, strings.Count(text[:tokens[i].From], "\n")+1, err)
		}
		text = text[:tokens[i].From] + "descriptor = '" + base64.StdEncoding.EncodeToString(set) + "'" + text[tokens[i+2].To:]
		i -= 2 // the positions of the later tokens have changed
	}
	return text, nil
}

// Statement returns the statement that does something with the files. It leaves out the options with an empty value.
func (f Files) Statement(verb syntax.ProjectVerb, options map[string]string) string {
	var files, with []string
	for _, path := range slices.Sorted(maps.Keys(f)) {
		files = append(files, "FILE "+syntax.LiteralText(path)+" AS "+syntax.LiteralText(f[path]))
	}
	for _, name := range slices.Sorted(maps.Keys(options)) {
		if options[name] != "" {
			with = append(with, name+" = "+syntax.LiteralText(options[name]))
		}
	}
	text := string(verb) + " PROJECT"
	if verb != syntax.DumpProject {
		text += " (" + strings.Join(files, ", ") + ")"
	}
	if len(with) > 0 {
		text += " WITH (" + strings.Join(with, ", ") + ")"
	}
	return text
}
