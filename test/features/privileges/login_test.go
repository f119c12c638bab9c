package privileges

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

func TestExpiryEndsTokensAndCookies(t *testing.T) {
	c, dev, _ := office(t)
	token := func(u *user, name string) *user {
		_, text, _ := strings.Cut(u.do("CREATE TOKEN %s FOR dev", name), "|")
		return &user{c: c, t: t, name: "dev", password: text}
	}
	works := func(u *user) bool {
		status, _ := u.http("/ping", "")
		return status/100 == 2
	}
	own, issued, parent := token(dev, "own"), token(c.admin, "issued"), token(c.admin, "parent")
	rows, err := parent.grpc().Query(t.Context(), "CREATE TOKEN child FOR dev")
	must(t, err)
	child := &user{c: c, t: t, name: "dev"}
	for rows.Next() {
		must(t, rows.Scan(new(string), &child.password))
	}
	if !works(child) {
		t.Error("a token created with another token does not work")
	}
	if c.admin.do("DROP TOKEN parent"); works(child) {
		t.Error("a token outlives the token that created it")
	}

	jar, err := cookiejar.New(nil)
	must(t, err)
	browser := &http.Client{Jar: jar, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	logIn := func() {
		resp, err := browser.PostForm("http://"+c.HTTP+"/login", url.Values{"name": {"dev"}, "password": {password}})
		must(t, err)
		resp.Body.Close()
	}
	loggedIn := func() bool {
		req, err := http.NewRequest(http.MethodGet, "http://"+c.HTTP+"/views", nil)
		must(t, err)
		status, _ := send(t, browser, req)
		return status == http.StatusOK
	}
	if logIn(); !loggedIn() || !works(own) {
		t.Fatal("the cookie or the token does not work before the expiry")
	}
	c.admin.do("ALTER ROLE dev VALID UNTIL '2001-01-01'")
	if loggedIn() || works(own) || works(dev) || !works(issued) {
		t.Errorf("after the expiry: cookie %v, own token %v, password %v, an administrator's token %v", loggedIn(), works(own), works(dev), works(issued))
	}
	if works(token(dev, "late")) {
		t.Error("a session that is still open created a working token")
	}
	c.admin.do("ALTER ROLE dev VALID UNTIL 'infinity'")
	logIn()
	if c.admin.do("ALTER ROLE dev PASSWORD 'another'"); loggedIn() {
		t.Error("the cookie outlives the password")
	}
}

// TestReadmeTurnsAuthenticationOn follows the README's "Share it" on a cluster that was created without certificates.
func TestReadmeTurnsAuthenticationOn(t *testing.T) {
	t.Parallel()
	root, err := systems.Root()
	must(t, err)
	readme, err := os.ReadFile(filepath.Join(root, "README.md"))
	must(t, err)
	_, section, _ := strings.Cut(string(readme), "## Share it")
	section, _, _ = strings.Cut(section, "\n## ")
	n, dir := process.Start(t), t.TempDir()
	if rows := n.SQL("SHOW PROBLEMS"); len(rows) > 0 || strings.Contains(n.Log(), "authentication is off") {
		t.Errorf("a node on the loopback interface warns: %v", rows)
	}
	stranger := "postgres://anybody@" + n.PG + "/millrace?sslmode=require"
	for _, step := range regexp.MustCompile(`(?m)^ +bin/millrace (certs|serve|sql) [^#\n]*`).FindAllString(section, -1) {
		var args []string
		for _, word := range regexp.MustCompile(`"[^"]*"|\S+`).FindAllString(strings.ReplaceAll(step, "./certs", dir), -1)[1:] {
			args = append(args, strings.Trim(word, `"`))
		}
		switch args[0] {
		case "serve":
			n.Args = []string{"--certs", dir}
			n.Restart()
			if _, err := process.Query(stranger, "SELECT 1"); process.SQLState(err) != "28P01" {
				t.Errorf("a client without a password, after the restart with certificates: %v", err)
			}
			continue
		case "sql":
			args = append(args, "--addr", n.GRPC)
		}
		if out, err := run(t, nil, args...); err != nil {
			t.Fatalf("%s: %v: %s", step, err, out)
		}
	}
	if _, err := process.Query(stranger, "SELECT 1"); process.SQLState(err) != "28P01" {
		t.Errorf("a client without a password: %v", err)
	}
	process.Eventually(t, func() error {
		out, err := run(t, nil, "sql", "--certs", dir, "--addr", n.GRPC, "-c", "SHOW PROBLEMS")
		if must(t, err); strings.Contains(out, "authentication_off") {
			return errors.New(out)
		}
		return nil
	})
}

func TestDataDirectoryLoginIgnoresExpiredCertificates(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if out, err := run(t, nil, "certs", dir); err != nil {
		t.Fatal(err, out)
	}
	n := process.Start(t, "--certs", dir)
	authority, err := tls.LoadX509KeyPair(filepath.Join(dir, "ca.crt"), filepath.Join(dir, "ca.key"))
	must(t, err)
	admin, err := tls.LoadX509KeyPair(filepath.Join(dir, "admin.crt"), filepath.Join(dir, "admin.key"))
	must(t, err)
	admin.Leaf.NotBefore, admin.Leaf.NotAfter = time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour)
	expired, err := x509.CreateCertificate(rand.Reader, admin.Leaf, authority.Leaf, admin.Leaf.PublicKey, authority.PrivateKey)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "admin.crt"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: expired}), 0o600))
	if out, err := run(t, nil, "sql", "--data", n.Dir, "-c", "SHOW SECRETS"); err != nil {
		t.Errorf("--data: %v: %s", err, out)
	}
	if out, err := run(t, nil, "sql", "--certs", dir, "--addr", n.GRPC, "-c", "SELECT 1"); err == nil || !strings.Contains(out, "admin.crt") || strings.Contains(out, "picker") {
		t.Errorf("--certs: %v: %s", err, out)
	}
}

func TestCertificateExpiryIsAMetric(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if out, err := run(t, nil, "certs", dir); err != nil {
		t.Fatal(err, out)
	}
	n := process.Start(t, "--certs", dir)
	config, err := certs.Client(dir, certs.Admin) // the certificate is the login, as in a browser
	must(t, err)
	req, err := http.NewRequest(http.MethodGet, "https://"+n.HTTP+"/metrics", nil)
	must(t, err)
	_, page := send(t, &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}, req)
	for _, want := range []string{`expiry_timestamp_seconds{certificate="authority"} `, `expiry_timestamp_seconds{certificate="node"} `, "reload_errors_total 0", "fallbacks_total 0"} {
		if !strings.Contains(page, "millrace_tls_"+want) {
			t.Errorf("no millrace_tls_%s in the metrics", want)
		}
	}
}

func TestFallbackPortIsLogged(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"127.0.0.1:9092", "127.0.0.1:7432"} {
		if l, err := net.Listen("tcp", address); err == nil { // otherwise it is in use already
			defer l.Close()
		}
	}
	n := process.New(t)
	n.Kafka, n.PG = "", ""
	n.Restart()
	for _, flag := range []string{"--kafka", "--pg"} {
		if !regexp.MustCompile(`set ` + flag + ` to choose.*address=127\.0\.0\.1:\d+`).MatchString(n.Log()) {
			t.Errorf("the log does not name the port of %s", flag)
		}
	}
}

// TestSystemReachableNodeWarns listens on all addresses of a network namespace of its own. It needs unshare and ip, and unprivileged user namespaces.
func TestSystemReachableNodeWarns(t *testing.T) {
	systems.RequireAll(t)
	const script = `ip link set lo up
serve="$0 serve --data data --pg 0.0.0.0:7432 --advertise 127.0.0.1"
$serve && exit 1
mkfifo ready
$serve --insecure >ready &
read line <ready
"$0" sql -c 'SHOW PROBLEMS'
kill $!
wait
! $serve`
	cmd := exec.CommandContext(t.Context(), "unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "sh", "-c", script, process.Binary(t))
	cmd.Dir = t.TempDir()
	out, err := cmd.CombinedOutput()
	for _, want := range []string{"--insecure", "authentication is off, and other machines can reach this node", "authentication_off", "and authentication is off, so any of them"} {
		if err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("want %q: %v\n%s", want, err, out)
		}
	}
}
