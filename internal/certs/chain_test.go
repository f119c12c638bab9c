package certs

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"testing"
	"time"
)

// issue signs a certificate with an RSA key that is valid from a day ago until end. A nil issuer makes it self-signed.
func issue(t *testing.T, c *x509.Certificate, end time.Time, issuer *tls.Certificate) *tls.Certificate {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	c.SerialNumber, c.NotBefore, c.NotAfter, c.BasicConstraintsValid = big.NewInt(1), time.Now().AddDate(0, 0, -1), end, true
	if issuer == nil {
		issuer = &tls.Certificate{Leaf: c, PrivateKey: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, c, issuer.Leaf, key.Public(), issuer.PrivateKey)
	if err == nil {
		c, err = x509.ParseCertificate(der)
	}
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Certificate{Certificate: append([][]byte{der}, issuer.Certificate...), Leaf: c, PrivateKey: key}
}

func certificatePEM(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func TestOwnAuthorityWithIntermediate(t *testing.T) {
	later := time.Now().AddDate(1, 0, 0)
	authority := func(name string, issuer *tls.Certificate) *tls.Certificate {
		return issue(t, &x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true, KeyUsage: x509.KeyUsageCertSign}, later, issuer)
	}
	root := authority("root", nil)
	intermediate := authority("intermediate", root)
	nodeUntil := func(end time.Time) *tls.Certificate {
		return issue(t, &x509.Certificate{DNSNames: []string{NodeName}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}}, end, intermediate)
	}
	node, dir := nodeUntil(later), t.TempDir()
	write(t, certificatePEM(root.Leaf.Raw), dir, caFile)
	write(t, append(certificatePEM(node.Leaf.Raw), certificatePEM(intermediate.Leaf.Raw)...), dir, nodeFile)
	write(t, pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(node.PrivateKey.(*rsa.PrivateKey))}), dir, "node.key")
	if written := mustMake(t, dir, Request{}); len(written) != 1 {
		t.Errorf("only gossip.key is missing, but Make wrote %v", written)
	}
	s := mustOpen(t, dir)
	_, server, cerr, serr := handshake(t, func(c net.Conn) *tls.Config { return s.Peer(c) }, s.Server())
	if cerr != nil || serr != nil || !s.IsNode(server.ConnectionState()) {
		t.Errorf("a node is not recognized: %v, %v", cerr, serr)
	}

	local, err := Local(dir)
	if err != nil {
		t.Fatal(err)
	}
	expired := &tls.Config{Certificates: []tls.Certificate{*nodeUntil(time.Now().Add(-time.Hour))}}
	if _, _, err, _ := handshake(t, func(net.Conn) *tls.Config { return local }, expired); err != nil {
		t.Errorf("the login through the data directory fails with an expired node certificate: %v", err)
	}
	if _, _, err, _ := handshake(t, func(net.Conn) *tls.Config { return local }, mustOpen(t, newFolder(t)).Server()); err == nil {
		t.Error("the login through the data directory trusts another authority")
	}
}
