package manual

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/monitoring"
	"github.com/millrace/millrace/test/kit/process"
)

// generatedMarker separates the introduction of a reference page, which is edited in place, from its generated part.
const generatedMarker = "<!-- The rest of this page is generated: go test ./test/features/manual -run Reference -rewrite -->\n"

func referencePath(name string) string { return filepath.Join(root, "docs", "reference", name) }

func readFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// checkGenerated compares the generated part of a reference page with want. With -rewrite it replaces that part.
func checkGenerated(t *testing.T, name, want string) {
	t.Helper()
	path := referencePath(name)
	introduction, got, found := strings.Cut(readFile(t, path), generatedMarker)
	switch {
	case !found:
		t.Errorf("%s lacks the line %s", path, generatedMarker)
	case *rewrite:
		if err := os.WriteFile(path, []byte(introduction+generatedMarker+want), 0o644); err != nil {
			t.Fatal(err)
		}
	case got != want:
		t.Errorf("%s is stale; run go test ./test/features/manual -run Reference -rewrite", path)
	}
}

// tableRow formats a row of a Markdown table.
func tableRow(cells ...string) string {
	for i, cell := range cells {
		cells[i] = strings.ReplaceAll(cell, "|", `\|`)
	}
	return "| " + strings.Join(cells, " | ") + " |\n"
}

func tableHeader(names ...string) string {
	return "\n" + tableRow(names...) + strings.Repeat("|---", len(names)) + "|\n"
}

// help returns the help of a command. The environment is empty, so that no variable changes a default.
func help(t *testing.T, command ...string) string {
	t.Helper()
	cmd := exec.Command(process.Binary(t), slices.Concat(command, []string{"--help"})...)
	cmd.Env = []string{}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return strings.TrimSpace(trailingBlanks.ReplaceAllString(string(out), ""))
}

// subcommands returns the commands that a help text lists.
func subcommands(help string) (names []string) {
	_, list, _ := strings.Cut(help, "\nAvailable Commands:\n")
	list, _, _ = strings.Cut(list, "\n\n")
	for line := range strings.Lines(list) {
		if name := strings.Fields(line)[0]; name != "help" {
			names = append(names, name)
		}
	}
	return names
}

var loginFlagLine = regexp.MustCompile(`(?m)^ +--(?:user|password-file|token-file|certs|insecure)[ \[].*$`)

// withoutFlags removes the given lines from a help text, however they are aligned. It changes nothing unless the text has all of them,
// because a flag of the same name can mean something else in another command.
func withoutFlags(help string, flags []string) (string, bool) {
	lines := strings.Split(help, "\n")
	for _, flag := range flags {
		i := slices.IndexFunc(lines, func(line string) bool { return slices.Equal(strings.Fields(line), strings.Fields(flag)) })
		if i < 0 {
			return help, false
		}
		lines = slices.Delete(lines, i, i+1)
	}
	return strings.Join(lines, "\n"), true
}

// commandSection formats the help of a command, with a link in place of the flags that the manual lists elsewhere.
func commandSection(name, help string, loginFlags []string) string {
	note := ""
	if name == "millrace serve" {
		help, _, _ = strings.Cut(help, "\n\nFlags:\n")
		note = "\n[Configuration](configuration.md#settings) lists the flags.\n"
	} else if rest, found := withoutFlags(help, loginFlags); found {
		help, note = rest, "\nThe [authentication flags](#authentication-flags) also apply.\n"
	}
	return fmt.Sprintf("\n## %s\n\n```text\n%s\n```\n%s", name, help, note)
}

func TestReferenceCommands(t *testing.T) {
	loginFlags := loginFlagLine.FindAllString(help(t, "sql"), -1)
	if len(loginFlags) == 0 {
		t.Fatal("the authentication flags in millrace sql --help were not recognized")
	}
	var index, sections strings.Builder
	fmt.Fprintf(&sections, "\n## Authentication flags\n\n```text\n%s\n```\n", strings.Join(loginFlags, "\n"))
	var describe func(command []string)
	describe = func(command []string) {
		text, name := help(t, command...), strings.TrimSpace("millrace "+strings.Join(command, " "))
		fmt.Fprintf(&index, "%s- [%s](#%s)\n", strings.Repeat("  ", len(command)), name, strings.ReplaceAll(name, " ", "-"))
		sections.WriteString(commandSection(name, text, loginFlags))
		for _, sub := range subcommands(text) {
			describe(slices.Concat(command, []string{sub}))
		}
	}
	describe(nil)
	if !strings.Contains(index.String(), "[millrace cluster status]") {
		t.Fatalf("the lists of commands in --help were not recognized:\n%s", &index)
	}
	checkGenerated(t, "commands.md", "\n"+index.String()+sections.String())
}

// serveFlag is a flag of millrace serve. Its default is empty if the help states none, or describes it in words.
type serveFlag struct{ name, kind, usage, byDefault string }

var flagLine = regexp.MustCompile(`^ +(?:-\w, )?--([a-z0-9-]+)(?:\[=true\|false\])?(?: (\S+))?  +(.+?)(?: \(default "?([^\s"]+)"?\))?$`)

func serveFlags(t *testing.T) (flags []serveFlag) {
	t.Helper()
	_, list, _ := strings.Cut(help(t, "serve"), "\nFlags:\n")
	for line := range strings.SplitSeq(list, "\n") {
		m := flagLine.FindStringSubmatch(line)
		if m == nil {
			t.Fatalf("millrace serve --help: %q was not recognized as a flag", line)
		}
		flags = append(flags, serveFlag{name: m[1], kind: m[2], usage: m[3], byDefault: m[4]})
	}
	return flags
}

func TestReferenceConfiguration(t *testing.T) {
	table := tableHeader("flag", "type", "default", "description")
	for _, f := range serveFlags(t) {
		if f.name == "help" {
			continue
		}
		if f.kind == "" {
			f.kind = "bool"
		}
		if f.byDefault != "" {
			f.byDefault = "`" + f.byDefault + "`"
		}
		table += tableRow("`--"+f.name+"`", f.kind, f.byDefault, f.usage)
	}
	checkGenerated(t, "configuration.md", table)
}

func TestReferenceMetrics(t *testing.T) {
	var page strings.Builder
	page.WriteString("\n## Metrics of a node\n" + tableHeader("metric", "type", "labels", "description"))
	for _, m := range monitoring.Metrics {
		labels := ""
		if len(m.Labels) > 0 {
			labels = "`" + strings.Join(m.Labels, "`, `") + "`"
		}
		page.WriteString(tableRow("`"+monitoring.Prefix+m.Name+"`", string(m.Kind), labels, m.Help))
	}
	page.WriteString("\n## Alerting rules\n" + tableHeader("rule", "severity", "for", "expression"))
	for _, r := range monitoring.Rules {
		page.WriteString(tableRow("`"+r.Name+"`", r.Severity, r.For, "`"+strings.Join(strings.Fields(r.Expr), " ")+"`"))
	}
	checkGenerated(t, "metrics.md", page.String())
}

var (
	// A reason is a literal in WithReason or in the field Reason, a constant with "reason" in its name, or the default reason of an error kind.
	reasonInSource = regexp.MustCompile(`(?:WithReason\(|\bReason: +|[rR]eason\w* += )"([A-Z][A-Z_]+)"|\{"([A-Z_]+)", "\w{5}", codes\.`)
	reasonInPage   = regexp.MustCompile("(?m)^\\| `([A-Z_]+)` \\|")
)

// sourceReasons returns the error reasons of the product, each with a file that contains it.
func sourceReasons(t *testing.T) map[string]string {
	t.Helper()
	reasons := map[string]string{}
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && path != root && (entry.Name() == "test" || strings.HasPrefix(entry.Name(), ".")):
			return fs.SkipDir
		case filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		for line := range strings.Lines(readFile(t, path)) {
			// The expression is too slow for every line of the repository.
			if strings.Contains(line, "eason") || strings.Contains(line, "codes.") {
				for _, m := range reasonInSource.FindAllStringSubmatch(line, -1) {
					reasons[m[1]+m[2]] = path
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return reasons
}

func TestReferenceErrors(t *testing.T) {
	reasons, documented := sourceReasons(t), map[string]bool{}
	for _, m := range reasonInPage.FindAllStringSubmatch(readFile(t, referencePath("errors.md")), -1) {
		if reasons[m[1]] == "" {
			t.Errorf("errors.md describes %s, which is not in the source", m[1])
		}
		if documented[m[1]] {
			t.Errorf("errors.md describes %s twice", m[1])
		}
		documented[m[1]] = true
	}
	for _, reason := range slices.Sorted(maps.Keys(reasons)) {
		if !documented[reason] {
			t.Errorf("errors.md lacks %s, which is in %s", reason, reasons[reason])
		}
	}
}

var (
	flagInPage = regexp.MustCompile("`--([a-z0-9-]+)`")
	limitRow   = regexp.MustCompile("(?m)^\\| `--([a-z0-9-]+)` \\| ([^|]+) \\|")
	fixedValue = regexp.MustCompile(`^\d+(|s|[KMG]iB)$`)
)

// Defaults that a node derives from its memory are not in --help, so the test only checks that the page gives no fixed value for them.
func TestReferenceLimits(t *testing.T) {
	defaults := map[string]string{}
	for _, f := range serveFlags(t) {
		defaults[f.name] = f.byDefault
	}
	page := readFile(t, referencePath("limits.md"))
	for _, m := range flagInPage.FindAllStringSubmatch(page, -1) {
		if _, exists := defaults[m[1]]; !exists {
			t.Errorf("limits.md names --%s, which is not a flag of millrace serve", m[1])
		}
	}
	rows := limitRow.FindAllStringSubmatch(page, -1)
	if len(rows) == 0 {
		t.Fatal("limits.md has no table of flags")
	}
	for _, m := range rows {
		got, want := strings.NewReplacer(" ", "", ",", "").Replace(m[2]), defaults[m[1]]
		if got != want && (want != "" || fixedValue.MatchString(got)) {
			t.Errorf("limits.md gives %q as the default of --%s, but --help gives %q", m[2], m[1], want)
		}
	}
	reasons := sourceReasons(t)
	for _, m := range regexp.MustCompile("`([A-Z][A-Z_]+)` \\|\n").FindAllStringSubmatch(page, -1) {
		if reasons[m[1]] == "" {
			t.Errorf("limits.md names the error reason %s, which is not in the source", m[1])
		}
	}
}
