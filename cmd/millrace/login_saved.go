package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/spf13/cobra"
	"golang.org/x/oauth2"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/service/sso"
)

// renewBefore is how long before its expiry a saved token is renewed, unless that is more than half of its life.
const renewBefore = time.Minute

// savedLogin is the file of millrace login for one cluster.
type savedLogin struct {
	Config                oauth2.Config
	IDToken, RefreshToken string
	Renew, Expires        time.Time

	mu   sync.Mutex
	path string
}

func savedLoginFlag(c *cobra.Command, nodes *[]string) {
	c.Flags().StringSliceVar(nodes, "addr", nil, "gRPC addresses that the login is for (default "+defaultAddr+", or $"+addrEnv+")")
}

// savedLoginPath names the file after the addresses, so that a token is never sent to another cluster.
func savedLoginPath(nodes []string) (string, error) {
	addrs, err := addresses(nodes)
	dir, noHome := os.UserConfigDir()
	slices.Sort(addrs)
	sum := sha256.Sum256([]byte(strings.Join(addrs, ",")))
	return filepath.Join(dir, "millrace", fmt.Sprintf("login-%x.json", sum[:16])), cmp.Or(err, noHome)
}

// findLogin returns the saved login for some addresses, or nil.
func findLogin(nodes []string) *savedLogin {
	path, err := savedLoginPath(nodes)
	if _, missing := os.Stat(path); err != nil || missing != nil {
		return nil
	}
	return &savedLogin{path: path}
}

// token returns the ID token, which it renews if necessary.
func (l *savedLogin) token() (string, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Now().Before(l.Renew) {
		return l.IDToken, nil
	}
	content, err := os.ReadFile(l.path) // another process may have used up the refresh token
	if err = cmp.Or(err, json.Unmarshal(content, l)); err == nil && time.Now().After(l.Renew) {
		var tokens *oauth2.Token
		if tokens, err = l.Config.TokenSource(oidc.ClientContext(context.Background(), sso.NewClient(nil)), &oauth2.Token{RefreshToken: l.RefreshToken}).Token(); err == nil {
			err = l.save(tokens)
		}
	}
	if err != nil && time.Now().After(l.Expires) {
		return "", fault.Wrap(fault.Unauthenticated, err, "run millrace login or millrace logout, because the saved login cannot be renewed")
	} else if err != nil {
		l.Renew = l.Expires
	}
	return l.IDToken, nil
}

// save replaces the file. The cluster verifies the token; this only reads its expiry.
func (l *savedLogin) save(tokens *oauth2.Token) error {
	text, _ := tokens.Extra("id_token").(string)
	var claims jwt.Claims
	if token, err := jwt.ParseSigned(text, sso.Algorithms); err != nil || token.UnsafeClaimsWithoutVerification(&claims) != nil {
		return errors.New("the identity provider has issued no signed ID token")
	}
	l.IDToken, l.RefreshToken, l.Expires = text, tokens.RefreshToken, claims.Expiry.Time()
	l.Renew = l.Expires.Add(-min(renewBefore, time.Until(l.Expires)/2))
	if err := os.MkdirAll(filepath.Dir(l.path), 0o700); err != nil {
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(l.path), "login")
	if err != nil {
		return err
	}
	if err := cmp.Or(json.NewEncoder(file).Encode(l), file.Close()); err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	return os.Rename(file.Name(), l.path)
}

// savedLoginCommand returns a command that works on a saved login.
func savedLoginCommand(name, short string, run func(*cobra.Command, *savedLogin) error) *cobra.Command {
	var nodes []string
	c := &cobra.Command{Use: name, Short: short, Example: "  millrace " + name + " --addr db1", Args: cobra.NoArgs, RunE: func(c *cobra.Command, _ []string) error {
		if login := findLogin(nodes); login != nil {
			return run(c, login)
		}
		return errors.New("there is no saved login for this --addr; millrace login creates one")
	}}
	savedLoginFlag(c, &nodes)
	return c
}

func (a *app) logoutCommand() *cobra.Command {
	return savedLoginCommand("logout", "Delete the tokens that millrace login has saved", func(_ *cobra.Command, l *savedLogin) error { return os.Remove(l.path) })
}

func (a *app) tokenCommand() *cobra.Command {
	return savedLoginCommand("token", "Print a current token of millrace login, for psql and other clients", func(c *cobra.Command, l *savedLogin) error {
		token, err := l.token()
		if err == nil {
			_, err = fmt.Fprintln(c.OutOrStdout(), token)
		}
		return err
	})
}
