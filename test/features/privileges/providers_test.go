package privileges

import (
	"crypto/ed25519"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/oauth2"

	"github.com/millrace/millrace/internal/testsize"
)

func TestClaimsOfProviders(t *testing.T) {
	t.Parallel()
	i := startWithIssuer(t)
	type object = map[string]any
	const replace = "CREATE OR REPLACE IDENTITY PROVIDER app WITH (issuer = 'shop', audience = 'millrace', key = SECRET k, %s) MAP 'staff' TO staff, ALL TO web"
	i.admin.do(replace, "role_claim = 'resource_access.shop.example.com.roles'")
	i.user(object{"resource_access": object{"shop": object{}, "shop.example.com": object{"roles": []string{"staff"}}}}).expect("SELECT current_user", "staff")
	i.admin.do(replace, "console_url = 'https://db.example.com'")
	i.user(object{"groups": object{"staff": object{"1": "example.com"}}}).expect("SELECT current_user", "staff")
	i.user(object{"groups": object{"staff": false}}).expect("SELECT current_user", "web")
	i.user(object{"groups": []any{7, "staff"}}).expect("SELECT current_user", "staff")

	for origin, secure := range map[string]bool{"": true, "http://" + i.HTTP: false} {
		req, err := http.NewRequest(http.MethodPost, "http://"+i.HTTP+"/login", strings.NewReader(url.Values{"name": {"admin"}, "password": {password}}.Encode()))
		must(t, err)
		req.Header = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "Origin": strings.Fields(origin)}
		resp, err := http.DefaultTransport.RoundTrip(req)
		must(t, err)
		if resp.Body.Close(); len(resp.Cookies()) != 1 || resp.Cookies()[0].Secure != secure {
			t.Errorf("origin %q: %v", origin, resp.Cookies())
		}
	}
	i.expectLogins(i.token(object{"_claim_names": object{"groups": "src1"}}), "has left the claim")
	i.expectLogins(i.token(object{"jti": 7}), "jti")
}

// strictProvider pads its key, and requires PKCE and a client secret for the device flow.
type strictProvider struct {
	*httptest.Server
	token string
	hangs atomic.Bool
	hung  chan struct{}
}

func startProvider(t *testing.T, i issuer) *strictProvider {
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	p := &strictProvider{hung: make(chan struct{}, 100)}
	p.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch path := r.URL.Path; {
		case p.hangs.Load():
			p.hung <- struct{}{}
			<-r.Context().Done()
		case path == "/.well-known/openid-configuration":
			fmt.Fprintf(w, `{"issuer":"%s","jwks_uri":"%[1]s/keys","token_endpoint":"%[1]s/token","device_authorization_endpoint":"%[1]s/device"}`, p.URL)
		case path == "/keys":
			fmt.Fprintf(w, `{"keys":[{"kty":"OKP","crv":"Ed25519","x":%q}]}`, base64.StdEncoding.EncodeToString(public))
		case path == "/broken":
			fmt.Fprint(w, `{"keys":[{"kty":"RSA"}]}`)
		case path == "/device":
			fmt.Fprintf(w, `{"device_code":%q,"interval":1}`, r.FormValue("code_challenge"))
		case r.FormValue("client_secret") == "known" && r.FormValue("device_code") == oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")):
			fmt.Fprintf(w, `{"access_token":"a","id_token":%q}`, p.token)
		default:
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	t.Cleanup(p.Close)
	p.token = signed(t, jwt.SigningMethodEdDSA, private, jwt.MapClaims{"iss": p.URL, "aud": "cli"})
	i.admin.do("CREATE IDENTITY PROVIDER strict WITH (issuer = '%s', cli_client_id = 'cli', cli_client_secret = 'known') MAP ALL TO web", p.URL)
	i.expectLogins(p.token, "")
	return p
}

func TestStrictProvider(t *testing.T) {
	t.Parallel()
	i := startWithIssuer(t)
	p := startProvider(t, i)
	if out, err := run(t, []string{"XDG_CONFIG_HOME=" + t.TempDir()}, "login", "http://"+i.HTTP, "--addr", i.GRPC, "--device"); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	i.admin.do("CREATE IDENTITY PROVIDER broken WITH (issuer = 'b', audience = 'b', jwks_url = '%s/broken') MAP ALL TO web", p.URL)
	i.admin.awaits("SHOW IDENTITY PROVIDERS", "key 1 is invalid", true)
}

func TestSilentProviderDelaysNoLogin(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	i := startWithIssuer(t)
	p := startProvider(t, i)
	p.hangs.Store(true)
	select {
	case <-p.hung:
	case <-time.After(2 * time.Minute):
		t.Fatal("the keys are not read in the background")
	}
	began := time.Now()
	if i.expectLogins(p.token, ""); time.Since(began) > 4*time.Second {
		t.Error("a login has waited for the provider")
	}
}

func TestKafkaReauthenticatesAfterExpiry(t *testing.T) {
	t.Parallel()
	i := startWithIssuer(t)
	ask := func(c net.Conn, req kmsg.Request) error {
		_, _ = c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)) // reading fails too
		var size int32
		if err := binary.Read(c, binary.BigEndian, &size); err != nil {
			return err
		}
		_, err := io.CopyN(io.Discard, c, int64(size))
		return err
	}
	logIn := func(c net.Conn, token string) {
		must(t, ask(c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "OAUTHBEARER"}))
		must(t, ask(c, &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte("n,,\x01auth=Bearer " + token + "\x01\x01")}))
		must(t, ask(c, &kmsg.MetadataRequest{Version: 4}))
	}
	expires := time.Now().Add(5 * time.Second)
	open := func() net.Conn {
		c, err := net.Dial("tcp", i.Kafka)
		must(t, err)
		t.Cleanup(func() { c.Close() })
		logIn(c, i.token(jwt.MapClaims{"exp": expires.Unix()}))
		return c
	}
	renews, continues, waits := open(), open(), open()
	topics := []kmsg.FetchRequestTopic{{Topic: "s", Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1000}}}}
	if ask(waits, &kmsg.FetchRequest{Version: 4, ReplicaID: -1, MaxWaitMillis: 11_000, MinBytes: 1, MaxBytes: 1000, Topics: topics}) == nil {
		t.Error("a fetch was answered long after its token had expired")
	}
	if ask(continues, &kmsg.MetadataRequest{Version: 4}) == nil {
		t.Error("a request with an expired token was answered")
	}
	logIn(renews, i.token(nil))
}
