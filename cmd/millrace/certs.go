package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/certs"
)

func (a *app) certsCommand() *cobra.Command {
	var r certs.Request
	var revoke string
	c := &cobra.Command{
		Use:   "certs DIR",
		Short: "Create TLS certificates for nodes and clients",
		Long: `Create the files that nodes and clients need for TLS in DIR: a certificate authority (CA) for the
cluster, a node certificate for the given hosts, the gossip encryption key, and a client certificate
for the role admin. Existing files are kept unless you pass --renew. The CA is never replaced.

If DIR already contains certificates from another CA (ca.crt, node.crt and node.key), the command
creates only the missing gossip key.`,
		Example: `  millrace certs ./certs --host db1 --host db2 --host 10.0.0.5   # one directory for all nodes
  millrace certs ./db3 --ca ./certs --host db3                   # a separate certificate for one node
  millrace certs ./certs --user app                              # for clients that log in as app
  millrace certs ./web1 --ca ./certs --server --host web1        # for an agent that receives logs over TLS
  millrace certs ./certs --renew                                 # renew the node certificate (or a client's, with --user)
  millrace certs ./certs --revoke ./certs/app.crt                # nodes that use ./certs disconnect this client`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if revoke != "" {
				return a.revoke(args[0], revoke)
			}
			return a.makeCerts(args[0], r)
		},
	}
	f := c.Flags()
	f.SortFlags = false
	f.StringSliceVar(&r.Hosts, "host", nil, "host name or IP address of a node; may be repeated")
	f.BoolVar(&r.Server, "server", false, "create a server certificate for a program that is not a node, such as an agent")
	f.StringVar(&r.User, "user", "", "create a client certificate for this role")
	f.StringVar(&r.Authority, "ca", "", "directory of the CA that signs the certificates (default DIR)")
	f.BoolVar(&r.Renew, "renew", false, "replace existing certificates and their keys")
	f.StringVar(&revoke, "revoke", "", "certificate to revoke; its serial number is added to DIR/revoked")
	c.MarkFlagsMutuallyExclusive("revoke", "host")
	c.MarkFlagsMutuallyExclusive("revoke", "user")
	c.MarkFlagsMutuallyExclusive("revoke", "renew")
	c.MarkFlagsMutuallyExclusive("revoke", "server")
	return c
}

func (a *app) makeCerts(dir string, r certs.Request) error {
	written, err := certs.Make(dir, r)
	if len(written) > 0 {
		fmt.Fprintf(a.stdout, "%s: created %s\n", dir, strings.Join(written, ", "))
	}
	if err != nil {
		return err
	}
	if len(written) == 0 {
		fmt.Fprintf(a.stdout, "%s: all files already exist; use --renew to create new certificates\n", dir)
		return nil
	}
	if r.User != "" {
		name := filepath.Join(dir, r.User)
		fmt.Fprintf(a.stdout, "Give the client %s, %s.crt and %s.key. It connects with: millrace sql --certs DIR\n", filepath.Join(dir, "ca.crt"), name, name)
		return nil
	}
	if r.Server {
		fmt.Fprintf(a.stdout, "Senders verify the server with %s. Configure the agent with: certs = %q\n", filepath.Join(dir, "ca.crt"), dir)
		if slices.Contains(written, "ca.key") {
			fmt.Fprintf(a.stdout, "Keep ca.key in a safe place: anyone who has it can impersonate this machine or any sender.\n")
		}
		return nil
	}
	fmt.Fprintf(a.stdout, "Copy ca.crt, node.crt, node.key and gossip.key to each node, and start it with: millrace serve --certs DIR\n")
	if slices.Contains(written, "ca.key") {
		fmt.Fprintf(a.stdout, `Keep ca.key in a safe place: anyone who has it can impersonate any node or client. If it is next to node.crt, the node renews that certificate automatically.
Clients need ca.crt, and admin.crt with admin.key to log in as admin. Browsers open the console without a warning once they trust ca.crt.
`)
	}
	return nil
}

func (a *app) revoke(dir, file string) error {
	serial, err := certs.Revoke(dir, file)
	if err != nil {
		return err
	}
	fmt.Fprintf(a.stdout, "%s is revoked; copy %s to all nodes, which close its connections within 10 seconds\n", serial, filepath.Join(dir, "revoked"))
	return nil
}
