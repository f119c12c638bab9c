package browser

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// signOn is a node that trusts a real OpenID provider, whose tokens last eight seconds.
type signOn struct {
	*process.Node
	provider     *systems.Server
	issuer, home string
}

func startSignOn(t *testing.T) signOn {
	systems.Require(t)
	s := signOn{Node: process.New(t), home: t.TempDir()}
	s.Env = []string{"CONSOLE_SECRET=console-secret"}
	s.Restart()
	s.provider = systems.Start(t, "oidc", "CONSOLE=http://"+s.HTTP)
	s.issuer = s.provider.Get("OIDC_ISSUER")
	s.SQL(`CREATE SECRET console FROM ENV 'CONSOLE_SECRET'; CREATE STREAM events (n INT); CREATE ROLE staff LOGIN; GRANT ALL ON events TO staff;
		CREATE IDENTITY PROVIDER company WITH (issuer = '%s', audience = 'millrace', client_id = 'console', client_secret = SECRET console,
		cli_client_id = 'cli', console_session = '1h') MAP 'staff' TO staff`, s.issuer)
	return s
}

func (s signOn) rotateKeys(t *testing.T) {
	if err := cmp.Or(s.provider.Kill(), s.provider.Restart()); err != nil {
		t.Fatal(err)
	}
}

func (s signOn) browser(t *testing.T) *tab {
	b := (&site{url: "http://" + s.HTTP, pages: s.issuer}).tab(t, browse(t))
	t.Cleanup(func() {
		b.expected("/favicon.ico")
		b.expected("/callback?")
	})
	return b
}

// signIn completes the provider's pages.
func (b *tab) signIn(name string) {
	b.await(`!!document.querySelector("[name=login]")`)
	js[any](b, fmt.Sprintf(`document.forms[0].login.value = %q; document.forms[0].password.value = "any"; null`, name))
	b.click("button[type=submit]")
	b.shows("Authorize")
	b.click("button[type=submit]")
}

func (s signOn) command(t *testing.T, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), process.Binary(t), append(args, "--addr", s.GRPC)...)
	cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+s.home)
	return cmd
}

func expectOutput(t *testing.T, cmd *exec.Cmd, want string) {
	t.Helper()
	if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
		t.Errorf("%s: %v, and no %q in:\n%s", cmd.Args[0], err, want, out)
	}
}

func TestSystemSignOnToConsole(t *testing.T) {
	t.Parallel()
	s := startSignOn(t)
	b := s.browser(t)
	logIn := func(name string) {
		b.open("/streams/events")
		b.click(`a[href^="/login/start"]`)
		b.signIn(name)
	}
	for _, name := range []string{"ann.staff", "<b>ob.staff"} {
		logIn(name)
		b.shows("Log out staff (" + name + ")")
		b.await(`location.pathname == "/streams/events"`)
		b.click(`form[action="/logout"] button`)
		b.shows("Log in with company")
		s.rotateKeys(t)
	}
	logIn("eve.guests")
	b.shows(`maps no value of the claim "groups"`)
	b.open("/login/callback?code=x&state=y")
	b.shows("try again")
}

func TestSystemSignOnToCommandLine(t *testing.T) {
	t.Parallel()
	s := startSignOn(t)
	b := s.browser(t)
	for _, device := range []bool{false, true} {
		login := s.command(t, "login", "http://"+s.HTTP, fmt.Sprint("--device=", device))
		out, err := login.StderrPipe()
		if err := cmp.Or(err, login.Start()); err != nil {
			t.Fatal(err)
		}
		lines := bufio.NewScanner(out)
		for lines.Scan() && !strings.HasPrefix(lines.Text(), s.issuer) {
			t.Log(lines.Text())
		}
		if b.do(chromedp.Navigate(lines.Text())); device {
			b.shows("Confirm Device")
			b.click("button[autofocus]")
		}
		b.signIn("ann.staff")
		if lines.Scan(); login.Wait() != nil {
			t.Fatal(lines.Text())
		}
		first, _ := s.command(t, "token").Output()
		process.Eventually(t, func() error {
			if next, err := s.command(t, "token").Output(); err != nil || bytes.Equal(first, next) {
				return fmt.Errorf("the token has not been renewed: %v", err)
			}
			return nil
		})
		expectOutput(t, s.command(t, "sql", "-c", "SELECT jwt_claim('sub')"), "ann.staff")
		expectOutput(t, s.command(t, "logout"), "")
		expectOutput(t, s.command(t, "sql", "-c", "SELECT 1"), "requires authentication")
		s.rotateKeys(t)
	}
}

// Each client outlives its first token, and so has to reauthenticate.
func TestSystemSignOnToKafka(t *testing.T) {
	t.Parallel()
	s := startSignOn(t)
	python, classpath := systems.Install(t, "confluent")["CONFLUENT_PYTHON"], systems.Install(t, "kafka")["KAFKA_CLASSPATH"]
	const oauth = "org.apache.kafka.common.security.oauthbearer."
	for range 2 {
		var clients sync.WaitGroup
		clients.Go(func() {
			expectOutput(t, exec.CommandContext(t.Context(), python, "testdata/oauth_client.py", s.Kafka, s.issuer), "12 acknowledged")
		})
		expectOutput(t, exec.CommandContext(t.Context(), "java", "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls="+s.issuer+"/token", "-cp", classpath,
			"org.apache.kafka.tools.ProducerPerformance", "--topic", "events", "--num-records", "24", "--throughput", "2", "--record-size", "5", "--command-property",
			"bootstrap.servers="+s.Kafka, "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url="+s.issuer+"/token",
			"sasl.login.refresh.window.factor=0.5", "sasl.login.callback.handler.class="+oauth+"OAuthBearerLoginCallbackHandler",
			"sasl.jaas.config="+oauth+"OAuthBearerLoginModule required;", "sasl.oauthbearer.client.credentials.client.id=service",
			"sasl.oauthbearer.client.credentials.client.secret=service-secret"), "\n24 records sent")
		clients.Wait()
		s.rotateKeys(t)
	}
}
