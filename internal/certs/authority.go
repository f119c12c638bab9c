package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

const (
	authorityLife = 10 * 365 * 24 * time.Hour
	// certificateLife is below what browsers take of a server's.
	certificateLife = 365 * 24 * time.Hour
	// backdated is how far the clocks of two machines may differ.
	backdated = time.Hour
)

// authority signs certificates.
type authority struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// openAuthority reads the authority of a folder. fs.ErrNotExist: its key isn't there, or none of its files.
func openAuthority(dir string) (*authority, error) {
	path := filepath.Join(dir, caKeyFile)
	text, err := readFile(path)
	if err != nil {
		return nil, err
	}
	if err := checkPrivate(path); err != nil {
		return nil, err
	}
	block, err := keyBlock(path, text)
	if err != nil {
		return nil, err
	}
	key, err := parseKey(block.Bytes)
	if err != nil {
		return nil, fault.Wrap(fault.Invalid, err, "%s", path)
	}
	files, err := readFiles(dir)
	if err != nil {
		return nil, err
	}
	trusted, err := parseCertificates(dir, caFile, files)
	if err != nil {
		return nil, err
	}
	for _, c := range trusted {
		if own, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool }); ok && own.Equal(key.Public()) {
			return &authority{cert: c, key: key}, nil
		}
	}
	return nil, fault.New(fault.Invalid, "%s does not match any certificate in %s", path, filepath.Join(dir, caFile))
}

func parseKey(der []byte) (crypto.Signer, error) {
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key, nil
	}
	key, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return nil, err
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, errors.New("this kind of key cannot sign certificates")
	}
	return signer, nil
}

// makeAuthority writes a new one. Exists: the folder has one.
func makeAuthority(dir string, now time.Time) (*authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	serial := newSerial()
	c := &x509.Certificate{
		SerialNumber: serial,
		// Two authorities that are trusted at once differ by name: some libraries look for an issuer by it alone.
		Subject:   pkix.Name{Organization: []string{"Millrace"}, CommonName: "Millrace CA " + serialText(serial)[:8]},
		NotBefore: now.Add(-backdated), NotAfter: now.Add(authorityLife),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	if err != nil {
		return nil, err
	}
	if c, err = x509.ParseCertificate(der); err != nil {
		return nil, err
	}
	// The key is written first, and only where there was none: of two commands at once one wins.
	text, err := encodeKey(key)
	if err != nil {
		return nil, err
	}
	if err := writeNew(filepath.Join(dir, caKeyFile), text); err != nil {
		return nil, err
	}
	return &authority{cert: c, key: key}, replaceFile(filepath.Join(dir, caFile), encodeCertificate(der), 0o644)
}

// signNode makes a certificate of a node with the names and IP addresses in hosts.
func (a *authority) signNode(hosts []string, public crypto.PublicKey, now time.Time) ([]byte, error) {
	c := &x509.Certificate{
		Subject:     pkix.Name{Organization: []string{"Millrace"}, CommonName: NodeName},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	nameHosts(c, append([]string{NodeName}, hosts...))
	return a.sign(c, public, now)
}

// signServer makes a certificate of a program that isn't a node, for the same.
func (a *authority) signServer(hosts []string, public crypto.PublicKey, now time.Time) ([]byte, error) {
	c := &x509.Certificate{Subject: pkix.Name{Organization: []string{"Millrace"}, CommonName: "server"}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	nameHosts(c, hosts)
	return a.sign(c, public, now)
}

// nameHosts gives a certificate names and IP addresses, and those of its own machine.
func nameHosts(c *x509.Certificate, hosts []string) {
	for _, h := range slices.Concat(hosts, ownHosts) {
		if ip := net.ParseIP(h); ip == nil && !slices.Contains(c.DNSNames, h) {
			c.DNSNames = append(c.DNSNames, h)
		} else if ip != nil && !slices.ContainsFunc(c.IPAddresses, ip.Equal) {
			c.IPAddresses = append(c.IPAddresses, ip)
		}
	}
}

// ownHosts are in every server's certificate.
var ownHosts = []string{"localhost", "127.0.0.1", "::1"}

// signClient makes a certificate for the clients of a role.
func (a *authority) signClient(role string, public crypto.PublicKey, now time.Time) ([]byte, error) {
	return a.sign(&x509.Certificate{Subject: pkix.Name{CommonName: role}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}, public, now)
}

func (a *authority) sign(c *x509.Certificate, public crypto.PublicKey, now time.Time) ([]byte, error) {
	c.SerialNumber, c.KeyUsage, c.BasicConstraintsValid = newSerial(), x509.KeyUsageDigitalSignature, true
	c.NotBefore, c.NotAfter = now.Add(-backdated), now.Add(certificateLife)
	if c.NotAfter.After(a.cert.NotAfter) {
		c.NotAfter = a.cert.NotAfter
	}
	if !c.NotAfter.After(now) {
		return nil, fault.New(fault.Invalid, "the CA %q expired on %s; create a new CA in a new directory", a.cert.Subject.CommonName, day(a.cert.NotAfter))
	}
	der, err := x509.CreateCertificate(rand.Reader, c, a.cert, public, a.key)
	if err != nil {
		return nil, fault.Wrap(fault.Invalid, err, "signing a certificate")
	}
	return encodeCertificate(der), nil
}

// newSerial is a positive number of 16 bytes.
func newSerial() *big.Int {
	var b [16]byte
	rand.Read(b[:]) // it never fails
	b[0] = b[0]&0x7f | 0x40
	return new(big.Int).SetBytes(b[:])
}

func newGossipKey() []byte {
	var key [gossipKeyBytes]byte
	rand.Read(key[:])
	return []byte(base64.StdEncoding.EncodeToString(key[:]) + "\n")
}

func encodeCertificate(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func encodeKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

// writeNew writes a key, unless there is one. Exists: there is.
func writeNew(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return fault.New(fault.Exists, "%s already exists and was not changed", path)
	}
	if err != nil {
		return fault.Wrap(fault.Invalid, err, "writing a key")
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Close())
}

// replaceFile puts a file in the place of another in one step, as nodes may be reading it.
func replaceFile(path string, text []byte, mode fs.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".new-*") // 0600
	if err != nil {
		return fault.Wrap(fault.Invalid, err, "writing %s", path)
	}
	defer os.Remove(f.Name())
	_, err = f.Write(text)
	if err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return fault.Wrap(fault.Invalid, err, "writing %s", path)
	}
	return nil
}
