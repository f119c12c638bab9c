package sdk

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// workspace is a directory with a library's source in "library", and the test's programs.
type workspace struct{ dir, tools, path string }

func newWorkspace(t *testing.T, language string) workspace {
	t.Parallel()
	installed := systems.Install(t, "sdk")
	w := workspace{t.TempDir(), installed["SDK_TOOLS"], installed["SDK_PATH"]}
	root, err := systems.Root()
	if err != nil {
		t.Fatal(err)
	}
	w.run(t, `cp "$1/test/features/sdk/testdata/$2"/* .; mkdir library; tar -C "$1/sdk/$2" --exclude node_modules --exclude dist -c . | tar -C library -x`, root, language)
	return w
}

// start runs a script, and delivers its output. If it fails, that is its error and what it has logged.
func (w workspace) start(t *testing.T, script string, args ...string) <-chan string {
	cmd := exec.CommandContext(t.Context(), "bash", append([]string{"-ec", script, "script"}, args...)...)
	cmd.Dir, cmd.SysProcAttr = w.dir, &syscall.SysProcAttr{Setpgid: true}
	cmd.Env = append(os.Environ(), "TOOLS="+w.tools, "MILLRACE="+process.Binary(t), "PATH="+w.path+":"+os.Getenv("PATH"), "npm_config_offline=true")
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	output, log := make(chan string, 1), &strings.Builder{}
	cmd.Stderr = log
	go func() {
		defer close(output)
		out, err := cmd.Output()
		if err != nil {
			out = fmt.Appendf(nil, "failed: %v\n%s%s", err, out, log.String()[max(0, log.Len()-3000):])
		}
		output <- string(out)
	}()
	t.Cleanup(func() { <-output })
	return output
}

func (w workspace) run(t *testing.T, script string, args ...string) {
	t.Helper()
	if out := <-w.start(t, script, args...); strings.HasPrefix(out, "failed: ") {
		t.Fatal(out)
	}
}

func TestSystemPython(t *testing.T) {
	w := newWorkspace(t, "python")
	w.run(t, `ruff check *.py; (cd library; ruff check; ruff format --check; mypy millrace)
		pip wheel --no-index --no-build-isolation ./library; pip install --no-index --target site millrace-*.whl; rm -r library`)
	c := startCluster(t, "http://localhost")
	w.run(t, `"$MILLRACE" types python --addr "$1" > rows.py; PYTHONPATH=site timeout 300 python basics.py "$2"`, c.nodes[0].GRPC, c.urls[0])
	w.run(t, `PYTHONPATH=site timeout 300 python ecosystem.py "$1"`, c.urls[0])
	c.disturb(t, w.start(t, `PYTHONPATH=site python faults.py "$@"`, c.urls...))
}

func TestSystemTypeScript(t *testing.T) {
	w, results := newWorkspace(t, "typescript"), make(chan string, 1)
	w.run(t, `ln -s "$TOOLS/node_modules" library/; mkdir library/test; cp *.ts library/test; (cd library; npm run lint; npm pack --pack-destination ..); rm -r library
		echo '{"type": "module"}' > package.json; npm install --omit peer --legacy-peer-deps --no-audit ./millrace-*.tgz; ln -s "$TOOLS"/node_modules/react{,-dom} node_modules/`)
	t.Run("Node.js", func(t *testing.T) {
		c := startCluster(t, "http://localhost")
		w.run(t, `"$MILLRACE" types typescript --addr "$1" > rows.ts; tsc --strict --noEmit --skipLibCheck --module nodenext typed.ts
			esbuild basics.ts faults.ts --outdir=.; timeout 300 node basics.js "$2"`, c.nodes[0].GRPC, c.urls[0])
		c.disturb(t, w.start(t, `node --input-type=module -e 'import { run } from "./faults.js"; console.log(await run(process.argv.slice(1)))' "$@"`, c.urls...))
	})
	t.Run("Chromium", func(t *testing.T) {
		w.run(t, `esbuild page.ts --bundle --format=esm --outfile=page.js; echo '<main></main><script type="module" src="page.js"></script>' > index.html`)
		mux := http.NewServeMux()
		mux.Handle("/", http.FileServer(http.Dir(w.dir)))
		mux.HandleFunc("POST /result", func(_ http.ResponseWriter, r *http.Request) {
			text, _ := io.ReadAll(r.Body) // a partial result fails the test
			results <- string(text)
		})
		site := httptest.NewServer(mux)
		t.Cleanup(site.Close)
		c := startCluster(t, site.URL)
		const browser = `$(command -v chromium chromium-browser google-chrome | head -n 1)`
		w.run(t, `test -n "`+browser+`" || { echo Chromium is not installed; false; }`)
		w.start(t, browser+` --headless --no-sandbox --disable-gpu --disable-dev-shm-usage --disable-background-networking --no-proxy-server --no-first-run \
			--disable-background-timer-throttling --remote-debugging-port=0 --host-resolver-rules='MAP * ~NOTFOUND, EXCLUDE 127.0.0.1' --user-data-dir="$1" "$2" &> browser.log`,
			filepath.Join(w.dir, "profile"), site.URL+"/#"+strings.Join(c.urls, ","))
		c.disturb(t, results)
	})
}
