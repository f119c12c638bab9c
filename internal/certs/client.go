package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

// Client returns the configuration of a client of nodes, from a folder with their ca.crt and, if the client has one, its own certificate.
// role names that one; empty: Admin's, or the only one there is. Nodes are known by NodeName, whatever address they are reached at.
// Invalid: a file can't be used, and why.
func Client(dir, role string) (*tls.Config, error) {
	text, err := readFile(filepath.Join(dir, caFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fault.New(fault.Invalid, "%s has no %s; copy it from the directory where the nodes' certificates were created", dir, caFile)
	}
	if err != nil {
		return nil, err
	}
	authorities, err := parseCertificates(dir, caFile, map[string]string{caFile: text})
	if err != nil {
		return nil, err
	}
	c := &tls.Config{MinVersion: tls.VersionTLS13, ServerName: NodeName, RootCAs: x509.NewCertPool()}
	for _, ca := range authorities {
		c.RootCAs.AddCert(ca)
	}
	if role, err = findClient(dir, role); err != nil || role == "" {
		return c, err
	}
	files := map[string]string{}
	for _, name := range []string{role + ".crt", role + ".key"} {
		if files[name], err = readFile(filepath.Join(dir, name)); err != nil {
			return nil, fault.Wrap(fault.Invalid, err, "certificate of %s", role)
		}
	}
	pair, err := parsePair(dir, role+".crt", role+".key", files)
	if err != nil {
		return nil, err
	}
	if err := checkTime(pair.Leaf, filepath.Join(dir, role+".crt"), time.Now()); err != nil {
		return nil, err
	}
	c.Certificates = []tls.Certificate{pair}
	return c, nil
}

// findClient returns whose certificate in dir is meant; "": there is none.
func findClient(dir, role string) (string, error) {
	has := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name+".crt"))
		return err == nil
	}
	if role != "" {
		if !has(role) {
			return "", nil // it logs in by other means
		}
		return role, nil
	}
	if has(Admin) {
		return Admin, nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", fault.Wrap(fault.Invalid, err, "certificates")
	}
	var found []string
	for _, e := range entries {
		name, ok := strings.CutSuffix(e.Name(), ".crt")
		if ok && e.Name() != caFile && e.Name() != nodeFile && e.Name() != serverFile {
			found = append(found, name)
		}
	}
	switch len(found) {
	case 0:
		return "", nil
	case 1:
		return found[0], nil
	}
	return "", fault.New(fault.Invalid, "%s has certificates for %s; specify which user to log in as", dir, strings.Join(found, ", "))
}
