package node

import (
	"context"
	"encoding/base64"
	"io"
	"log/slog"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/service/auth"
)

// authNode is a node whose access rules the test replaces directly.
type authNode struct {
	t    *testing.T
	n    *Node
	at   Addresses
	conn *grpc.ClientConn
}

func startAuthNode(t *testing.T) *authNode {
	t.Helper()
	cfg := DefaultConfig()
	cfg.DataDir = t.TempDir()
	cfg.Listen, cfg.Gossip, cfg.HTTP, cfg.PG, cfg.Kafka = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.Partitions, cfg.Memory, cfg.PProf = 2, 1<<30, true
	o := &authNode{t: t, n: newNode(cfg, slog.New(slog.DiscardHandler))}
	ctx, cancel := context.WithCancel(context.Background())
	ready, ended := make(chan Addresses, 1), make(chan error, 1)
	go func() { ended <- o.n.serve(ctx, func(a Addresses) error { ready <- a; return nil }) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	select {
	case o.at = <-ready:
	case err := <-ended:
		t.Fatal(err)
	}
	var err error
	if o.conn, err = grpc.NewClient("passthrough:///"+o.at.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { o.conn.Close() })
	o.run(`CREATE STREAM clicks (k TEXT); CREATE STREAM orders (k TEXT); CREATE MATERIALIZED VIEW totals AS SELECT k, count(*) AS c FROM clicks GROUP BY k`)
	return o
}

func (o *authNode) run(text string) {
	o.t.Helper()
	call, err := millracev1.NewSqlClient(o.conn).Execute(o.t.Context(), &millracev1.ExecuteRequest{Sql: text})
	for err == nil {
		_, err = call.Recv()
	}
	if err != io.EOF {
		o.t.Fatal(err)
	}
}

// rule replaces the access rules; nil turns authentication off.
func (o *authNode) rule(def *internalv1.Access) {
	for {
		old := o.n.applied.Current.Load()
		c := *old
		c.Policy = access.NewPolicy(def)
		if o.n.applied.Current.CompareAndSwap(old, &c) {
			o.n.applied.AnnounceState()
			return
		}
	}
}

// testRoles returns the roles of a cluster with authentication: ann (password a) writes clicks and reads clicks and totals; bob (password b) has
// no privileges.
func testRoles(t *testing.T) *internalv1.Access {
	password := func(text string) string {
		v, err := access.NewVerifier(access.SHA256, text)
		if err != nil {
			t.Fatal(err)
		}
		return v.String()
	}
	grants := func(name string, p access.Privilege) *internalv1.ObjectAccess {
		return &internalv1.ObjectAccess{Class: access.Relation, Name: name, Grants: []*internalv1.Grant{{Role: 101, Privileges: uint32(p)}}}
	}
	return &internalv1.Access{
		Closed: true,
		Roles: []*internalv1.RoleDef{
			{Id: 100, Name: "admin", Superuser: true, Login: true, Password: password("root")},
			{Id: 101, Name: "ann", Login: true, Password: password("a")},
			{Id: 102, Name: "bob", Login: true, Password: password("b")},
			{Id: 103, Name: "eye", Login: true, Password: password("e"), MemberOf: []*internalv1.Membership{{Role: 1}}},
		},
		Objects: []*internalv1.ObjectAccess{grants("clicks", access.Select|access.Insert), grants("totals", access.Select)},
	}
}

func basic(name, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(name+":"+password))
}

func as(ctx context.Context, authorization string) context.Context {
	if authorization == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "authorization", authorization)
}

func TestCallRules(t *testing.T) {
	o := startAuthNode(t)
	if err := o.n.servers.grpc.CheckRules(); err != nil {
		t.Error(err)
	}
	t.Run("routes", o.routes)
	t.Run("calls", o.calls)
	t.Run("lasting calls", o.lasting)
}

// calls makes each kind of call as several clients.
func (o *authNode) calls(t *testing.T) {
	o.rule(testRoles(t))
	defer o.rule(nil)
	records := &millracev1.AppendRequest{Stream: "clicks", Records: &millracev1.Records{Records: []*millracev1.Record{{Value: []byte(`{"k":"x"}`)}}}}
	makes := map[string]func(context.Context) error{
		"health": func(ctx context.Context) error {
			_, err := healthpb.NewHealthClient(o.conn).Check(ctx, &healthpb.HealthCheckRequest{})
			return err
		},
		"append": func(ctx context.Context) error {
			_, err := millracev1.NewIngestClient(o.conn).Append(ctx, records)
			return err
		},
		"append elsewhere": func(ctx context.Context) error {
			other := proto.CloneOf(records)
			other.Stream = "orders"
			_, err := millracev1.NewIngestClient(o.conn).Append(ctx, other)
			return err
		},
		"read": func(ctx context.Context) error {
			call, err := millracev1.NewLogClient(o.conn).Read(ctx, &millracev1.ReadRequest{Stream: "clicks"})
			for err == nil {
				_, err = call.Recv()
			}
			return err
		},
		"brief": func(ctx context.Context) error {
			d, err := millracev1.NewClusterClient(o.conn).Describe(ctx, &millracev1.DescribeRequest{Brief: true})
			if err == nil && (len(d.Nodes) != 1 || d.Nodes[0].Grpc == "") {
				t.Errorf("no nodes in %v", d)
			}
			return err
		},
		"describe": func(ctx context.Context) error {
			_, err := millracev1.NewClusterClient(o.conn).Describe(ctx, &millracev1.DescribeRequest{})
			return err
		},
		"drain": func(ctx context.Context) error {
			_, err := millracev1.NewClusterClient(o.conn).Drain(ctx, &millracev1.DrainRequest{Node: "nobody"})
			return err
		},
	}
	const ok, out, no = codes.OK, codes.Unauthenticated, codes.PermissionDenied
	admin, err := ReadAdmin(o.n.cfg.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	clients := []string{"", basic("ann", "wrong"), basic("nobody", "a"), "Bearer x", "Digest x", basic("ann", "a"), basic("bob", "b"), basic("eye", "e"), basic("admin", "root"), "Bearer " + admin.Token}
	for call, want := range map[string][]codes.Code{
		"health":           {ok, ok, ok, ok, ok, ok, ok, ok, ok, ok},
		"append":           {out, out, out, out, out, ok, no, no, ok, ok},
		"append elsewhere": {out, out, out, out, out, no, no, no, ok, ok},
		"read":             {out, out, out, out, out, ok, no, no, ok, ok},
		"brief":            {out, out, out, out, out, ok, ok, ok, ok, ok},
		"describe":         {out, out, out, out, out, no, no, ok, ok, ok},
		"drain":            {out, out, out, out, out, no, no, no, codes.NotFound, codes.NotFound},
	} {
		for i, client := range clients {
			o.n.gate.Logins = access.NewLogins(o.n.readiness.Admit, o.n.applied.Policy, o.n.audit.Record, admin.Token) // resets the throttling of failed logins
			err := makes[call](as(t.Context(), client))
			if err == io.EOF {
				err = nil
			}
			if got := status.Code(err); got != want[i] {
				t.Errorf("%s as %q: %v, want %s", call, client, err, want[i])
			}
		}
	}
}

// lasting changes the rules while calls are running.
func (o *authNode) lasting(t *testing.T) {
	open := map[string]func(context.Context) func() error{
		"append": func(ctx context.Context) func() error {
			call, err := millracev1.NewIngestClient(o.conn).AppendStream(ctx)
			if err != nil {
				t.Fatal(err)
			}
			return func() error {
				if err := call.Send(&millracev1.AppendRequest{Stream: "clicks", Records: &millracev1.Records{Records: []*millracev1.Record{{Value: []byte(`{"k":"x"}`)}}}}); err != nil && err != io.EOF {
					return err
				}
				resp, err := call.Recv()
				if err == nil && resp.Error != nil {
					err = status.FromProto(resp.Error).Err()
				}
				return err
			}
		},
		"read": func(ctx context.Context) func() error {
			call, err := millracev1.NewLogClient(o.conn).Read(ctx, &millracev1.ReadRequest{Stream: "clicks", Follow: true})
			if err != nil {
				t.Fatal(err)
			}
			return func() error { _, err := call.Recv(); return err }
		},
		"subscribe": func(ctx context.Context) func() error {
			call, err := millracev1.NewSqlClient(o.conn).Subscribe(ctx, &millracev1.SubscribeRequest{View: "totals"})
			if err != nil {
				t.Fatal(err)
			}
			return func() error { _, err := call.Recv(); return err }
		},
	}
	closed, revoked := testRoles(t), testRoles(t)
	revoked.Objects = nil
	gone := testRoles(t)
	gone.Roles = gone.Roles[:1]
	for _, c := range []struct {
		client string
		rules  []*internalv1.Access
		want   codes.Code // under the last rules
	}{
		{basic("ann", "a"), []*internalv1.Access{nil, closed}, codes.OK},
		{basic("ann", "wrong"), []*internalv1.Access{nil, closed}, codes.Unauthenticated},
		{"", []*internalv1.Access{nil, closed}, codes.Unauthenticated},
		{basic("ann", "a"), []*internalv1.Access{nil, closed, revoked}, codes.PermissionDenied},
		{basic("ann", "a"), []*internalv1.Access{closed, gone}, codes.Unauthenticated},
	} {
		for name, start := range open {
			ctx, cancel := context.WithTimeout(as(t.Context(), c.client), time.Minute)
			o.rule(c.rules[0])
			next := start(ctx)
			err := next()
			for _, rules := range c.rules[1:] {
				if err != nil {
					t.Errorf("%s as %q: %v", name, c.client, err)
				}
				o.rule(rules)
				err = o.settled(next, c.want != codes.OK && rules == c.rules[len(c.rules)-1])
			}
			if status.Code(err) != c.want || err != nil && strings.Contains(err.Error(), "internal") {
				t.Errorf("%s as %q: %v, want %s", name, c.client, err, c.want)
			}
			cancel()
			o.rule(nil)
		}
	}
}

// settled appends a record and reads from the call. If ends is true, it repeats that until the call fails.
func (o *authNode) settled(next func() error, ends bool) error {
	for {
		admin, err := ReadAdmin(o.n.cfg.DataDir)
		if err != nil {
			o.t.Fatal(err)
		}
		ctx := as(o.t.Context(), "Bearer "+admin.Token)
		if _, err := millracev1.NewIngestClient(o.conn).Append(ctx, &millracev1.AppendRequest{Stream: "clicks", Records: &millracev1.Records{Records: []*millracev1.Record{{Value: []byte(`{"k":"x"}`)}}}}); err != nil {
			o.t.Fatal(err)
		}
		if err := next(); err != nil || !ends {
			return err
		}
	}
}

// routes requests each HTTP route as several clients.
func (o *authNode) routes(t *testing.T) {
	routes, err := o.n.servers.http.Routes()
	if err != nil {
		t.Error(err)
	}
	jar := map[string]string{} // cookies by name
	ask := func(method, path, client, body string, header ...string) (int, string) {
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+o.at.HTTP+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		if cookie, ok := strings.CutPrefix(client, "cookie "); ok {
			r.AddCookie(&http.Cookie{Name: auth.CookieName, Value: jar[cookie]})
		} else if client != "" {
			r.Header.Set("Authorization", client)
		}
		for i := 0; i < len(header); i += 2 {
			r.Header.Set(header[i], header[i+1])
		}
		resp, err := http.DefaultTransport.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		for _, c := range resp.Cookies() {
			jar[client] = c.Value
			if !c.HttpOnly || c.SameSite != http.SameSiteLaxMode {
				t.Errorf("the cookie is %s", c)
			}
		}
		text, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(text)
	}
	if status, text := ask("GET", "/metrics", "", ""); status != http.StatusOK || !strings.Contains(text, "millrace_") {
		t.Errorf("metrics of an open cluster: %d", status)
	}
	o.rule(testRoles(t))
	defer o.rule(nil)
	// An unauthenticated client gets only a status or a redirect to the login page.
	for pattern, public := range routes {
		method, path, ok := strings.Cut(pattern, " ")
		if !ok {
			method, path = "GET", pattern
		}
		path = regexp.MustCompile(`\{[^}]*\}`).ReplaceAllString(path, "clicks")
		status, text := ask(method, path, "", "")
		switch {
		case public && status == http.StatusOK && len(text) < 200, pattern == "/" && status == http.StatusSeeOther, !public && status == http.StatusUnauthorized:
		default:
			t.Errorf("%s without a login: %d %.80s", pattern, status, text)
		}
	}
	form := []string{"Content-Type", "application/x-www-form-urlencoded"}
	if status, _ := ask("POST", "/login", "ann", "name=ann&password=a", form...); status != http.StatusSeeOther || jar["ann"] == "" {
		t.Errorf("logging in: %d", status)
	}
	if status, _ := ask("POST", "/login", "admin", "name=admin&password=root", form...); status != http.StatusSeeOther || jar["admin"] == "" {
		t.Errorf("logging in: %d", status)
	}
	jar["forged"] = strings.TrimSuffix(jar["admin"], filepath.Ext(jar["admin"])) + filepath.Ext(jar["ann"]) // with another session's signature
	pair := func(name, password string) string {
		return base64.StdEncoding.EncodeToString([]byte(name + ":" + password))
	}
	const record = `{"k":"x"}`
	for _, c := range []struct {
		method, path, client, body string
		want                       int
	}{
		{"GET", "/metrics", basic("eye", "e"), "", 200},
		{"GET", "/metrics", basic("ann", "a"), "", 403},
		{"GET", "/metrics", basic("ann", "wrong"), "", 401},
		{"GET", "/debug/pprof/cmdline", basic("ann", "a"), "", 403},
		{"GET", "/metrics/views/totals", basic("ann", "a"), "", 200},
		{"GET", "/metrics/views/totals", basic("bob", "b"), "", 403},
		{"POST", "/ingest/clicks", basic("ann", "a"), record, 200},
		{"POST", "/ingest/clicks", basic("bob", "b"), record, 403},
		{"POST", "/ingest/orders", basic("ann", "a"), record, 403},
		{"POST", "/ingest/new", basic("ann", "a"), record, 403},
		{"POST", "/clicks/_doc", "ApiKey " + pair("ann", "a"), record, 201},
		{"POST", "/clicks/_doc", "ApiKey " + pair("bob", "b"), record, 403},
		{"POST", "/clicks/_doc", "", record, 401},
		{"POST", "/write", "Token ann:a", "clicks k=\"x\"", 204},
		{"POST", "/write?u=ann&p=a", "", "clicks k=\"x\"", 204},
		{"POST", "/write?u=bob&p=b", "", "clicks k=\"x\"", 403},
		{"POST", "/ingest/clicks?u=ann&p=a", "", record, 401},
		{"GET", "/subjects/clicks-value/versions", basic("ann", "a"), "", 404},
		{"GET", "/subjects/clicks-value/versions", basic("bob", "b"), "", 403},
		{"POST", "/subjects/clicks-value/versions", basic("ann", "a"), `{"schema":"\"string\""}`, 200},
		{"POST", "/subjects/orders-value/versions", basic("ann", "a"), `{"schema":"\"string\""}`, 403},
		{"PUT", "/config", basic("ann", "a"), `{"compatibility":"NONE"}`, 403},
		{"DELETE", "/subjects/clicks-value", basic("ann", "a"), "", 403},
		{"GET", "/streams/clicks", "cookie ann", "", 200},
		{"GET", "/streams/orders", "cookie ann", "", 404},
		{"GET", "/views/totals", "cookie ann", "", 200},
		{"GET", "/cluster", "cookie ann", "", 403},
		{"GET", "/cluster", "cookie admin", "", 200},
		{"GET", "/cluster", "cookie forged", "", 303},
		{"GET", "/cluster", "cookie nobody", "", 303},
		{"GET", "/", "cookie ann", "", 200},
		{"GET", "/views/totals", basic("bob", "b"), "", 403},
	} {
		if status, text := ask(c.method, c.path, c.client, c.body); status != c.want {
			t.Errorf("%s %s as %q: %d, want %d: %.300s", c.method, c.path, c.client, status, c.want, text)
		}
	}
	fired := testRoles(t)
	fired.Roles = fired.Roles[:1]
	o.rule(fired)
	if status, _ := ask("GET", "/", "cookie ann", ""); status != http.StatusSeeOther {
		t.Errorf("the cookie of a role that is gone: %d", status)
	}
}
