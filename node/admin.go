package node

import (
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/auth"
	"github.com/millrace/millrace/session/roles"
)

// firstAccess returns the roles of a cluster that this node bootstraps: the superuser admin if there is a password file or TLS is required.
// Otherwise it returns nil, and authentication is off.
func (c Config) firstAccess() (*internalv1.Access, error) {
	if !c.asksForAuthentication() {
		return nil, nil
	}
	admin := &internalv1.RoleDef{Id: access.FirstRole, Name: access.Admin, Superuser: true, Login: true}
	if c.AdminPassword != "" {
		text, err := os.ReadFile(c.AdminPassword)
		if err != nil {
			return nil, fault.Wrap(fault.Invalid, err, "--admin-password-file %s", c.AdminPassword)
		}
		password := strings.TrimRight(string(text), "\r\n")
		if password == "" {
			return nil, fault.New(fault.Invalid, "--admin-password-file %s is empty", c.AdminPassword)
		}
		if admin.Password, admin.Password_512, err = roles.Passwords(password); err != nil {
			return nil, fault.Wrap(fault.Invalid, err, "--admin-password-file %s", c.AdminPassword)
		}
	}
	return &internalv1.Access{Roles: []*internalv1.RoleDef{admin}, NextRole: access.FirstRole + 1, Closed: true, Secret: auth.NewSecret()}, nil
}

// adminFile, in the data directory, holds a superuser token for the running node. Anyone who can read the directory already has all records,
// and an operator needs a way in when the password is lost.
const adminFile = "admin.json"

// Admin is the content of adminFile.
type Admin struct {
	GRPC  string `json:"grpc"`            // the node's address for local clients
	Token string `json:"token"`           // random for each start
	Certs string `json:"certs,omitempty"` // the certificate directory, if TLS is on
}

// writeAdmin writes adminFile for a node that listens at addr.
func writeAdmin(cfg Config, addr net.Addr, token string) error {
	host, port, err := net.SplitHostPort(addr.String())
	if err != nil {
		return fault.Wrap(fault.Internal, err, "address %s", addr)
	}
	if ip := net.ParseIP(host); ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	admin := Admin{GRPC: net.JoinHostPort(host, port), Token: token}
	if cfg.Certs != "" {
		if admin.Certs, err = filepath.Abs(cfg.Certs); err != nil {
			return err
		}
	}
	text, err := json.Marshal(admin)
	if err != nil {
		return err
	}
	path := filepath.Join(cfg.DataDir, adminFile)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) { // an existing file would keep its mode
		return fault.Wrap(fault.Invalid, err, "data directory %s", cfg.DataDir)
	}
	if err := os.WriteFile(path, append(text, '\n'), 0o600); err != nil {
		return fault.Wrap(fault.Invalid, err, "data directory %s", cfg.DataDir)
	}
	return nil
}

// ReadAdmin returns the credentials for the node that runs on a data directory.
func ReadAdmin(dir string) (Admin, error) {
	var a Admin
	b, err := os.ReadFile(filepath.Join(dir, adminFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return a, fault.New(fault.NotFound, "no node is running on data directory %s; start the node, or specify another directory", dir)
	case err != nil:
		return a, fault.Wrap(fault.Invalid, err, "data directory %s", dir)
	}
	if err := json.Unmarshal(b, &a); err != nil || a.GRPC == "" || a.Token == "" {
		return a, fault.New(fault.Corrupted, "%s is corrupted; restart the node to rewrite it", filepath.Join(dir, adminFile))
	}
	return a, nil
}
