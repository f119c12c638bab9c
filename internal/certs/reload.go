package certs

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

// lookInterval is the time between two looks at the folder. Contents are compared, as links that are swapped, such as Kubernetes', tell
// no watcher.
const lookInterval = 10 * time.Second

// health is what a store tells about itself.
type health struct {
	mu     sync.Mutex
	failed uint64 // reloads
	last   string // error of the newest reload; empty: it went well
}

// Status is how the certificates stand, for metrics and problems.
type Status struct {
	Authority, Node, Server time.Time // when they expire: of several authorities the first; Server is Node's unless there is a server.crt
	ReloadErrors            uint64
	Problem                 string // why the newest files aren't used; empty: they are
}

// Status returns how the certificates stand.
func (s *Store) Status() Status {
	if s == nil {
		return Status{}
	}
	m := s.current.Load()
	st := Status{Node: m.node.Leaf.NotAfter, Server: m.public.Leaf.NotAfter}
	for i, ca := range m.authorities {
		if i == 0 || ca.NotAfter.Before(st.Authority) {
			st.Authority = ca.NotAfter
		}
	}
	s.health.mu.Lock()
	defer s.health.mu.Unlock()
	st.ReloadErrors, st.Problem = s.health.failed, s.health.last
	return st
}

// renewalDue is how long before its end a certificate counts as expiring; for one that was made for a short time the last quarter of it does.
const renewalDue = 30 * 24 * time.Hour

// Expiring returns the file with the certificate that has to be renewed first, and when it expires. Empty: all are good for long.
func (s *Store) Expiring(now time.Time) (file string, expires time.Time) {
	if s == nil {
		return "", time.Time{}
	}
	m := s.current.Load()
	look := func(name string, c *x509.Certificate) {
		due := min(renewalDue, c.NotAfter.Sub(c.NotBefore)/4)
		if c.NotAfter.Sub(now) < due && (file == "" || c.NotAfter.Before(expires)) {
			file, expires = name, c.NotAfter
		}
	}
	if !s.guest {
		look(nodeFile, m.node.Leaf)
	}
	if s.guest || m.public.Leaf != m.node.Leaf {
		look(serverFile, m.public.Leaf)
	}
	for _, ca := range m.authorities {
		look(caFile, ca)
	}
	return file, expires
}

// Reload reads the folder again and tells whether anything changed. What can't be used is an error, and what was there before stays in use;
// revoked certificates count all the same.
func (s *Store) Reload() (changed bool, err error) {
	s.reading.Lock()
	defer s.reading.Unlock()
	defer func() { s.note(err) }()
	files, err := readFiles(s.dir)
	if err != nil {
		return false, err
	}
	unrenewed := renew(s.dir, files, time.Now())
	if s.current.Load() != nil && unrenewed == nil && s.healthy() && maps.Equal(files, s.files) {
		return false, nil
	}
	revoked, badList := parseRevoked(files[revokedFile])
	read := parse
	if s.guest {
		read = parseServer
	}
	m, err := read(s.dir, files, time.Now())
	if old := s.current.Load(); err != nil && old != nil {
		kept := *old
		m = &kept
	} else if err != nil {
		return false, err
	}
	m.revoked = revoked
	s.live.mu.Lock() // a handshake sees the new list, or is seen by end
	s.current.Store(m)
	s.live.mu.Unlock()
	s.live.end(revoked)
	changed = !maps.Equal(files, s.files)
	s.files = files
	return changed, cmp.Or(err, badList, unrenewed)
}

// renew signs the node's certificate anew, in the folder and in files, once two thirds of its life are over and if the authority's key is
// there. The node's key stays, so that one file changes and all nodes that share the folder can do it at once.
func renew(dir string, files map[string]string, now time.Time) error {
	old, err := parseCertificates(dir, nodeFile, files)
	if err != nil {
		return nil // whoever uses the files says so
	}
	leaf := old[0]
	if leaf.NotAfter.Sub(now) > leaf.NotAfter.Sub(leaf.NotBefore)/3 {
		return nil
	}
	a, err := openAuthority(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if !bytes.Equal(a.cert.RawSubject, leaf.RawIssuer) || !a.cert.NotAfter.After(leaf.NotAfter) {
		return nil // another authority's, or as long as ours can make it
	}
	text, err := a.signNode(hostsOf(leaf), leaf.PublicKey, now)
	if err != nil {
		return err
	}
	if err := replaceFile(filepath.Join(dir, nodeFile), text, 0o644); err != nil {
		return fault.Wrap(fault.Invalid, err, "renewing the node's certificate, which expires on %s", day(leaf.NotAfter))
	}
	files[nodeFile] = string(text)
	return nil
}

func (s *Store) healthy() bool {
	s.health.mu.Lock()
	defer s.health.mu.Unlock()
	return s.health.last == ""
}

func (s *Store) note(err error) {
	s.health.mu.Lock()
	defer s.health.mu.Unlock()
	s.health.last = ""
	if err != nil {
		s.health.failed++
		s.health.last = err.Error()
	}
}

// Run follows the folder, and renews the node's certificate in time where the authority's key lies there, until ctx ends.
func (s *Store) Run(ctx context.Context, log *slog.Logger) error {
	look := time.NewTicker(lookInterval)
	defer look.Stop()
	told := ""
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-look.C:
		}
		changed, err := s.Reload()
		switch {
		case err != nil && err.Error() != told:
			log.Error("the updated certificates are invalid; the previous ones stay in use", "err", err)
		case err == nil && changed:
			log.Info("certificates reloaded", "expires", s.Status().Node)
		}
		told = ""
		if err != nil {
			told = err.Error()
		}
	}
}
