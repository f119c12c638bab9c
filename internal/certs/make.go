package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/fault"
)

// Admin is the role of the client certificate that is made with a cluster's first ones.
const Admin = "admin"

// Request is what Make is to see to. Nothing that is there is made anew, but what Renew says.
type Request struct {
	Authority string   // folder of the authority that signs; empty: the folder itself, which gets one if it has none
	Hosts     []string // names and IP addresses of the node, or of all nodes; besides those that its old certificate has
	User      string   // role that gets a certificate, instead of a node; empty: none
	Server    bool     // make the certificate of a program that is no node and takes connections, instead of a node's
	Renew     bool     // new certificates and keys in the place of old ones; the authority stays
}

// Make puts certificates and keys into dir, and returns the files that it wrote. Invalid: it can't, and why.
func Make(dir string, r Request) (written []string, err error) {
	if err := r.validate(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fault.Wrap(fault.Invalid, err, "directory %s", dir)
	}
	m := &maker{dir: dir, r: r, now: time.Now()}
	switch {
	case r.User != "":
		err = m.user(r.User)
	case r.Server:
		err = m.server()
	default:
		err = m.cluster()
	}
	return m.written, err
}

type maker struct {
	dir     string
	r       Request
	now     time.Time
	written []string
	ca      *authority // nil: its key is elsewhere
}

var (
	hostForm = regexp.MustCompile(`^(\*\.)?[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?(\.[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?)*$`)
	// roleForm keeps a role's name a file's name. Its length is compared apart: 63 times these letters took each start of the command 10 ms.
	roleForm = regexp.MustCompile(`^[\pL\pN_][\pL\pN_ .@$+-]*$`)
)

func (r Request) validate() error {
	if r.Server && r.User != "" {
		return fault.New(fault.Invalid, "--server and --user create different certificates; run the command once for each")
	}
	for _, h := range r.Hosts {
		if net.ParseIP(h) == nil && (!hostForm.MatchString(h) || len(h) > 253) {
			return fault.New(fault.Invalid, "--host %q: specify a host name or an IP address, without a port; repeat --host for several", h)
		}
	}
	if r.User == "" {
		return nil
	}
	if !roleForm.MatchString(r.User) || utf8.RuneCountInString(r.User) > 63 {
		return fault.New(fault.Invalid, "--user %q: specify a role name of 1 to 63 letters, digits, '_', '-', '.', '@' or spaces", r.User)
	}
	if slices.Contains([]string{caFile, nodeFile, serverFile}, r.User+".crt") {
		return fault.New(fault.Invalid, "--user %s: this file name is reserved in a certificate directory; use another role name", r.User)
	}
	if len(r.Hosts) > 0 {
		return fault.New(fault.Invalid, "--host is for node certificates, and --user is for client certificates; run the command once for each")
	}
	return nil
}

// cluster makes what a node needs, and the first client's certificate.
func (m *maker) cluster() error {
	if err := m.findAuthority(); err != nil {
		return err
	}
	if err := m.gossip(); err != nil {
		return err
	}
	if m.ca == nil { // with certificates of another authority only the key of gossip is ours to make
		if len(m.r.Hosts) > 0 || m.r.Renew {
			return fault.New(fault.Invalid, "%s has no %s, which is needed to sign certificates; run the command where that file is, or specify its directory with --ca", m.dir, caKeyFile)
		}
		return nil
	}
	if err := m.node(); err != nil {
		return err
	}
	if m.r.Authority != "" { // a folder for one node: clients' certificates lie with the authority
		return nil
	}
	return m.client(Admin)
}

func (m *maker) user(role string) error {
	if err := m.findSigner(); err != nil {
		return err
	}
	if !m.r.Renew && m.exists(role+".crt") {
		return fault.New(fault.Exists, "%s already exists; use --renew to replace it", filepath.Join(m.dir, role+".crt"))
	}
	return m.client(role)
}

// server makes a pair without a node's name: whoever has it can pass for this program, and for no node.
func (m *maker) server() error {
	if m.exists(nodeFile) {
		return fault.New(fault.Invalid, "%s is a node's directory, and the node would present %s to its clients; use another directory, with --ca %s", m.dir, serverFile, m.dir)
	}
	if err := m.findSigner(); err != nil {
		return err
	}
	hosts := m.r.Hosts
	if m.exists(serverFile) {
		if !m.r.Renew {
			return fault.New(fault.Exists, "%s already exists; use --renew to replace it", filepath.Join(m.dir, serverFile))
		}
		files, err := readFiles(m.dir)
		if err != nil {
			return err
		}
		old, err := parseCertificates(m.dir, serverFile, files)
		if err != nil {
			return err
		}
		hosts = append(hostsOf(old[0]), hosts...)
	}
	return m.pair("server", func(key crypto.PublicKey) ([]byte, error) { return m.ca.signServer(hosts, key, m.now) })
}

// findSigner is findAuthority for what can't be made without one.
func (m *maker) findSigner() error {
	if err := m.findAuthority(); err != nil {
		return err
	}
	if m.ca == nil {
		return fault.New(fault.Invalid, "%s has no %s, which is needed to sign certificates; run the command where that file is, or specify its directory with --ca", m.dir, caKeyFile)
	}
	return nil
}

// findAuthority opens the authority, or makes one where there is none and none was named.
func (m *maker) findAuthority() (err error) {
	from := m.r.Authority
	if from == "" {
		from = m.dir
	}
	m.ca, err = openAuthority(from)
	switch {
	case err == nil:
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case m.r.Authority != "":
		return fault.New(fault.Invalid, "--ca %s: %s does not exist", from, caKeyFile)
	case m.exists(caFile):
		return nil
	case m.r.User != "" || m.r.Renew:
		return fault.New(fault.Invalid, "%s has no CA; create one, together with a node certificate, with: millrace certs %s --host NAME", m.dir, m.dir)
	default:
		m.ca, err = makeAuthority(m.dir, m.now)
		m.written = append(m.written, caFile, caKeyFile)
		return err
	}
	if from == m.dir {
		return nil
	}
	if m.exists(caKeyFile) {
		return fault.New(fault.Exists, "%s already has its own CA, which is never replaced; omit --ca to sign with it", m.dir)
	}
	return m.copy(from, caFile, 0o644)
}

func (m *maker) exists(name string) bool {
	_, err := os.Stat(filepath.Join(m.dir, name))
	return err == nil
}

func (m *maker) write(name string, text []byte, mode fs.FileMode) error {
	m.written = append(m.written, name)
	return replaceFile(filepath.Join(m.dir, name), text, mode)
}

func (m *maker) copy(from, name string, mode fs.FileMode) error {
	text, err := readFile(filepath.Join(from, name))
	if errors.Is(err, fs.ErrNotExist) {
		return fault.New(fault.Invalid, "%s has no %s", from, name)
	}
	if err != nil {
		return err
	}
	old, err := readFile(filepath.Join(m.dir, name))
	if err == nil && old == text {
		return nil
	}
	if err == nil && !m.r.Renew {
		return fault.New(fault.Exists, "%s differs from the file in %s and was not changed; use --renew to replace it", filepath.Join(m.dir, name), from)
	}
	return m.write(name, []byte(text), mode)
}

func (m *maker) gossip() error {
	switch {
	case m.r.Authority != "":
		return m.copy(m.r.Authority, gossipFile, 0o600)
	case m.exists(gossipFile):
		return nil
	}
	return m.write(gossipFile, newGossipKey(), 0o600)
}

// node makes the node's pair, unless the one that is there will do.
func (m *maker) node() error {
	hosts := m.r.Hosts
	if m.exists(nodeFile) {
		files, err := readFiles(m.dir)
		if err != nil {
			return err
		}
		old, err := parseCertificates(m.dir, nodeFile, files)
		if err != nil {
			return err
		}
		known := hostsOf(old[0])
		fresh := slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { return slices.Contains(known, strings.ToLower(h)) })
		if !m.r.Renew {
			if len(fresh) > 0 {
				return fault.New(fault.Exists, "%s is not valid for %s; use --renew to replace it with a certificate for all hosts", filepath.Join(m.dir, nodeFile), strings.Join(fresh, ", "))
			}
			return nil
		}
		hosts = append(known, fresh...)
	}
	return m.pair("node", func(key crypto.PublicKey) ([]byte, error) { return m.ca.signNode(hosts, key, m.now) })
}

func (m *maker) client(role string) error {
	if m.exists(role+".crt") && !m.r.Renew {
		return nil
	}
	return m.pair(role, func(key crypto.PublicKey) ([]byte, error) { return m.ca.signClient(role, key, m.now) })
}

// pair writes a certificate with a new key. A node that reads between the two writes sees that they don't match, and looks again.
func (m *maker) pair(name string, sign func(crypto.PublicKey) ([]byte, error)) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	cert, err := sign(key.Public())
	if err != nil {
		return err
	}
	text, err := encodeKey(key)
	if err != nil {
		return err
	}
	if err := m.write(name+".crt", cert, 0o644); err != nil {
		return err
	}
	return m.write(name+".key", text, 0o600)
}

// hostsOf lists the names and addresses of a certificate.
func hostsOf(c *x509.Certificate) []string {
	hosts := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return hosts
}
