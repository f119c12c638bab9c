package certs

import (
	"bytes"
	"crypto/cipher"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

// Files of a folder.
const (
	caFile        = "ca.crt"     // authorities that are trusted; two while one takes the other's place
	caKeyFile     = "ca.key"     // only where certificates are made
	nodeFile      = "node.crt"   // with intermediate certificates, if there are any
	nodeKeyFile   = "node.key"   //
	serverFile    = "server.crt" // for clients instead of node.crt, such as one that browsers trust already; most folders have none
	serverKeyFile = "server.key" //
	gossipFile    = "gossip.key" // base64, one key a line: the first encrypts, all decrypt
	revokedFile   = "revoked"    // serial numbers
)

// watched are the files that a node follows.
var watched = []string{caFile, nodeFile, nodeKeyFile, serverFile, serverKeyFile, gossipFile, revokedFile}

const (
	gossipKeyBytes = 32
	maxFileBytes   = 1 << 20 // of a file in the folder
	maxGossipKeys  = 8
)

// material is what a node works with; it never changes.
type material struct {
	authorities []*x509.Certificate
	roots       *x509.CertPool
	node        tls.Certificate
	public      tls.Certificate // shown to clients
	gossip      []cipher.AEAD   // the first encrypts
	revoked     revocations
}

// readFiles reads the watched files; one that doesn't exist is left out.
func readFiles(dir string) (map[string]string, error) {
	files := map[string]string{}
	for _, name := range watched {
		text, err := readFile(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		files[name] = text
	}
	return files, nil
}

func readFile(path string) (string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	if info.Size() > maxFileBytes || !info.Mode().IsRegular() {
		return "", fault.New(fault.Invalid, "%s is not a certificate or key file", path)
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return "", fault.Wrap(fault.Invalid, err, "cannot be read")
	}
	return string(b), nil
}

// checkKeys refuses a folder with keys that other users of the machine can read.
func checkKeys(dir string) error {
	keys, err := filepath.Glob(filepath.Join(globQuote(dir), "*.key"))
	if err != nil {
		return fault.Wrap(fault.Invalid, err, "--certs %s", dir)
	}
	for _, key := range keys {
		if err := checkPrivate(key); err != nil {
			return err
		}
	}
	return nil
}

func globQuote(dir string) string {
	return strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`).Replace(dir)
}

// parse checks that the files fit together, at the time now.
func parse(dir string, files map[string]string, now time.Time) (*material, error) {
	m := &material{roots: x509.NewCertPool()}
	var err error
	if m.authorities, err = parseCertificates(dir, caFile, files); err != nil {
		return nil, err
	}
	for _, ca := range m.authorities {
		m.roots.AddCert(ca)
	}
	if m.node, err = parsePair(dir, nodeFile, nodeKeyFile, files); err != nil {
		return nil, err
	}
	if err := checkNode(m, filepath.Join(dir, nodeFile), now); err != nil {
		return nil, err
	}
	m.public = m.node
	if _, ok := files[serverFile]; ok {
		if m.public, err = parsePublic(dir, serverFile, serverKeyFile, files, now); err != nil {
			return nil, err
		}
	}
	m.gossip, err = parseGossip(dir, files)
	return m, err
}

// parseServer is parse for what OpenServer reads. Authorities are needed only where clients have to show certificates: without any, none is trusted.
func parseServer(dir string, files map[string]string, now time.Time) (*material, error) {
	m := &material{roots: x509.NewCertPool()}
	var err error
	if _, ok := files[caFile]; ok {
		if m.authorities, err = parseCertificates(dir, caFile, files); err != nil {
			return nil, err
		}
	}
	for _, ca := range m.authorities {
		m.roots.AddCert(ca)
	}
	name, key := serverFile, serverKeyFile
	if _, ok := files[nodeFile]; ok && files[serverFile] == "" {
		name, key = nodeFile, nodeKeyFile
	}
	if _, ok := files[name]; !ok {
		return nil, fault.New(fault.Invalid, "%s has no %s; create one with: millrace certs %s --ca DIR --server --host NAME", dir, name, dir)
	}
	m.public, err = parsePublic(dir, name, key, files, now)
	m.node = m.public // there is no other
	return m, err
}

// parsePublic reads the pair that clients are shown.
func parsePublic(dir, name, key string, files map[string]string, now time.Time) (tls.Certificate, error) {
	pair, err := parsePair(dir, name, key, files)
	if err == nil {
		err = checkTime(pair.Leaf, filepath.Join(dir, name), now)
	}
	return pair, err
}

// missing is the error for a file that a folder must have.
func missing(dir, name string) error {
	return fault.New(fault.Invalid, "%s has no %s; create the missing files with: millrace certs %s --host NAME", dir, name, dir)
}

func parseCertificates(dir, name string, files map[string]string) ([]*x509.Certificate, error) {
	text, ok := files[name]
	if !ok {
		return nil, missing(dir, name)
	}
	path := filepath.Join(dir, name)
	var certs []*x509.Certificate
	for rest := []byte(text); ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fault.Wrap(fault.Invalid, err, "%s, certificate %d", path, len(certs)+1)
		}
		certs = append(certs, c)
	}
	if len(certs) > 0 {
		return certs, nil
	}
	if _, err := x509.ParseCertificate([]byte(text)); err == nil {
		return nil, fault.New(fault.Invalid, "%s is in DER format; convert it to PEM with: openssl x509 -inform der -in %s -out NEW", path, path)
	}
	return nil, fault.New(fault.Invalid, "%s has no certificate in PEM form (-----BEGIN CERTIFICATE-----)", path)
}

func parsePair(dir, name, keyName string, files map[string]string) (tls.Certificate, error) {
	none := tls.Certificate{}
	if _, err := parseCertificates(dir, name, files); err != nil {
		return none, err
	}
	key, ok := files[keyName]
	path := filepath.Join(dir, keyName)
	if !ok {
		return none, missing(dir, keyName)
	}
	if err := checkPrivate(path); err != nil {
		return none, err
	}
	block, err := keyBlock(path, key)
	if err != nil {
		return none, err
	}
	pair, err := tls.X509KeyPair([]byte(files[name]), pem.EncodeToMemory(block))
	if err != nil && strings.Contains(err.Error(), "does not match") {
		return none, fault.New(fault.Invalid, "%s is not the key of %s's first certificate", path, name)
	}
	if err != nil {
		return none, fault.Wrap(fault.Invalid, err, "%s and %s", filepath.Join(dir, name), keyName)
	}
	return pair, nil
}

// keyBlock finds the private key in a file.
func keyBlock(path, text string) (*pem.Block, error) {
	block, rest := pem.Decode([]byte(text))
	for block != nil && !strings.HasSuffix(block.Type, "PRIVATE KEY") { // openssl puts a curve's parameters first
		block, rest = pem.Decode(rest)
	}
	switch {
	case block == nil:
		return nil, fault.New(fault.Invalid, "%s has no private key in PEM form (-----BEGIN PRIVATE KEY-----)", path)
	case block.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
		return nil, fault.New(fault.Invalid, "%s is encrypted, and a node cannot prompt for its passphrase; decrypt it with: openssl pkey -in %s -out NEW", path, path)
	}
	return block, nil
}

func checkTime(c *x509.Certificate, path string, now time.Time) error {
	if now.After(c.NotAfter) {
		return fault.New(fault.Invalid, "%s expired on %s; renew it with: millrace certs %s --renew", path, day(c.NotAfter), filepath.Dir(path))
	}
	if now.Before(c.NotBefore) {
		return fault.New(fault.Invalid, "%s is not valid before %s, and this machine's clock says %s", path,
			c.NotBefore.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	}
	return nil
}

func day(t time.Time) string { return t.UTC().Format(time.DateOnly) }

// checkNode tells why other nodes would refuse the node's certificate.
func checkNode(m *material, path string, now time.Time) error {
	leaf := m.node.Leaf
	if err := checkTime(leaf, path, now); err != nil {
		return err
	}
	if !isNode(leaf) {
		return fault.New(fault.Invalid, "%s lacks the subject alternative name that identifies nodes; reissue it with DNS:%s in its subjectAltName", path, NodeName)
	}
	between := x509.NewCertPool()
	for _, der := range m.node.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			between.AddCert(c)
		}
	}
	for _, use := range []struct {
		key  x509.ExtKeyUsage
		name string
	}{{x509.ExtKeyUsageServerAuth, "serverAuth"}, {x509.ExtKeyUsageClientAuth, "clientAuth"}} {
		_, err := leaf.Verify(x509.VerifyOptions{Roots: m.roots, Intermediates: between, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{use.key}})
		var invalid x509.CertificateInvalidError
		var unknown x509.UnknownAuthorityError
		switch {
		case err == nil:
		case errors.As(err, &invalid) && invalid.Reason == x509.IncompatibleUsage:
			return fault.New(fault.Invalid, "%s is not valid for %s; nodes act as both servers and clients, so reissue it with extendedKeyUsage = serverAuth, clientAuth", path, use.name)
		case errors.As(err, &unknown):
			return fault.New(fault.Invalid, "%s was not signed by a CA in %s; add its CA to that file, and put intermediate certificates after the node's certificate in %s", path, caFile, nodeFile)
		default:
			return fault.Wrap(fault.Invalid, err, "%s", path)
		}
	}
	return nil
}

func parseGossip(dir string, files map[string]string) ([]cipher.AEAD, error) {
	text, ok := files[gossipFile]
	path := filepath.Join(dir, gossipFile)
	if !ok {
		return nil, fault.New(fault.Invalid, "%s has no %s; create one with: millrace certs %s, and copy it to all nodes", dir, gossipFile, dir)
	}
	if err := checkPrivate(path); err != nil {
		return nil, err
	}
	var keys []cipher.AEAD
	for _, word := range bytes.Fields([]byte(text)) {
		key, err := base64.StdEncoding.DecodeString(string(word))
		if err != nil || len(key) != gossipKeyBytes {
			return nil, fault.New(fault.Invalid, "%s: key %d is not %d bytes in base64; generate one with: openssl rand -base64 %d", path, len(keys)+1, gossipKeyBytes, gossipKeyBytes)
		}
		sealer, err := newSealer(key)
		if err != nil {
			return nil, err
		}
		keys = append(keys, sealer)
	}
	if len(keys) == 0 || len(keys) > maxGossipKeys {
		return nil, fault.New(fault.Invalid, "%s has %d keys, but must have 1 to %d, one per line", path, len(keys), maxGossipKeys)
	}
	return keys, nil
}
