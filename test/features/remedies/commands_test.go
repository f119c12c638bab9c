package remedies

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// messages returns the string literals of the given top-level directories, with their positions.
func messages(t *testing.T, directories ...string) map[string]string {
	t.Helper()
	found, files := map[string]string{}, token.NewFileSet()
	for _, directory := range directories {
		err := filepath.WalkDir(filepath.Join("../../..", directory), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			for node := range ast.Preorder(file) {
				if literal, ok := node.(*ast.BasicLit); ok && literal.Kind == token.STRING {
					text, _ := strconv.Unquote(literal.Value)
					found[text] = files.Position(literal.Pos()).String()
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return found
}

var server = []string{
	"catalog", "cluster", "coordinator", "internal/access", "internal/certs", "internal/fault", "internal/monitoring", "node", "partition", "server",
	"service", "session", "sql", "storage", "views",
}

func TestSuggestedCommandsExist(t *testing.T) {
	helps := map[string]string{}
	help := func(command string) string {
		if _, ok := helps[command]; !ok {
			out, _ := exec.Command(process.Binary(t), append(strings.Fields(command), "--help")...).CombinedOutput()
			helps[command] = string(out)
		}
		return helps[command]
	}
	// The arguments are flags, placeholders and values. The first ordinary word ends them.
	command := regexp.MustCompile(`\bmillrace (cluster [a-z-]+|backup (?:list|prune|verify)|[a-z]+)((?: (?:--[a-z-]+|[A-Z%{$][^ ,;"]*|}}))*)`)
	setting := regexp.MustCompile(`\((--[a-z-]+)\)`)
	fileHeader := regexp.MustCompile(`^millrace [a-z]+ \d+\n$`)
	checked := 0
	for text, where := range messages(t, server...) {
		if fileHeader.MatchString(text) {
			continue
		}
		for _, m := range command.FindAllStringSubmatch(text, -1) {
			checked++
			words := strings.Fields(m[1])
			if !strings.Contains(help(strings.Join(words[:len(words)-1], " ")), words[len(words)-1]) {
				t.Errorf("%s: there is no command millrace %s", where, m[1])
			}
			for arg := range strings.FieldsSeq(m[2]) {
				if strings.HasPrefix(arg, "--") && arg != "--help" && !strings.Contains(help(m[1]), arg[1:]) {
					t.Errorf("%s: millrace %s has no flag %s", where, m[1], arg)
				}
			}
		}
		for _, m := range setting.FindAllStringSubmatch(text, -1) {
			if !strings.Contains(help("serve"), m[1][1:]) {
				t.Errorf("%s: millrace serve has no flag %s", where, m[1])
			}
		}
	}
	if checked < 40 {
		t.Errorf("found only %d commands in messages", checked)
	}
}

func TestSuggestedListsExist(t *testing.T) {
	n := process.Start(t)
	n.SQL("CREATE STREAM s (n int)")
	argument := map[string]string{"SHOW PARTITIONS": " s", "SHOW READERS": " s"}
	list, checked := regexp.MustCompile(`\bSHOW ([A-Z]+S|ALL)\b`), map[string]bool{}
	for text, where := range messages(t, server...) {
		for _, statement := range list.FindAllString(text, -1) {
			if checked[statement] {
				continue
			}
			checked[statement] = true
			if _, err := n.Try(statement + argument[statement]); err != nil {
				t.Errorf("%s: %s: %v", where, statement, err)
			}
		}
	}
	if len(checked) < 10 {
		t.Errorf("found only %d SHOW statements in messages", len(checked))
	}
}
