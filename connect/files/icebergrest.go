package files

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/objstore"
)

// CatalogOptions are the connection options for an Iceberg REST catalog.
var CatalogOptions = []connect.Option{
	{Name: "catalog_url", Aliases: []string{"catalog.uri", "catalog_uri"}, Help: "the address of an Iceberg REST catalog, such as https://catalog:8181/api/catalog"},
	{Name: "catalog_warehouse", Aliases: []string{"warehouse"}, Unused: connect.UnusedWithout("catalog_url"), Help: "the warehouse in that catalog"},
	{Name: "catalog_token", Aliases: []string{"catalog.token"}, Secret: true, Unused: connect.UnusedWithout("catalog_url"), Help: "a bearer token for the catalog"},
	{Name: "catalog_client_id", Unused: connect.UnusedWithout("catalog_url"), Help: "the OAuth 2.0 client that obtains tokens for the catalog"},
	{Name: "catalog_client_secret", Secret: true, Unused: connect.UnusedWithout("catalog_url"), Help: "the secret of that client"},
	{Name: "catalog_scope", Aliases: []string{"catalog.scope"}, Default: "catalog", Unused: connect.UnusedWithout("catalog_client_id"), Help: "the OAuth 2.0 scope"},
	{Name: "catalog_token_url", Unused: connect.UnusedWithout("catalog_client_id"), Help: "the OAuth 2.0 token endpoint, if it is not the catalog's own"},
	{Name: "ca", Aliases: []string{"ca_certificate"}, Help: "the CA certificates (PEM) of the S3 server and the catalog, if the system does not trust them"},
}

// TrustedRoots returns the system's certificates and those of the option ca, or nil without that option. Both are trusted, because often only one of
// the store, the catalog and the token endpoint is private.
func TrustedRoots(o connect.Options) (*x509.CertPool, error) {
	if !o.Has("ca") {
		return nil, nil
	}
	roots, err := x509.SystemCertPool()
	if err != nil { // a minimal container has none
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM([]byte(o.Text("ca"))) {
		return nil, &connect.OptionError{Option: "ca", Message: "option ca contains no certificate", Hint: "to read a PEM file, use CREATE SECRET ca FROM FILE '...' and ca = SECRET ca"}
	}
	return roots, nil
}

// restTimeout bounds one request to a catalog.
const restTimeout = 2 * time.Minute

// restClient calls an Iceberg REST catalog.
type restClient struct {
	options connect.Options
	http    *http.Client
	base    string // ends with /v1, or with the catalog's prefix after it
	token   string
}

// CheckCatalog authenticates to the connection's catalog, if it has one.
func CheckCatalog(ctx context.Context, o connect.Options) error {
	if !o.Has("catalog_url") {
		return nil
	}
	c, err := dialCatalog(ctx, o)
	if err == nil {
		c.http.CloseIdleConnections()
	}
	return err
}

func dialCatalog(ctx context.Context, o connect.Options) (*restClient, error) {
	u, err := url.Parse(o.Text("catalog_url"))
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.User != nil || u.RawQuery != "" {
		return nil, &connect.OptionError{Option: "catalog_url", Message: "catalog_url is not an HTTP address", Hint: "write catalog_url = 'https://host:port/path'"}
	}
	if o.Has("catalog_client_id") != o.Has("catalog_client_secret") {
		return nil, &connect.OptionError{Option: "catalog_client_id", Message: "catalog_client_id and catalog_client_secret must be set together"}
	}
	roots, err := TrustedRoots(o)
	if err != nil {
		return nil, err
	}
	c := &restClient{options: o, base: strings.TrimSuffix(strings.TrimRight(u.String(), "/"), "/v1") + "/v1", token: o.Text("catalog_token"), http: &http.Client{
		Timeout: restTimeout, Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, IdleConnTimeout: time.Minute, TLSClientConfig: &tls.Config{RootCAs: roots}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	route := "/config"
	if o.Has("catalog_warehouse") {
		route += "?warehouse=" + url.QueryEscape(o.Text("catalog_warehouse"))
	}
	var config struct{ Defaults, Overrides map[string]string }
	if err := c.call(ctx, http.MethodGet, route, nil, &config); err != nil {
		c.http.CloseIdleConnections()
		return nil, err
	}
	if prefix := cmp.Or(config.Overrides["prefix"], config.Defaults["prefix"]); prefix != "" {
		c.base += "/" + strings.Trim(prefix, "/")
	}
	return c, nil
}

// restError is a response with an error status.
type restError struct {
	status int
	text   string
}

func (e *restError) Error() string { return fmt.Sprintf("HTTP status %d: %.500s", e.status, e.text) }

func statusOf(err error) int {
	if e, ok := errors.AsType[*restError](err); ok {
		return e.status
	}
	return 0
}

// statusTokenExpired is what the catalog's specification allows instead of 401 for an expired token.
const statusTokenExpired = 419

func unauthenticated(err error) bool {
	return statusOf(err) == http.StatusUnauthorized || statusOf(err) == statusTokenExpired
}

// call sends in and receives out as JSON. Either may be nil.
func (c *restClient) call(ctx context.Context, method, route string, in, out any) error {
	return c.callWith(ctx, "", method, route, in, out)
}

// callWith is call with a table's own token, unless that is empty.
func (c *restClient) callWith(ctx context.Context, token, method, route string, in, out any) error {
	var body []byte
	var err error
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	if token != "" {
		// If this token has expired, the connection's own credentials may still be accepted.
		if err = c.send(ctx, token, method, c.base+route, "application/json", body, out); !unauthenticated(err) {
			return err
		}
	}
	renewable := c.options.Has("catalog_client_id")
	if c.token != "" || !renewable {
		err = c.send(ctx, c.token, method, c.base+route, "application/json", body, out)
		if !renewable || !unauthenticated(err) {
			return err
		}
	}
	if err := c.authenticate(ctx); err != nil {
		return err
	}
	return c.send(ctx, c.token, method, c.base+route, "application/json", body, out)
}

func (c *restClient) authenticate(ctx context.Context) error {
	o := c.options
	form := url.Values{
		"grant_type": {"client_credentials"}, "client_id": {o.Text("catalog_client_id")}, "client_secret": {o.Text("catalog_client_secret")}, "scope": {o.Text("catalog_scope")},
	}
	endpoint := cmp.Or(o.Text("catalog_token_url"), strings.TrimSuffix(strings.TrimRight(o.Text("catalog_url"), "/"), "/v1")+"/v1/oauth/tokens")
	var response struct {
		Token string `json:"access_token"`
	}
	c.token = ""
	err := c.send(ctx, "", http.MethodPost, endpoint, "application/x-www-form-urlencoded", []byte(form.Encode()), &response)
	if err != nil { // flattened, so that callers do not mistake the status for that of their own request
		return fault.New(fault.KindOf(err), "obtaining a token with catalog_client_id failed: %v", err)
	}
	c.token = response.Token
	return nil
}

func (c *restClient) send(ctx context.Context, token, method, address, contentType string, body []byte, out any) error {
	req, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return fault.Wrap(fault.Invalid, err, "the catalog's address")
	}
	req.Header.Set("Content-Type", contentType)
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return connect.Outage(err, "the catalog is unreachable")
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxMetadata))
	if err != nil {
		return connect.Outage(err, "reading the catalog's response")
	}
	if resp.StatusCode < http.StatusMultipleChoices {
		connect.Advanced(ctx)
		if out != nil && json.Unmarshal(text, out) != nil {
			return fault.New(fault.Invalid, "the response of %s is not that of an Iceberg REST catalog", address)
		}
		return nil
	}
	var reason struct{ Error struct{ Message string } }
	_ = json.Unmarshal(text, &reason) // other formats are shown as they are
	err = &restError{resp.StatusCode, connect.ValidText(cmp.Or(reason.Error.Message, string(text)))}
	if s := resp.StatusCode; s >= http.StatusInternalServerError || s == http.StatusTooManyRequests || s == http.StatusRequestTimeout {
		return connect.Outage(err, "%s %s failed", method, address)
	}
	return fault.Wrap(fault.Invalid, err, "%s %s was refused", method, address)
}

// restCatalog is one table in a REST catalog.
type restCatalog struct {
	client    *restClient
	namespace []string
	name      string
	location  string // for a new table; empty lets the catalog choose
	token     string // for commits, if the last load returned one
}

func newRESTCatalog(ctx context.Context, o connect.Options) (*restCatalog, error) {
	parts := strings.Split(o.Text("table"), ".")
	if len(parts) < 2 || slices.ContainsFunc(parts, func(p string) bool { return p == "" || strings.ContainsRune(p, '\x1f') }) {
		return nil, &connect.OptionError{Option: "table", Message: "the table's name must include its namespace", Hint: "write table = 'namespace.name'"}
	}
	client, err := dialCatalog(ctx, o)
	return &restCatalog{client: client, namespace: parts[:len(parts)-1], name: parts[len(parts)-1]}, err
}

func (c *restCatalog) tables() string {
	return "/namespaces/" + url.PathEscape(strings.Join(c.namespace, "\x1f")) + "/tables"
}

func (c *restCatalog) table() string { return c.tables() + "/" + url.PathEscape(c.name) }

func (c *restCatalog) load(ctx context.Context) (*tableMetadata, error) {
	var response struct {
		Metadata tableMetadata
		Config   struct{ Token string }
	}
	err := c.client.call(ctx, http.MethodGet, c.table(), nil, &response)
	if statusOf(err) == http.StatusNotFound {
		return nil, objstore.ErrMissing
	}
	c.token = response.Config.Token
	return &response.Metadata, err
}

func (c *restCatalog) create(ctx context.Context, shapes []*shape, spec partitionSpec) error {
	request := map[string]any{"name": c.name, "schema": icebergSchema(shapes), "partition-spec": spec, "properties": map[string]string{"format-version": "2"}}
	if c.location != "" {
		request["location"] = c.location
	}
	err := c.client.call(ctx, http.MethodPost, c.tables(), request, nil)
	if statusOf(err) == http.StatusNotFound {
		if err = c.createNamespace(ctx, c.namespace); err == nil {
			err = c.client.call(ctx, http.MethodPost, c.tables(), request, nil)
		}
	}
	if statusOf(err) == http.StatusConflict {
		return objstore.ErrExists
	}
	return err
}

// createNamespace creates the parents only if the catalog requires them, because the sink may lack the privileges for existing ones.
func (c *restCatalog) createNamespace(ctx context.Context, namespace []string) error {
	request := map[string]any{"namespace": namespace, "properties": map[string]string{}}
	err := c.client.call(ctx, http.MethodPost, "/namespaces", request, nil)
	if s := statusOf(err); len(namespace) > 1 && (s == http.StatusNotFound || s == http.StatusBadRequest) {
		if err = c.createNamespace(ctx, namespace[:len(namespace)-1]); err == nil {
			err = c.client.call(ctx, http.MethodPost, "/namespaces", request, nil)
		}
	}
	if statusOf(err) == http.StatusConflict {
		return nil
	}
	return err
}

func (c *restCatalog) commit(ctx context.Context, base *tableMetadata, u *tableUpdate) error {
	var head *int64
	if current := base.current(); current != nil {
		head = &current.ID
	}
	// A catalog cannot assert a property. Asserting the branch's head, also for updates of properties alone, keeps a stale writer from setting the tick back
	// across a snapshot.
	requirements := []map[string]any{
		{"type": "assert-table-uuid", "uuid": base.UUID},
		{"type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": head},
		{"type": "assert-current-schema-id", "current-schema-id": base.SchemaID},
		{"type": "assert-default-spec-id", "default-spec-id": base.SpecID},
	}
	updates := []map[string]any{{"action": "set-properties", "updates": u.set}}
	if len(u.remove) > 0 {
		updates = append(updates, map[string]any{"action": "remove-properties", "removals": u.remove})
	}
	if u.snapshot != nil {
		ref := base.mainRef(u.snapshot.ID)
		ref["action"], ref["ref-name"] = "set-snapshot-ref", "main"
		updates = append(updates, map[string]any{"action": "add-snapshot", "snapshot": u.snapshot}, ref)
	}
	for _, id := range u.expiredIDs() { // servers built on Iceberg before 1.9 accept only one ID per update
		updates = append(updates, map[string]any{"action": "remove-snapshots", "snapshot-ids": []int64{id}})
	}
	request := map[string]any{"identifier": map[string]any{"namespace": c.namespace, "name": c.name}, "requirements": requirements, "updates": updates}
	err := c.client.callWith(ctx, c.token, http.MethodPost, c.table(), request, nil)
	if statusOf(err) == http.StatusBadRequest && u.snapshot != nil { // Iceberg up to 1.10 answers so if another branch has used the sequence number
		if now, loadErr := c.load(ctx); connect.IsOutage(loadErr) {
			return loadErr
		} else if loadErr == nil && now.LastSequence != base.LastSequence {
			return objstore.ErrExists
		}
	}
	if statusOf(err) == http.StatusConflict {
		return objstore.ErrExists
	}
	return err
}
