package sdk

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/test/kit/systems"
)

// examples returns the code blocks in a section of the libraries' manual.
func (w workspace) examples(t *testing.T, heading string) (blocks []string) {
	page, err := os.ReadFile(filepath.Join(w.root, "docs/libraries.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	for _, match := range regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, match[1])
	}
	if blocks == nil {
		t.Fatalf("the manual has no example under %q", heading)
	}
	return blocks
}

// The manual's commands install working libraries of this version. Here they find their build tools without a registry.
func TestSystemInstalling(t *testing.T) {
	systems.RequireAll(t)
	w := newWorkspace(t, "typescript")
	commands := w.examples(t, "Installing")
	fromGit, build, fromPackages := commands[0], commands[1], commands[2]
	w.run(t, `mkdir repo; tar -C "$1" --exclude node_modules --exclude dist -c .gitignore package.json sdk | tar -C repo -x; cd repo
		git init -q; git add .; git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm test; git tag release`, w.root)
	const settings = `export PIP_NO_INDEX=1 PIP_NO_BUILD_ISOLATION=0 PIP_TARGET=site REPO="file://$PWD/repo" REF=release DIST="$PWD/repo/dist"; ` // pip reads 0 as "do not isolate"
	w.run(t, settings+"cd repo; "+build)
	for _, install := range []string{fromGit, fromPackages} {
		w.run(t, settings+`cd "$(mktemp -d -p .)"; echo '{"type": "module"}' > package.json; `+install+`
			PYTHONPATH=site python -c 'import sys, importlib.metadata, millrace; millrace.AsyncClient(); assert importlib.metadata.version("millrace") == sys.argv[1]' "$1"
			grep -F "\"version\": \"$1\"" node_modules/millrace/package.json
			echo 'import { Client } from "millrace"; export type { useViews } from "millrace/react"; new Client();' > main.ts
			tsc --strict --skipLibCheck --module nodenext main.ts; node main.js`, version.Number)
	}
}
