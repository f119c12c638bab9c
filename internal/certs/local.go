package certs

import (
	"crypto/tls"
	"crypto/x509"
	"path/filepath"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

// Local returns the TLS configuration for logging in to a node through its data directory; dir holds that node's certificates. This login is the way
// back in after a mistake, so it presents no client certificate and accepts a node certificate that has expired.
func Local(dir string) (*tls.Config, error) {
	text, err := readFile(filepath.Join(dir, caFile))
	if err != nil {
		return nil, fault.Wrap(fault.Invalid, err, "the node's certificates")
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(text))
	verify := func(state tls.ConnectionState) (err error) {
		leaf, options := state.PeerCertificates[0], x509.VerifyOptions{DNSName: NodeName, Roots: roots, Intermediates: x509.NewCertPool()}
		for _, c := range state.PeerCertificates[1:] {
			options.Intermediates.AddCert(c)
		}
		// Verify needs one moment at which the whole chain was valid.
		for _, options.CurrentTime = range []time.Time{leaf.NotAfter, leaf.NotBefore, time.Now()} {
			if _, err = leaf.Verify(options); err == nil {
				break
			}
		}
		return err
	}
	// VerifyConnection replaces the standard verification, which cannot ignore expiry.
	return &tls.Config{MinVersion: tls.VersionTLS13, ServerName: NodeName, InsecureSkipVerify: true, VerifyConnection: verify}, nil
}
