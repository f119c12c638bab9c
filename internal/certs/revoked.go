package certs

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"math/big"
	"net"
	"path/filepath"
	"runtime"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/fault"
)

// connections are those whose other side has shown a certificate, so that they can be closed when it is revoked. Their number is that of
// the ports' own limits, and of those that closed since the last garbage collection.
type connections struct {
	mu   sync.Mutex
	next uint64
	open map[uint64]shown
}

// shown is a connection with the serial numbers of the certificates that vouch for its other side.
type shown struct {
	conn    net.Conn
	serials []string
}

// watch has the handshakes of c refuse revoked certificates, and conn closed once the one that it was made with is revoked.
func (s *Store) watch(c *tls.Config, conn net.Conn) {
	c.VerifyConnection = func(state tls.ConnectionState) error {
		if len(state.VerifiedChains) == 0 {
			return nil
		}
		chain := state.VerifiedChains[0]
		var serials []string
		for _, cert := range chain[:max(1, len(chain)-1)] { // the authority itself is taken out of ca.crt instead
			serials = append(serials, serialText(cert.SerialNumber))
		}
		s.live.mu.Lock()
		defer s.live.mu.Unlock()
		if serial := s.current.Load().revoked.of(serials); serial != "" {
			return fault.New(fault.Invalid, "certificate %s is revoked", serial)
		}
		if s.live.open == nil {
			s.live.open = map[uint64]shown{}
		}
		s.live.next++
		s.live.open[s.live.next] = shown{conn, serials}
		// The TLS connection holds its configuration: when that is gone, so is the connection, whoever closed it.
		runtime.AddCleanup(c, s.live.forget, s.live.next)
		return nil
	}
}

func (l *connections) forget(id uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.open, id)
}

// end closes the connections of revoked certificates and returns how many there were.
func (l *connections) end(r revocations) int {
	var ended []net.Conn
	l.mu.Lock()
	for id, c := range l.open {
		if r.of(c.serials) != "" {
			ended = append(ended, c.conn)
			delete(l.open, id)
		}
	}
	l.mu.Unlock()
	for _, c := range ended {
		c.Close()
	}
	return len(ended)
}

// revocations is a set of serial numbers.
type revocations map[string]bool

// of returns the first of serials that is revoked, or "".
func (r revocations) of(serials []string) string {
	for _, s := range serials {
		if r[s] {
			return s
		}
	}
	return ""
}

// serialText is a serial number as openssl x509 -serial prints it.
func serialText(n *big.Int) string {
	text := strings.ToUpper(n.Text(16))
	if len(text)%2 == 1 {
		text = "0" + text
	}
	return text
}

// parseRevoked reads a list of serial numbers in hexadecimal, one a line, with or without colons and the "serial=" that openssl prints.
// What follows a # is a comment. Lines that aren't one are told by the error; the others count all the same.
func parseRevoked(text string) (revocations, error) {
	r := revocations{}
	var err error
	line := 0
	for l := range strings.Lines(text) {
		line++
		l, _, _ = strings.Cut(l, "#")
		l = strings.TrimSpace(l)
		if l == "" {
			continue
		}
		l = strings.TrimPrefix(strings.ToLower(l), "serial=")
		l = strings.TrimPrefix(strings.ReplaceAll(l, ":", ""), "0x")
		n, ok := new(big.Int).SetString(l, 16)
		if !ok {
			err = fault.New(fault.Invalid, "%s, line %d: invalid serial number; write one per line in hexadecimal, as printed by openssl x509 -serial", revokedFile, line)
			continue
		}
		r[serialText(n)] = true
	}
	return r, err
}

// Revoke adds the serial number of the certificate in file to a folder's list, and returns it.
func Revoke(dir, file string) (string, error) {
	text, err := readFile(file)
	if err != nil {
		return "", fault.Wrap(fault.Invalid, err, "certificate")
	}
	found, err := parseCertificates(filepath.Dir(file), filepath.Base(file), map[string]string{filepath.Base(file): text})
	if err != nil {
		return "", err
	}
	serial := serialText(found[0].SerialNumber)
	path := filepath.Join(dir, revokedFile)
	list, err := readFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	if list != "" && !strings.HasSuffix(list, "\n") {
		list += "\n"
	}
	// The name is a comment: a line break in it would be a line of the list.
	name := strings.Join(strings.Fields(found[0].Subject.CommonName), " ")
	return serial, replaceFile(path, []byte(list+serial+" # "+name+"\n"), 0o644)
}
