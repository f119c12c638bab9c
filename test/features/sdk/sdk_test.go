package sdk

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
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
type workspace struct{ dir, root, tools, path string }

func newWorkspace(t *testing.T, language string) workspace {
	t.Parallel()
	installed := systems.Install(t, "sdk")
	root, err := systems.Root()
	if err != nil {
		t.Fatal(err)
	}
	w := workspace{t.TempDir(), root, installed["SDK_TOOLS"], installed["SDK_PATH"]}
	w.run(t, `cp "$1/test/features/sdk/testdata/$2"/* .; mkdir library; tar -C "$1/sdk/$2" --exclude node_modules --exclude dist -c . | tar -C library -x`, root, language)
	return w
}

// start runs a script, and delivers its output. If it fails, that is its error and what it has logged.
func (w workspace) start(t *testing.T, script string, args ...string) <-chan string {
	cmd := exec.CommandContext(t.Context(), "bash", append([]string{"-ec", script, "script"}, args...)...)
	cmd.Dir, cmd.SysProcAttr = w.dir, &syscall.SysProcAttr{Setpgid: true}
	cmd.Env = append(os.Environ(), "TOOLS="+w.tools, "MILLRACE="+process.Binary(t), "PATH="+w.path+":"+os.Getenv("PATH"), "npm_config_offline=true",
		"npm_config_cache="+filepath.Join(w.tools, "npm-cache"))
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	output, stderr := make(chan string, 1), &strings.Builder{}
	cmd.Stderr = stderr
	go func() {
		defer close(output)
		out, err := cmd.Output()
		if err != nil {
			out = fmt.Appendf(nil, "failed: %v\n%s%s", err, out, stderr.String()[max(0, stderr.Len()-3000):])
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

// runWithTLS runs a script with the URL of a new node, and that of a server which presents the node's certificate under another host. The node's
// CA is in the directory certs, and an unrelated one is in other.
func (w workspace) runWithTLS(t *testing.T, script string) {
	w.run(t, `"$MILLRACE" certs certs; "$MILLRACE" certs other`)
	certs := filepath.Join(w.dir, "certs")
	n := process.Start(t, "--certs", certs, "--partitions", "1")
	n.MustCommand("sql", "--certs", certs, "-c", "ALTER ROLE admin PASSWORD 'secret'")
	listener, err := net.Listen("tcp", "127.0.0.2:0")
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(filepath.Join(certs, "node.crt"), filepath.Join(certs, "node.key"))
	if err != nil {
		t.Fatal(err)
	}
	other := &httptest.Server{Listener: listener, TLS: &tls.Config{Certificates: []tls.Certificate{pair}}, Config: &http.Server{ErrorLog: log.New(io.Discard, "", 0)}}
	other.StartTLS()
	defer other.Close()
	w.run(t, script, "https://"+n.HTTP, other.URL)
}

// runWithProxy runs a script with the URL of a new node, and that of a proxy which refuses a body above 1 MiB, as nginx does by default.
func (w workspace) runWithProxy(t *testing.T, script string) {
	node := &url.URL{Scheme: "http", Host: process.Start(t).HTTP}
	forward := httputil.NewSingleHostReverseProxy(node)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength > 1<<20 {
			w.WriteHeader(http.StatusRequestEntityTooLarge)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	w.run(t, script, node.String(), proxy.URL)
}

func TestSystemPython(t *testing.T) {
	w := newWorkspace(t, "python")
	w.run(t, `ruff check *.py; (cd library; ruff check; ruff format --check; mypy millrace)
		pip wheel --no-index --no-build-isolation ./library; pip install --no-index --target site millrace-*.whl; rm -r library`)
	t.Run("threads", func(t *testing.T) {
		c := startCluster(t, "http://localhost")
		w.run(t, `"$MILLRACE" types python --addr "$1" > rows.py; PYTHONPATH=site timeout 300 python basics.py "$2"`, c.nodes[0].GRPC, c.urls[0])
		w.run(t, `PYTHONPATH=site timeout 300 python ecosystem.py "$1"`, c.urls[0])
		c.disturb(t, w.start(t, `PYTHONPATH=site python faults.py "$@"`, c.urls...))
	})
	t.Run("asyncio", func(t *testing.T) {
		c := startCluster(t, "http://localhost")
		w.run(t, `PYTHONPATH=site timeout 300 python tasks.py "$1" "$2"`, c.urls[0], "http://"+process.Address(t))
		c.disturb(t, w.start(t, `PYTHONPATH=site python async_faults.py "$@"`, c.urls...))
	})
	t.Run("frames", func(t *testing.T) {
		w.run(t, `PYTHONPATH=site timeout 300 python frames.py "$1"`, "http://"+process.Start(t).HTTP)
	})
	t.Run("edges", func(t *testing.T) { w.runWithProxy(t, `PYTHONPATH=site timeout 300 python edges.py "$@"`) })
	t.Run("responses", func(t *testing.T) {
		w.run(t, `PYTHONPATH=site timeout 300 python responses.py "$1"`, fmt.Sprint(systems.Seed(t)))
	})
	t.Run("TLS", func(t *testing.T) { w.runWithTLS(t, `PYTHONPATH=site timeout 300 python certificates.py "$@"`) })
	t.Run("FastAPI", func(t *testing.T) {
		n := process.Start(t)
		n.SQL("%s", w.examples(t, "Example schema")[0])
		app := strings.ReplaceAll(w.examples(t, "asyncio")[0], "127.0.0.1:7080", n.HTTP)
		w.run(t, `echo "$1" > app.py; PYTHONPATH=site timeout 300 python visitors.py "$2"`, app, process.Address(t))
	})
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
	t.Run("TLS", func(t *testing.T) {
		w.runWithTLS(t, `esbuild certificates.ts --outdir=.; timeout 300 node certificates.js "$@"`)
	})
	t.Run("edges", func(t *testing.T) { w.runWithProxy(t, `esbuild edges.ts --outdir=.; timeout 300 node edges.js "$@"`) })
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
