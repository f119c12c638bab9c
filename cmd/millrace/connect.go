package main

import (
	"context"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/certs"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/node"
)

const (
	defaultAddr = "127.0.0.1:7070"
	defaultPort = "7070"
	addrEnv     = "MILLRACE_ADDR" // taken where --addr isn't given, and the following likewise

	certsEnv    = "MILLRACE_CERTS"
	userEnv     = "MILLRACE_USER"
	passwordEnv = "MILLRACE_PASSWORD"
	tokenEnv    = "MILLRACE_TOKEN"
)

// target is the cluster that a command is for, and how it logs in there.
type target struct {
	nodes        []string // empty: the default
	certs        string
	user         string
	passwordFile string
	tokenFile    string
	insecure     bool
	data         string // of a node on this machine
	password     string // that somebody has typed
}

// addrFlag adds --addr and the flags for a login, and returns where their values will be.
func addrFlag(c *cobra.Command) *target {
	t := &target{}
	c.Flags().StringSliceVar(&t.nodes, "addr", nil, "gRPC address of any node; repeat the flag or use commas to list alternatives (default "+defaultAddr+", or $"+addrEnv+")")
	t.loginFlags(c)
	return t
}

// loginFlags adds the flags for a login. A command whose --data is something else has it before.
func (t *target) loginFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&t.certs, "certs", "", "directory with ca.crt for TLS and an optional client certificate, as created by millrace certs (default $"+certsEnv+")")
	f.StringVar(&t.user, "user", "", "role to log in as; prompts for the password unless --password-file or $"+passwordEnv+" is set (default $"+userEnv+")")
	f.StringVar(&t.passwordFile, "password-file", "", "file whose first line is the password")
	f.StringVar(&t.tokenFile, "token-file", "", "file with a token to log in with instead of a role and password (default: the token in $"+tokenEnv+")")
	f.BoolVar(&t.insecure, "insecure", false, "allow sending the password or token to another machine without TLS, where it can be intercepted")
	if f.Lookup("data") == nil {
		f.StringVar(&t.data, "data", "", "data directory of a running node; logs in to that node as a superuser, and requires read access to the directory")
	}
}

// addresses returns the nodes to try, in order.
func addresses(given []string) ([]string, error) {
	if len(given) == 0 {
		given = strings.FieldsFunc(os.Getenv(addrEnv), func(r rune) bool { return r == ',' || r == ' ' })
	}
	if len(given) == 0 {
		return []string{defaultAddr}, nil
	}
	var out []string
	for _, a := range given {
		a = strings.TrimSpace(a)
		if !strings.Contains(a, ":") {
			a = net.JoinHostPort(a, defaultPort)
		}
		host, port, err := net.SplitHostPort(a)
		if err != nil {
			return nil, usagef("--addr %q: expected HOST:PORT", a)
		}
		if _, err := net.LookupPort("tcp", port); err != nil || port == "" || port == "0" {
			return nil, usagef("--addr %q: %q is not a port", a, port)
		}
		if host == "" {
			a = net.JoinHostPort("127.0.0.1", port)
		}
		out = append(out, a)
	}
	return out, nil
}

// logIn returns the options of a client that logs in as the flags say, or else the environment. asks tells that there is a name and no password yet.
func (t target) logIn() (opts []client.Option, asks bool, err error) {
	dir, user, password := orEnv(t.certs, certsEnv), orEnv(t.user, userEnv), orEnv(t.password, passwordEnv)
	token := os.Getenv(tokenEnv)
	if t.user != "" || t.passwordFile != "" {
		token = "" // flags are nearer than the environment
	}
	switch {
	case t.tokenFile != "" && (t.passwordFile != "" || t.user != ""):
		return nil, false, usagef("specify either --token-file or --user with a password, not both")
	case t.passwordFile != "" && user == "":
		return nil, false, usagef("--password-file requires --user")
	case dir != "":
		opts = append(opts, client.WithCertificatesOf(dir, user))
	}
	if t.insecure {
		opts = append(opts, client.WithPlaintextLogin())
	}
	switch {
	case t.tokenFile != "":
		opts = append(opts, client.WithTokenFile(t.tokenFile))
	case token != "":
		opts = append(opts, client.WithToken(token))
	case t.passwordFile != "":
		opts = append(opts, client.WithPasswordFile(user, t.passwordFile))
	case user != "" && password != "":
		opts = append(opts, client.WithLogin(user, password))
	default:
		asks = user != ""
	}
	return opts, asks, nil
}

func orEnv(given, name string) string {
	if given != "" {
		return given
	}
	return os.Getenv(name)
}

// connect dials the cluster.
func connect(ctx context.Context, t target) (*client.Client, error) {
	if t.data != "" {
		return connectFolder(ctx, t)
	}
	addrs, err := addresses(t.nodes)
	if err != nil {
		return nil, err
	}
	opts, asks, err := t.logIn()
	if err != nil {
		return nil, err
	}
	if saved := findLogin(t.nodes); saved != nil && !asks { // first, so that any other password or token replaces it
		opts = slices.Insert(opts, 0, client.WithTokenFunc(saved.token))
	}
	c, err := client.Dial(ctx, addrs, opts...)
	if asks && fault.KindOf(err) == fault.Unauthenticated {
		user := orEnv(t.user, userEnv)
		password, perr := askPassword(ctx, "Password for "+user+": ")
		if perr != nil {
			return nil, perr
		}
		if password != "" {
			c, err = client.Dial(ctx, addrs, append(opts, client.WithLogin(user, password))...)
		}
	}
	return c, explainLogin(err)
}

// connectFolder logs in to the node of a data folder. Other nodes don't know its token.
func connectFolder(ctx context.Context, t target) (*client.Client, error) {
	if len(t.nodes) > 0 || t.user != "" || t.tokenFile != "" {
		return nil, usagef("--data selects the node and authenticates automatically; omit --addr, --user and --token-file")
	}
	admin, err := node.ReadAdmin(t.data)
	if err != nil {
		return nil, err
	}
	opts := []client.Option{client.WithToken(admin.Token), client.WithoutDiscovery()}
	if admin.Certs != "" {
		config, err := certs.Local(admin.Certs)
		if err != nil {
			return nil, err
		}
		opts = append(opts, client.WithTLS(config))
	}
	return client.Dial(ctx, []string{admin.GRPC}, opts...)
}

// explainLogin adds the flags that help to an error of a login.
func explainLogin(err error) error {
	hint := ""
	switch client.Reason(err) {
	case "NO_LOGIN":
		hint = "--user NAME, --token-file FILE or --certs DIR; on a node's machine also --data DIR, its data directory"
	case "PLAINTEXT_LOGIN":
		hint = "--certs DIR, or --insecure"
	}
	if hint == "" {
		return err
	}
	return fault.Wrap(fault.KindOf(err), err, "log in with %s", hint).WithReason(client.Reason(err))
}
