package main

import (
	"cmp"
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/objstore"
)

// keyFileEnv is the default of --encryption-key-file.
const keyFileEnv = "MILLRACE_ENCRYPTION_KEY_FILE"

// withKeys adds the flags for master keys to a command and its subcommands.
func (a *app) withKeys(c *cobra.Command) *cobra.Command {
	c.Flags().StringVar(&a.keys.File, "encryption-key-file", "", "file with the key for encryption at rest: 64 hexadecimal digits, and earlier keys on further lines (default $"+keyFileEnv+")")
	c.Flags().StringVar(&a.keys.Command, "encryption-key-command", "", "shell command that prints what --encryption-key-file would contain")
	a.keys.File = os.Getenv(keyFileEnv)
	for _, sub := range c.Commands() {
		a.withKeys(sub)
	}
	return c
}

// openStore opens a store with the command's master keys.
func (a *app) openStore(url string) (*objstore.Encrypted, error) {
	store, err := openStore(url)
	return &objstore.Encrypted{Store: store, Master: &a.keys}, cmp.Or(err, a.keys.Load())
}

// refuseEncrypted prevents an unencrypted backup of an encrypted cluster. Earlier releases do not have the settings.
func refuseEncrypted(ctx context.Context, cl *client.Client) error {
	rows, err := cl.Query(ctx, "SELECT 1 WHERE coalesce(current_setting('cluster_encryption', true), current_setting('encryption_key', true)) <> 'off'")
	if err != nil {
		return err
	}
	defer rows.Close()
	if rows.Next() {
		return errClusterEncrypted
	}
	return rows.Err()
}

var errClusterEncrypted = fault.New(fault.Invalid, "the cluster is encrypted; encrypt its backup with --encryption-key-file or --encryption-key-command, or pass --unencrypted")

// warnOfPlaintext reports the unencrypted files of a location, which an encrypted backup reuses as they are.
func (a *app) warnOfPlaintext(ctx context.Context, store *objstore.Encrypted) {
	// If the location cannot be listed, the backup itself reports that.
	if files, _ := backup.CountUnencrypted(ctx, store); files > 0 {
		fmt.Fprintf(a.stderr, "millrace: %s has %d unencrypted file(s), which new backups may reuse; run millrace encrypt on it\n", store.URL(""), files)
	}
}

func (a *app) encryptCommand() *cobra.Command {
	return &cobra.Command{
		Use: "encrypt URL", Short: "Encrypt an existing archive or existing backups, or move them to a new key", Args: cobra.ExactArgs(1),
		Long: `Encrypt the files that an archive or a location of backups had before encryption was turned on, and wrap
its data key with the first master key. The cluster can keep running, if all its nodes have the key.
Do not take or prune backups meanwhile. If the command is interrupted, run it again.`,
		Example: "  millrace encrypt s3://bucket/prod --encryption-key-file /etc/millrace/key",
		RunE: func(c *cobra.Command, args []string) error {
			if !a.keys.Enabled() {
				return usagef("specify --encryption-key-file or --encryption-key-command")
			}
			store, err := a.openStore(args[0])
			if err != nil {
				return err
			}
			files, err := backup.Encrypt(c.Context(), store)
			if err == nil {
				_, err = fmt.Fprintf(a.stdout, "encrypted %d files; the key has the fingerprint %s\n", files, a.keys.Fingerprint())
			}
			return err
		},
	}
}
