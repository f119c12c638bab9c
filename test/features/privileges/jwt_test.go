package privileges

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/test/kit/process"
)

const sharedKey = "a key of at least thirty-two characters"

// issuer is a cluster with TLS that trusts the tokens of an application. They are signed with another library than the one that verifies them.
type issuer struct {
	*cluster
	keyFile string
}

func startWithIssuer(t *testing.T) issuer {
	c, dir := start(t), t.TempDir()
	_, err := run(t, nil, "certs", dir)
	must(t, err)
	c.Args = append(c.Args, "--certs", dir, "--tls", "prefer")
	c.Restart()
	c.admin = c.as("admin")
	i := issuer{c, filepath.Join(dir, "jwt")}
	must(t, os.WriteFile(i.keyFile, []byte(sharedKey+"\r\n"), 0o600))
	c.admin.do("CREATE ROLE web LOGIN; CREATE ROLE staff LOGIN; CREATE SECRET k FROM FILE '%s'; CREATE STREAM s (n INT); GRANT ALL ON s TO web", i.keyFile)
	c.admin.do("CREATE IDENTITY PROVIDER app WITH (issuer = 'shop', audience = 'millrace', key = SECRET k, role_claim = 'realm.roles') MAP 'staff' TO staff, ALL TO web")
	return i
}

// signed returns a token whose claims differ from valid ones by some changes.
func signed(t *testing.T, method jwt.SigningMethod, key any, changes jwt.MapClaims) string {
	claims := jwt.MapClaims{"iss": "shop", "aud": []string{"other", "millrace"}, "sub": "ann", "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(claims, changes)
	text, err := jwt.NewWithClaims(method, claims).SignedString(key)
	must(t, err)
	return text
}

func (i issuer) token(changes jwt.MapClaims) string {
	return signed(i.t, jwt.SigningMethodHS256, []byte(sharedKey), changes)
}

func (i issuer) address(token string) string {
	return "postgres://__token__:" + token + "@" + i.PG + "/millrace?sslmode=require"
}

func (i issuer) user(changes jwt.MapClaims) *user {
	u := i.as("anyone")
	u.password = i.token(changes)
	u.pg = connect(i.t, i.address(u.password))
	return u
}

// logins returns the outcome of a token on each protocol.
func (i issuer) logins(token string) map[string]error {
	ctx, out := i.admin.context(), map[string]error{}
	_, out["PostgreSQL"] = process.Query(i.address(token), "SELECT 1")
	rpc, err := client.Dial(ctx, []string{i.GRPC}, client.WithToken(token))
	if out["gRPC"] = err; err == nil {
		rpc.Close()
	}
	kafka, err := kgo.NewClient(kgo.SeedBrokers(i.Kafka), kgo.SASL(oauth.Auth{Token: token}.AsMechanism()))
	must(i.t, err)
	defer kafka.Close()
	out["Kafka"] = kafka.Ping(ctx)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+i.HTTP+"/api/v1/status/buildinfo", nil)
	must(i.t, err)
	req.Header.Set("Authorization", "Bearer "+token)
	out["HTTP"] = pageError(send(i.t, http.DefaultClient, req))
	return out
}

// expectLogins checks that all protocols refuse a token with a text, or accept it if the text is empty.
func (i issuer) expectLogins(token, want string) {
	i.t.Helper()
	for protocol, err := range i.logins(token) {
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			i.t.Errorf("%s: got %v, want %q", protocol, err, want)
		}
	}
}

func TestJWTsOnAllProtocols(t *testing.T) {
	t.Parallel()
	i := startWithIssuer(t)
	i.expectLogins(i.token(jwt.MapClaims{"large": strings.Repeat("x", 11000)}), "")
	for want, token := range map[string]string{
		"has expired": i.token(jwt.MapClaims{"exp": time.Now().Unix() - 10}), "claim exp": i.token(jwt.MapClaims{"exp": nil}),
		"not valid yet": i.token(jwt.MapClaims{"nbf": time.Now().Unix() + 3000}), "elsewhere": i.token(jwt.MapClaims{"aud": "elsewhere"}),
		"stranger": i.token(jwt.MapClaims{"iss": "stranger"}), "unsigned": signed(t, jwt.SigningMethodNone, jwt.UnsafeAllowNoneSignatureType, nil),
	} {
		i.expectLogins(token, want)
	}

	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	encoded, err := x509.MarshalPKIXPublicKey(public)
	must(t, err)
	encoded = pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: encoded})
	must(t, os.WriteFile(i.keyFile, encoded, 0o600))
	i.expectLogins(signed(t, jwt.SigningMethodEdDSA, private, nil), "")
	i.expectLogins(i.token(nil), "signature")
	i.expectLogins(signed(t, jwt.SigningMethodHS256, encoded, nil), "signature")
}

func TestUsersOfOneRole(t *testing.T) {
	t.Parallel()
	i := startWithIssuer(t)
	i.admin.do(`CREATE TABLE notes (id INT PRIMARY KEY, author TEXT DEFAULT jwt_claim('sub')); GRANT ALL ON notes TO web;
		ALTER TABLE notes ENABLE ROW LEVEL SECURITY, ENABLE READ AUDIT; CREATE POLICY own ON notes USING (author = jwt_claim('sub'))`)
	ann, bob := i.user(jwt.MapClaims{"org": map[string]any{"id": int64(1) << 60}}), i.user(jwt.MapClaims{"sub": "b'ob"})
	ann.do("INSERT INTO notes VALUES (1)")
	bob.do("INSERT INTO notes VALUES (2, jwt_claim('sub'))")
	for range 4 { // statements are cached when they repeat
		ann.expect("TABLE notes", "1|ann")
		bob.expect("TABLE notes", "2|b'ob")
		ann.expect("SELECT jwt_claim('sub')", "ann")
		bob.expect("SELECT jwt_claim('sub')", "b'ob")
	}
	ann.expect("SELECT current_user, jwt_claim('org.id')::bigint, jwt_claim('aud')::jsonb ? 'other', jwt_claim('none') IS NULL", "web|1152921504606846976|t|t")
	i.user(jwt.MapClaims{"realm": map[string]any{"roles": []string{"x", "staff"}}}).expect("SELECT current_user", "staff")
	for _, sql := range []string{"CREATE TOKEN mine FOR web", "ALTER ROLE web PASSWORD 'mine'", "ALTER ROLE web SET search_path = x", "SET ROLE staff", "DROP IDENTITY PROVIDER app",
		"SELECT pg_terminate_backend(" + bob.do("SELECT pg_backend_pid()") + ")"} {
		ann.refused("42501", "", sql)
	}
	bob.do("CREATE TEMP TABLE mine AS SELECT '%s' AS note", hidden)
	for _, sql := range []string{"SELECT query FROM pg_stat_activity", "SHOW JOBS", "TABLE " + i.temporarySchema(bob) + ".mine"} {
		bob.do("SELECT '%s'", hidden)
		if got, _ := ann.try("%s", sql); strings.Contains(got, hidden) {
			t.Errorf("%s: %s", sql, got)
		}
	}
	i.admin.awaits("SELECT role FROM _audit WHERE action = 'READ'", "web (b'ob)", true)
	i.admin.refused("2BP01", "identity provider", "DROP SECRET k")
	i.admin.refused("2BP01", "identity provider", "DROP ROLE staff")
	i.admin.do("DROP IDENTITY PROVIDER app")
	if _, err := ann.try("TABLE notes"); err == nil {
		t.Error("a user has outlived its provider")
	}
	i.admin.expect("CREATE FUNCTION jwt_claim(name TEXT) RETURNS TEXT RETURN 'own'; SELECT jwt_claim('sub')", "own")
}

func (i issuer) temporarySchema(u *user) string {
	return u.do("SELECT pg_my_temp_schema()::regnamespace")
}

func TestConnectionsEndWithTheirTokens(t *testing.T) {
	t.Parallel()
	i := startWithIssuer(t)
	i.admin.do("CREATE TABLE t (id INT PRIMARY KEY); GRANT SELECT ON t TO web")
	expires := time.Now().Add(15 * time.Second).Truncate(time.Second)
	u := i.user(jwt.MapClaims{"exp": expires.Unix()})
	ctx, rpc, kafka := u.context(), u.grpc(), u.kafka(kgo.ConsumeTopics("s"))
	var all sync.WaitGroup
	for name, wait := range map[string]func(){
		"PostgreSQL": func() { _ = u.pg.WaitForNotification(ctx) },
		"gRPC": func() {
			for range rpc.Subscribe(ctx, "t") {
			}
		},
		"Kafka": func() {
			for kafka.Ping(ctx) == nil && retry.Pause(ctx, retry.Soon) == nil {
			}
		},
		"HTTP": func() {
			req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+i.HTTP+"/subscribe/t?token="+u.password, nil)
			if resp, err := http.DefaultClient.Do(req); err == nil {
				_, _ = io.Copy(io.Discard, resp.Body)
				resp.Body.Close()
			}
		},
	} {
		all.Go(func() {
			if wait(); ctx.Err() != nil || time.Until(expires) > 3*time.Second { // a Kafka client gives up shortly before
				t.Errorf("%s ended %v after its token", name, time.Since(expires))
			}
		})
	}
	all.Wait()
}

func TestLogoutEndsTheSession(t *testing.T) {
	t.Parallel()
	i := startWithIssuer(t)
	ask := func(method, path string, form url.Values, cookies []*http.Cookie) *http.Response {
		req, err := http.NewRequest(method, "http://"+i.HTTP+path, strings.NewReader(form.Encode()))
		must(t, err)
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		for _, c := range cookies {
			req.AddCookie(c)
		}
		req.Close = true
		resp, err := http.DefaultTransport.RoundTrip(req)
		must(t, err)
		resp.Body.Close()
		return resp
	}
	var ended, kept [][]*http.Cookie
	for _, secret := range []string{password, strings.TrimPrefix(i.admin.do("CREATE TOKEN t FOR web"), "t|"), i.token(jwt.MapClaims{"large": strings.Repeat("x", 11000)})} {
		form := url.Values{"name": {"admin"}, "password": {secret}}
		ended, kept = append(ended, ask("POST", "/login", form, nil).Cookies()), append(kept, ask("POST", "/login", form, nil).Cookies())
		ask("POST", "/logout", nil, ended[len(ended)-1])
	}
	for range 2 {
		for n := range ended {
			if a, b := ask("GET", "/sql", nil, ended[n]).StatusCode, ask("GET", "/sql", nil, kept[n]).StatusCode; a != http.StatusSeeOther || b != http.StatusOK {
				t.Errorf("login %d: the ended session has status %d, and the other one %d", n, a, b)
			}
		}
		i.Restart()
	}
}
