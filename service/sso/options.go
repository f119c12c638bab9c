// Package sso verifies the JSON Web Tokens of identity providers, and is their OpenID Connect client for the console.
//
// It contacts only addresses that a superuser has configured, or that such a provider's metadata names. A token never chooses an address or a key.
package sso

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

var (
	plainOptions  = []string{"issuer", "audience", "jwks_url", "role_claim", "user_claim", "client_id", "cli_client_id", "cli_client_secret", "scopes", "console_url", "console_session"}
	secretOptions = []string{"key", "client_secret", "ca"}
)

// maxSession bounds the option console_session.
const maxSession = 24 * time.Hour

func invalid(format string, args ...any) error {
	return fault.SQL(fault.Invalid, "22023", format, args...)
}

// Validate checks the options of a provider, and that its tokens cannot be mistaken for those of another one.
func Validate(def *internalv1.IdentityProvider, others []*internalv1.IdentityProvider) error {
	if err := checkNames(def); err != nil {
		return err
	}
	o, hasKey := def.Options, def.Secrets["key"] != ""
	switch life, err := time.ParseDuration(cmp.Or(o["console_session"], "1h")); {
	case o["issuer"] == "" || len(audiences(def)) == 0:
		return invalid("an identity provider needs the option issuer, and audience or client_id")
	case hasKey && o["jwks_url"] != "":
		return invalid("specify either key or jwks_url")
	case err != nil || life <= 0 || life > maxSession:
		return invalid("console_session must be a duration such as '8h', of at most 24 hours")
	}
	addresses := []string{o["jwks_url"], o["console_url"]}
	if !hasKey && o["jwks_url"] == "" || o["client_id"]+o["cli_client_id"] != "" {
		addresses = append(addresses, o["issuer"])
	}
	for _, address := range addresses {
		if err := CheckURL(address); err != nil && address != "" {
			return err
		}
	}
	for _, other := range others {
		if other.Name != def.Name && accepts(other, o["issuer"], audiences(def)) {
			return invalid("identity provider %q has the same issuer and audience", other.Name)
		}
	}
	return nil
}

func checkNames(def *internalv1.IdentityProvider) error {
	for _, name := range slices.Sorted(maps.Keys(def.Options)) {
		if slices.Contains(secretOptions, name) {
			return invalid("option %q must name a secret: %[1]s = SECRET name", name)
		}
		if !slices.Contains(plainOptions, name) {
			return invalid("unknown option %q; the options are %s", name, strings.Join(slices.Concat(plainOptions, secretOptions), ", "))
		}
	}
	for name := range def.Secrets {
		if !slices.Contains(secretOptions, name) {
			return invalid("option %q cannot be a secret; only %s can", name, strings.Join(secretOptions, ", "))
		}
	}
	return nil
}

// CheckURL rejects an address to which keys or tokens would travel unencrypted over a network.
func CheckURL(address string) error {
	u, err := url.Parse(address)
	if err == nil && u.Host != "" && (u.Scheme == "https" || u.Scheme == "http" && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())) {
		return nil
	}
	return invalid("%q must be an https URL, or an http URL of this machine", address)
}

// audiences returns the values of aud for which a provider's tokens are accepted.
func audiences(def *internalv1.IdentityProvider) []string {
	return words(def.Options["audience"] + " " + def.Options["client_id"] + " " + def.Options["cli_client_id"])
}

func accepts(def *internalv1.IdentityProvider, issuer string, audience []string) bool {
	return def.Options["issuer"] == issuer && slices.ContainsFunc(audiences(def), jwt.Audience(audience).Contains)
}

// Scopes returns the scopes that a login requests.
func Scopes(def *internalv1.IdentityProvider) []string {
	return append([]string{"openid"}, slices.DeleteFunc(words(cmp.Or(def.Options["scopes"], "profile email")), func(s string) bool { return s == "openid" })...)
}

func words(list string) []string { return strings.Fields(strings.ReplaceAll(list, ",", " ")) }

// Definition returns the statement that creates a provider, given the names of its mappings' roles.
func Definition(def *internalv1.IdentityProvider, roles []string) string {
	var options, mappings []string
	for _, name := range slices.Concat(plainOptions, secretOptions) {
		if value := def.Options[name]; value != "" {
			options = append(options, name+" = "+syntax.LiteralText(value))
		} else if secret := def.Secrets[name]; secret != "" {
			options = append(options, name+" = SECRET "+syntax.NameText(secret))
		}
	}
	for i, m := range def.Mappings {
		value := "ALL"
		if m.Value != "" {
			value = syntax.LiteralText(m.Value)
		}
		mappings = append(mappings, value+" TO "+syntax.NameText(roles[i]))
	}
	return fmt.Sprintf("CREATE IDENTITY PROVIDER %s WITH (%s) MAP %s", syntax.NameText(def.Name), strings.Join(options, ", "), strings.Join(mappings, ", "))
}
