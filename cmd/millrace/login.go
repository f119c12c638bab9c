package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/spf13/cobra"
	"golang.org/x/oauth2"

	"github.com/millrace/millrace/service/sso"
)

// loginTimeout is how long a person may take to log in at an identity provider.
const loginTimeout = 10 * time.Minute

// loginOptions are the flags of millrace login.
type loginOptions struct {
	target
	provider string
	device   bool
	port     int
}

func (a *app) loginCommand() *cobra.Command {
	var o loginOptions
	c := &cobra.Command{
		Use: "login CONSOLE_URL", Short: "Log in through the cluster's identity provider", Args: cobra.ExactArgs(1),
		Long:    "Logs in with OpenID Connect, and saves the tokens for the commands that have the same --addr and no other credentials.",
		Example: "  millrace login https://db1:7080 --addr db1 --certs ./certs",
		RunE:    func(c *cobra.Command, args []string) error { return o.run(c.Context(), args[0], c.ErrOrStderr()) },
	}
	savedLoginFlag(c, &o.nodes)
	c.Flags().StringVar(&o.certs, "certs", "", "directory with ca.crt for TLS (default $"+certsEnv+")")
	c.Flags().StringVar(&o.provider, "provider", "", "name of the identity provider, if the cluster has several")
	c.Flags().BoolVar(&o.device, "device", false, "log in with a code, in a browser on any machine")
	c.Flags().IntVar(&o.port, "port", 0, "port on 127.0.0.1 to which the browser returns (default: any free one)")
	return c
}

func (o *loginOptions) run(ctx context.Context, console string, out io.Writer) error {
	ctx, cancel := context.WithTimeout(oidc.ClientContext(ctx, sso.NewClient(nil)), loginTimeout)
	defer cancel()
	path, err := savedLoginPath(o.nodes)
	if err != nil {
		return err
	}
	offer, err := o.offer(console)
	if err != nil {
		return err
	}
	provider, err := oidc.NewProvider(ctx, offer.Issuer)
	if err != nil {
		return fmt.Errorf("cannot read the OpenID configuration of %s: %w", offer.Issuer, err)
	}
	login := &savedLogin{path: path, Config: oauth2.Config{ClientID: offer.ClientID, ClientSecret: offer.ClientSecret, Endpoint: provider.Endpoint(), Scopes: offer.Scopes}}
	login.Config.Endpoint.AuthStyle = oauth2.AuthStyleInParams // most public clients have no secret
	tokens, err := o.authorize(ctx, login.Config, offer.Issuer, out)
	if err != nil {
		return err
	}
	if err := login.save(tokens); err != nil {
		return err
	}
	c, err := connect(ctx, o.target) // the cluster may have no role for the user
	if err != nil {
		return errors.Join(err, os.Remove(path))
	}
	fmt.Fprintln(out, "logged in")
	return c.Close()
}

// offer asks the console for the provider to use.
func (o *loginOptions) offer(console string) (sso.Offer, error) {
	roots, _ := x509.SystemCertPool() // without any, only the cluster's own authority is trusted
	if dir := orEnv(o.certs, certsEnv); dir != "" {
		authority, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
		if err != nil {
			return sso.Offer{}, err
		}
		roots = cmp.Or(roots, x509.NewCertPool())
		roots.AppendCertsFromPEM(authority)
	}
	resp, err := sso.NewClient(roots).Get(strings.TrimSuffix(console, "/") + "/login/providers")
	if err != nil {
		return sso.Offer{}, err
	}
	defer resp.Body.Close()
	var offers []sso.Offer
	if json.NewDecoder(resp.Body).Decode(&offers) != nil {
		return sso.Offer{}, fmt.Errorf("%s did not list identity providers (status %d); use the URL of the console", console, resp.StatusCode)
	}
	offers = slices.DeleteFunc(offers, func(p sso.Offer) bool { return p.ClientID == "" || cmp.Or(o.provider, p.Name) != p.Name })
	switch len(offers) {
	case 0:
		return sso.Offer{}, errors.New("the cluster has no such identity provider with the option cli_client_id")
	case 1:
		return offers[0], nil
	}
	return sso.Offer{}, usagef("the cluster has several identity providers; choose one with --provider, such as %q", offers[0].Name)
}

// authorize runs the device flow, or the authorization code flow with a redirect to the loopback interface. Both use PKCE.
func (o *loginOptions) authorize(ctx context.Context, config oauth2.Config, issuer string, out io.Writer) (*oauth2.Token, error) {
	state, verifier := rand.Text(), oauth2.GenerateVerifier()
	if o.device {
		device, err := config.DeviceAuth(ctx, oauth2.S256ChallengeOption(verifier))
		if err != nil {
			return nil, err
		}
		fmt.Fprintf(out, "Open this page, and confirm the code %s:\n%s\n", device.UserCode, cmp.Or(device.VerificationURIComplete, device.VerificationURI))
		return config.DeviceAccessToken(ctx, device, oauth2.VerifierOption(verifier))
	}
	listener, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(o.port))
	if err != nil {
		return nil, err
	}
	config.RedirectURL = "http://" + listener.Addr().String() + "/callback"
	fmt.Fprintf(out, "Open this page in a browser on this machine:\n%s\n", config.AuthCodeURL(state, oauth2.S256ChallengeOption(verifier)))
	code, err := sso.Code(awaitBrowser(ctx, listener, state), state, issuer)
	if err := cmp.Or(ctx.Err(), err); err != nil {
		return nil, err
	}
	return config.Exchange(ctx, code, oauth2.VerifierOption(verifier))
}

// awaitBrowser returns the parameters of the first request with a state, or nil when ctx ends.
func awaitBrowser(ctx context.Context, listener net.Listener, state string) url.Values {
	answers := make(chan url.Values, 1)
	server := &http.Server{ReadHeaderTimeout: time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("state") != state {
			http.NotFound(w, r)
			return
		}
		fmt.Fprintln(w, "You can close this page and return to the terminal.")
		select {
		case answers <- r.URL.Query():
		default:
		}
	})}
	go server.Serve(listener)
	defer server.Shutdown(ctx)
	select {
	case answer := <-answers:
		return answer
	case <-ctx.Done():
		return nil
	}
}
