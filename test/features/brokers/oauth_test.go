package brokers

import (
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

// unsignedToken returns a JWT that Kafka's default validator accepts until it expires.
func unsignedToken(lifetime time.Duration) string {
	encode := func(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
	now := time.Now()
	return encode(`{"alg":"none"}`) + "." + encode(fmt.Sprintf(`{"sub":"app","iat":%d,"exp":%d}`, now.Add(-time.Hour).Unix(), now.Add(lifetime).Unix())) + "."
}

// testOAuth runs a source and a sink with tokens that expire while they run.
func testOAuth(t *testing.T, k kafka, listener string) {
	const lifetime = 6 * time.Second
	var issued atomic.Int64
	endpoint := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if id, secret, _ := r.BasicAuth(); id != "app" || secret != "right" || r.FormValue("grant_type") != "client_credentials" || r.FormValue("scope") != "kafka" {
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprint(w, `{"error":"invalid_client"}`)
			return
		}
		issued.Add(1)
		fmt.Fprintf(w, `{"access_token":%q,"token_type":"Bearer","expires_in":%.0f}`, unsignedToken(lifetime), lifetime.Seconds())
	}))
	defer endpoint.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: endpoint.Certificate().Raw})

	node := process.New(t)
	node.Env = []string{"SECRET_GOOD=right", "SECRET_BAD=wrong", "SECRET_FIXED=" + unsignedToken(time.Hour), "SECRET_EXPIRED=" + unsignedToken(-time.Minute)}
	node.Restart()
	for _, name := range []string{"GOOD", "BAD", "FIXED", "EXPIRED"} {
		node.SQL("CREATE SECRET %s FROM ENV 'SECRET_%[1]s'", name)
	}
	connect := func(name, options string) error {
		_, err := node.Try(fmt.Sprintf("CREATE CONNECTION %s WITH (type = 'kafka', url = '%s', mechanism = 'oauthbearer', %s)", name, listener, options))
		return err
	}
	client := fmt.Sprintf("token_url = '%s', client_id = 'app', scope = 'kafka', ", endpoint.URL)
	trusting := client + fmt.Sprintf("token_ca = '%s', ", ca)
	for options, want := range map[string]string{
		client + "client_secret = SECRET good":  "set token_ca",
		trusting + "client_secret = SECRET bad": "invalid_client",
		"token = SECRET expired":                "rejected the login of the OAuth token",
	} {
		if err := connect("rejected", options); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.200s: %v, want an error with %q", options, err, want)
		}
	}
	must(t, connect("fixed", "token = SECRET fixed"))
	must(t, connect("k", trusting+"client_secret = SECRET good, extensions = 'cluster=one'"))

	k.create("authenticated", 1, nil)
	node.SQL(`CREATE STREAM s (n BIGINT); CREATE SINK out FROM s WITH (connection = k, topic = 'authenticated', commit = '50ms');
		CREATE STREAM back (n BIGINT) WITH (connection = k, topic = 'authenticated')`)
	rows := 0
	roundTrip := func() {
		rows++
		node.SQL("INSERT INTO s VALUES (%d)", rows)
		node.Await("SELECT count(*) FROM back", fmt.Sprintf("[[%d]]", rows))
	}
	roundTrip()
	before := issued.Load()
	for expired := time.Now().Add(lifetime); time.Now().Before(expired); {
		roundTrip()
	}
	roundTrip()
	if issued.Load() == before {
		t.Error("no token was refreshed")
	}
}
