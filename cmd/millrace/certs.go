package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/certs"
)

func (a *app) certsCommand() *cobra.Command {
	var r certs.Request
	var revoke string
	c := &cobra.Command{
		Use:   "certs DIR",
		Short: "Make the certificates of nodes and clients",
		Long: `Certs makes what nodes and clients need for TLS: an authority of the cluster's own, a node's certificate for the hosts that
are given, the key of gossip, and a client's certificate for the role admin. What is there already stays; the authority is never made anew.

In a folder with certificates of another authority (ca.crt, node.crt, node.key) it makes what is missing, the key of gossip.`,
		Example: `  millrace certs ./certs --host db1 --host db2 --host 10.0.0.5   # one folder for all nodes
  millrace certs ./db3 --ca ./certs --host db3                   # a node with a certificate of its own
  millrace certs ./certs --user app                              # for clients that log in as app
  millrace certs ./web1 --ca ./certs --server --host web1        # for an agent that takes logs over TLS
  millrace certs ./certs --renew                                 # the nodes' certificate; with --user, a client's
  millrace certs ./certs --revoke ./certs/app.crt                # nodes that read this folder end its connections`,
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
	f.StringSliceVar(&r.Hosts, "host", nil, "name or IP address at which a node is reached; repeat it for more")
	f.BoolVar(&r.Server, "server", false, "make the certificate of a program that is no node and takes connections, such as an agent")
	f.StringVar(&r.User, "user", "", "make a client's certificate, for this role")
	f.StringVar(&r.Authority, "ca", "", "folder of the authority that signs (default DIR)")
	f.BoolVar(&r.Renew, "renew", false, "make new certificates and keys in the place of those that are there")
	f.StringVar(&revoke, "revoke", "", "add a certificate's serial number to DIR/revoked")
	c.MarkFlagsMutuallyExclusive("revoke", "host")
	c.MarkFlagsMutuallyExclusive("revoke", "user")
	c.MarkFlagsMutuallyExclusive("revoke", "renew")
	c.MarkFlagsMutuallyExclusive("revoke", "server")
	return c
}

func (a *app) makeCerts(dir string, r certs.Request) error {
	written, err := certs.Make(dir, r)
	if len(written) > 0 {
		fmt.Fprintf(a.stdout, "%s: made %s\n", dir, strings.Join(written, ", "))
	}
	if err != nil {
		return err
	}
	if len(written) == 0 {
		fmt.Fprintf(a.stdout, "%s: all is there; --renew makes new certificates\n", dir)
		return nil
	}
	if r.User != "" {
		name := filepath.Join(dir, r.User)
		fmt.Fprintf(a.stdout, "Give the client %s, %s.crt and %s.key. It connects with: millrace sql --certs DIR\n", filepath.Join(dir, "ca.crt"), name, name)
		return nil
	}
	if r.Server {
		fmt.Fprintf(a.stdout, "Senders trust it by %s. An agent shows it with: certs = %q\n", filepath.Join(dir, "ca.crt"), dir)
		if slices.Contains(written, "ca.key") {
			fmt.Fprintf(a.stdout, "Keep ca.key in a safe place: whoever has it can pass for this machine, and for any sender.\n")
		}
		return nil
	}
	fmt.Fprintf(a.stdout, "Copy ca.crt, node.crt, node.key and gossip.key to each node, and start it with: millrace serve --certs DIR\n")
	if slices.Contains(written, "ca.key") {
		fmt.Fprintf(a.stdout, `Keep ca.key in a safe place: whoever has it can pass for any node or client. Where it lies beside node.crt, the node renews that by itself.
Clients need ca.crt, and admin.crt with admin.key to log in as admin. Browsers open the console without a warning once ca.crt is among their authorities.
`)
	}
	return nil
}

func (a *app) revoke(dir, file string) error {
	serial, err := certs.Revoke(dir, file)
	if err != nil {
		return err
	}
	fmt.Fprintf(a.stdout, "%s is revoked; copy %s to all nodes, which end its connections within 10 seconds\n", serial, filepath.Join(dir, "revoked"))
	return nil
}
