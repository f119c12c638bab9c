package sso

import (
	"cmp"
	"context"
	"crypto/rand"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/proto/internalv1"
)

// CallbackPath is the page of the console to which a provider returns the browser.
const CallbackPath = "/login/callback"

// Attempt is a login by the authorization code flow with PKCE. The browser keeps it in a signed cookie, so that any node can complete it.
type Attempt struct {
	Provider, State, Nonce, Verifier string
	Origin                           string // of the console, as the browser has reached it
}

// Begin returns a new attempt, and the provider's page for it.
func (v *Verifier) Begin(ctx context.Context, provider, origin string) (Attempt, string, error) {
	a := Attempt{Provider: provider, State: rand.Text(), Nonce: rand.Text(), Verifier: oauth2.GenerateVerifier(), Origin: origin}
	_, config, err := v.configure(ctx, a)
	if err != nil {
		return a, "", err
	}
	return a, config.AuthCodeURL(a.State, oidc.Nonce(a.Nonce), oauth2.S256ChallengeOption(a.Verifier)), nil
}

func (v *Verifier) configure(ctx context.Context, a Attempt) (*provider, *oauth2.Config, error) {
	p := v.find(func(def *internalv1.IdentityProvider) bool {
		return def.Name == a.Provider && def.Options["client_id"] != ""
	})
	if p == nil {
		return nil, nil, refuse("there is no identity provider %.100q with a client_id", a.Provider)
	}
	began := time.Now()
	set := p.current(ctx)
	if set.err != nil {
		set = p.since(ctx, began)
	}
	secret, err := p.secret("client_secret")
	if err != nil || set.err != nil {
		return nil, nil, errUnreachable
	}
	origin := strings.TrimSuffix(cmp.Or(p.def.Options["console_url"], a.Origin), "/")
	return p, &oauth2.Config{ClientID: p.def.Options["client_id"], ClientSecret: secret, Endpoint: set.endpoint, RedirectURL: origin + CallbackPath, Scopes: Scopes(p.def)}, nil
}

// Finish is like Verify for the parameters with which the browser has returned. The user expires when its console session should.
func (v *Verifier) Finish(ctx context.Context, a Attempt, answer url.Values) (*access.User, uint64, error) {
	p, config, err := v.configure(ctx, a)
	if err != nil {
		return nil, 0, err
	}
	code, err := Code(answer, a.State, p.def.Options["issuer"])
	if err != nil {
		return nil, 0, err
	}
	client, err := p.client()
	if err != nil {
		return nil, 0, errUnreachable
	}
	tokens, err := config.Exchange(oidc.ClientContext(ctx, client), code, oauth2.VerifierOption(a.Verifier))
	if err != nil {
		return nil, 0, refuse("the identity provider did not issue a token: %.300v", err)
	}
	text, _ := tokens.Extra("id_token").(string)
	user, role, err := v.Verify(ctx, text)
	if err != nil {
		return user, 0, err
	}
	if user.Provider != p.def.Id || !slices.Equal(values(user.Claim("nonce")), []string{a.Nonce}) || !slices.Contains(values(user.Claim("aud")), config.ClientID) {
		return nil, 0, refuse("the ID token was issued for another login")
	}
	if life, err := time.ParseDuration(p.def.Options["console_session"]); err == nil {
		user.Expires = v.Applied.Policy().Time().Add(life).UnixMicro()
	}
	user.Expires = min(user.Expires, v.Applied.Policy().Time().Add(maxSession).UnixMicro())
	return user, role, nil
}

// Code returns the authorization code in a provider's answer to the request with a state.
func Code(answer url.Values, state, issuer string) (string, error) {
	switch {
	case answer.Get("state") != state || cmp.Or(answer.Get("iss"), issuer) != issuer:
		return "", refuse("the identity provider's answer belongs to another login; try again")
	case answer.Has("error"):
		return "", refuse("the identity provider refused the login: %.300q", cmp.Or(answer.Get("error_description"), answer.Get("error")))
	}
	return answer.Get("code"), nil
}

// Offer is what a client that has not logged in may know of a provider.
type Offer struct {
	Name         string   `json:"name"`
	Issuer       string   `json:"issuer"`
	Console      bool     `json:"console"`
	ClientID     string   `json:"cli_client_id,omitempty"`
	ClientSecret string   `json:"cli_client_secret,omitempty"` // of a desktop client, which cannot keep it confidential
	Scopes       []string `json:"scopes"`
}

// Offers lists the providers through which people can log in.
func Offers(p *access.Policy) []Offer {
	offers := []Offer{}
	for _, def := range p.Providers() {
		if o := def.Options; o["client_id"]+o["cli_client_id"] != "" {
			offers = append(offers, Offer{def.Name, o["issuer"], o["client_id"] != "", o["cli_client_id"], o["cli_client_secret"], Scopes(def)})
		}
	}
	return offers
}
