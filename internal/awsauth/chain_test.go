package awsauth

import (
	"cmp"
	"crypto/sha1"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// mock imitates the metadata services and STS. Each access key names its source and the number of the response.
type mock struct {
	url, dir string
	served   atomic.Int64
	down     atomic.Bool
}

// newMock clears the AWS settings of the environment and points every endpoint at the mock.
func newMock(t *testing.T) *mock {
	m := &mock{dir: t.TempDir()}
	server := httptest.NewServer(m)
	t.Cleanup(server.Close)
	m.url = server.URL
	for _, setting := range os.Environ() {
		if name, _, _ := strings.Cut(setting, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("HOME", m.dir)
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", m.url+"/")
	t.Setenv("AWS_ENDPOINT_URL_STS", m.url)
	t.Setenv("AWS_ENDPOINT_URL_SSO", m.url)
	t.Setenv("AWS_ENDPOINT_URL_SSO_OIDC", m.url)
	return m
}

func (m *mock) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	expires := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	asJSON := func(source string) {
		fmt.Fprintf(w, `{"Code":"Success","AccessKeyId":"%s-%d","SecretAccessKey":"s","Token":"t","Expiration":%q}`, source, m.served.Add(1), expires)
	}
	asXML := func(action, source string) {
		fmt.Fprintf(w, `<%[1]sResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><%[1]sResult><Credentials><AccessKeyId>%s-%d</AccessKeyId>`+
			`<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>%s</Expiration></Credentials></%[1]sResult></%[1]sResponse>`,
			action, source, m.served.Add(1), expires)
	}
	var grant map[string]string
	hasToken := r.Header.Get("X-aws-ec2-metadata-token") == "session"
	switch action := r.FormValue("Action"); {
	case m.down.Load():
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.Method == http.MethodPut && r.URL.Path == "/latest/api/token" && r.Header.Get("X-aws-ec2-metadata-token-ttl-seconds") != "":
		w.Header().Set("X-aws-ec2-metadata-token-ttl-seconds", "60")
		fmt.Fprint(w, "session")
	case hasToken && r.URL.Path == "/latest/meta-data/iam/security-credentials/":
		fmt.Fprint(w, "node-role\n")
	case hasToken && r.URL.Path == "/latest/meta-data/iam/security-credentials/node-role":
		asJSON("instance")
	case r.URL.Path == "/container" && r.Header.Get("Authorization") == "file-token":
		asJSON("container")
	case action == "AssumeRoleWithWebIdentity" && r.FormValue("WebIdentityToken") == "file-token" && cmp.Or(r.FormValue("RoleArn"), "arn:role") == "arn:role":
		asXML(action, "web")
	case action == "AssumeRole" && r.FormValue("RoleArn") == "arn:role":
		_, signer, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
		signer, _, _ = strings.Cut(signer, "/")
		asXML(action, "role-of-"+signer)
	case r.URL.Path == "/token" && json.NewDecoder(r.Body).Decode(&grant) == nil && grant["refreshToken"] == "first" && grant["clientSecret"] == "s":
		fmt.Fprint(w, `{"accessToken":"renewed","expiresIn":3600,"refreshToken":"second"}`)
	case r.URL.Path == "/federation/credentials" && r.Header.Get("x-amz-sso_bearer_token") == "renewed" && r.FormValue("role_name") == "reader":
		fmt.Fprintf(w, `{"roleCredentials":{"accessKeyId":"sso","secretAccessKey":"s","sessionToken":"t","expiration":%d}}`, time.Now().Add(time.Hour).UnixMilli())
	default:
		w.WriteHeader(http.StatusForbidden)
	}
}

func TestChain(t *testing.T) {
	const (
		container = "AWS_CONTAINER_CREDENTIALS_FULL_URI=URL/container AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=DIR/token "
		web       = "AWS_WEB_IDENTITY_TOKEN_FILE=DIR/token AWS_ROLE_ARN=arn:role "
		config    = `[profile static]
aws_access_key_id = static
aws_secret_access_key = s
s3 =
  max_concurrent_requests = 5
[profile role]
role_arn = arn:role
source_profile = static
[profile instance-role]
role_arn = arn:role
credential_source = Ec2InstanceMetadata
[profile region]
region = eu-west-1
[profile cycle]
role_arn = arn:role
source_profile = cycle
[profile no-source]
role_arn = arn:role
[profile half]
aws_access_key_id = half
[profile process]
credential_process = cat DIR/process
`
	)
	for _, tt := range []struct{ env, key, fails string }{
		{env: "", key: "instance-1"},
		{env: container, key: "container-1"},
		{env: container + web, key: "web-1"},
		{env: container + web + "AWS_ACCESS_KEY_ID=env AWS_SECRET_ACCESS_KEY=s", key: "env"},
		{env: container + "AWS_PROFILE=static", key: "static"},
		{env: web + "AWS_PROFILE=static", key: "static"},
		{env: web + "AWS_PROFILE=region", key: "web-1"},
		{env: "AWS_WEB_IDENTITY_TOKEN_FILE=DIR/token", key: "web-1"},
		{env: "AWS_PROFILE=absent AWS_ACCESS_KEY_ID=env AWS_SECRET_ACCESS_KEY=s", key: "env"},
		{env: "AWS_PROFILE=role", key: "role-of-static-1"},
		{env: "AWS_PROFILE=instance-role", key: "role-of-instance-1-2"},
		{env: "AWS_PROFILE=process", key: "process"},
		{env: "AWS_EC2_METADATA_DISABLED=true", fails: "AWS_EC2_METADATA_DISABLED"},
		// A source that fails must not yield to the instance's identity.
		{env: "AWS_PROFILE=cycle", fails: "cycle"},
		{env: "AWS_PROFILE=no-source", fails: "requires a source_profile"},
		{env: "AWS_PROFILE=half", fails: "half"},
		{env: "AWS_SHARED_CREDENTIALS_FILE=DIR/", fails: "is a directory"},
		{env: "AWS_PROFILE=absent", fails: "does not exist"},
		{env: "AWS_WEB_IDENTITY_TOKEN_FILE=DIR/token AWS_ROLE_ARN=arn:other", fails: "403"},
		{env: "AWS_CONTAINER_CREDENTIALS_FULL_URI=URL/container", fails: "403"},
	} {
		t.Run("", func(t *testing.T) {
			m := newMock(t)
			expand := strings.NewReplacer("=URL", "="+m.url, "DIR/", m.dir+"/").Replace
			for name, content := range map[string]string{"token": "file-token\n", "config": expand(config), "process": `{"Version":1,"AccessKeyId":"process","SecretAccessKey":"s"}`} {
				if err := os.WriteFile(filepath.Join(m.dir, name), []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			for setting := range strings.FieldsSeq("AWS_CONFIG_FILE=DIR/config " + tt.env) {
				name, value, _ := strings.Cut(expand(setting), "=")
				t.Setenv(name, value)
			}
			v, err := Chain(true).GetWithContext(nil)
			if v.AccessKeyID != tt.key || (err != nil) != (tt.fails != "") || err != nil && (!errors.Is(err, ErrNoCredentials) || !strings.Contains(err.Error(), tt.fails)) {
				t.Errorf("%s: got key %q and error %v", tt.env, v.AccessKeyID, err)
			}
		})
	}
}

func TestMachineRoleIsOptIn(t *testing.T) {
	m := newMock(t)
	if v, err := Chain(false).GetWithContext(nil); err != nil || !v.SignerType.IsAnonymous() || m.served.Load() != 0 {
		t.Errorf("got %+v, %v", v, err)
	}
}

func TestRefresh(t *testing.T) {
	m := newMock(t)
	start, elapsed := time.Now(), time.Duration(0)
	creds := credentials.New(&chain{machineRole: true, now: func() time.Time { return start.Add(elapsed) }})
	for _, step := range []struct {
		minutes time.Duration
		down    bool
		key     string
	}{
		{0, false, "instance-1"}, {30, false, "instance-1"}, {56, true, "instance-1"}, {57, false, "instance-2"},
		// From here on, all of the mock's credentials have expired.
		{200, true, "instance-2"}, {201, false, "instance-2"}, {206, false, "instance-3"}, {207, false, "instance-3"},
	} {
		elapsed = step.minutes * time.Minute
		m.down.Store(step.down)
		if v, err := creds.GetWithContext(nil); v.AccessKeyID != step.key || err != nil {
			t.Errorf("after %v: got key %q and error %v", elapsed, v.AccessKeyID, err)
		}
	}
}

func TestSSORenewal(t *testing.T) {
	dir := filepath.Join(newMock(t).dir, ".aws")
	cached := filepath.Join(dir, "sso", "cache", fmt.Sprintf("%x.json", sha1.Sum([]byte("team"))))
	login := func(refreshToken string) (credentials.Value, error) {
		const config = "[default]\nsso_session = team\nsso_account_id = 1\nsso_role_name = reader\n[sso-session team]\nsso_region = eu-west-1\nsso_start_url = kept\n"
		token := `{"accessToken":"old","expiresAt":"2020-01-01T00:00:00Z","clientId":"c","clientSecret":"s","startUrl":"kept","refreshToken":"` + refreshToken + `"}`
		if err := errors.Join(os.MkdirAll(filepath.Dir(cached), 0o700), os.WriteFile(cached, []byte(token), 0o600), os.WriteFile(filepath.Join(dir, "config"), []byte(config), 0o600)); err != nil {
			t.Fatal(err)
		}
		return Chain(true).GetWithContext(nil)
	}
	if _, err := login("revoked"); err == nil || !strings.Contains(err.Error(), "aws sso login") {
		t.Errorf("with a revoked token: %v", err)
	}
	v, err := login("first")
	if stored, _ := os.ReadFile(cached); err != nil || v.AccessKeyID != "sso" || !strings.Contains(string(stored), `"refreshToken":"second","startUrl":"kept"`) {
		t.Errorf("got key %q and error %v; the cache has %s", v.AccessKeyID, err, stored)
	}
}

func TestRegion(t *testing.T) {
	config := filepath.Join(newMock(t).dir, "config")
	if err := os.WriteFile(config, []byte("[profile other]\nregion = eu-west-1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, step := range [][3]string{{"AWS_CONFIG_FILE", config, "us-east-1"}, {"AWS_PROFILE", "other", "eu-west-1"}, {"AWS_REGION", "eu-north-1", "eu-north-1"}} {
		if t.Setenv(step[0], step[1]); Region() != step[2] {
			t.Errorf("with %s: got %s, want %s", step[0], Region(), step[2])
		}
	}
}

// TestMetadataHosts only classifies addresses, and connects to none.
func TestMetadataHosts(t *testing.T) {
	for host, want := range map[string]bool{"169.254.169.254": true, "169.254.170.23": true, "fd00:ec2::254": true, "sts.example": false, "192.0.2.1": false} {
		if isMetadataHost(host) != want {
			t.Errorf("%s: want %t", host, want)
		}
	}
}
