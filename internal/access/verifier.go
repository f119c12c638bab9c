package access

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"hash"
	"strconv"
	"strings"

	"github.com/xdg-go/stringprep"

	"github.com/millrace/millrace/internal/fault"
)

// Mechanism is one of SCRAM (RFC 5802), by the hash that it uses.
type Mechanism string

const (
	SHA256 Mechanism = "SCRAM-SHA-256"
	SHA512 Mechanism = "SCRAM-SHA-512"
)

func (m Mechanism) hash() func() hash.Hash {
	if m == SHA512 {
		return sha512.New
	}
	return sha256.New
}

const (
	// iterations are what PostgreSQL has, and the least that Kafka's clients take.
	iterations     = 4096
	mostIterations = 1 << 20 // a larger number would keep a client, or this node, busy for seconds
	saltBytes      = 16
	// maxPassword bounds what is hashed.
	maxPassword = 1 << 10
)

// Verifier is what is kept of a password: enough to check it, but not to log in with.
type Verifier struct {
	Mechanism  Mechanism
	Iterations int
	Salt       []byte
	Stored     []byte
	Server     []byte
}

// NewVerifier makes one with a salt of its own. Invalid: the password can't be one.
func NewVerifier(m Mechanism, password string) (Verifier, error) {
	if password == "" {
		return Verifier{}, fault.New(fault.Invalid, "the password must not be empty; omit it, or use PASSWORD NULL")
	}
	if len(password) > maxPassword {
		return Verifier{}, fault.New(fault.TooLarge, "a password of %d bytes exceeds the limit of %d bytes", len(password), maxPassword)
	}
	return derive(m, password, random()[:saltBytes], iterations)
}

// derive is the RFC's: keys from a salted password.
func derive(m Mechanism, password string, salt []byte, iterations int) (Verifier, error) {
	h := m.hash()
	salted, err := pbkdf2.Key(h, prepared(password), salt, iterations, h().Size())
	if err != nil {
		return Verifier{}, fault.Wrap(fault.Internal, err, "deriving a key from a password")
	}
	return FromSalted(m, salted, salt, iterations), nil
}

// FromSalted makes the verifier of a password that a client has salted and hashed itself.
func FromSalted(m Mechanism, salted, salt []byte, iterations int) Verifier {
	key := func(of string) []byte {
		mac := hmac.New(m.hash(), salted)
		mac.Write([]byte(of))
		return mac.Sum(nil)
	}
	stored := m.hash()()
	stored.Write(key("Client Key"))
	return Verifier{Mechanism: m, Iterations: iterations, Salt: salt, Stored: stored.Sum(nil), Server: key("Server Key")}
}

// prepared is a password as clients hash it. One that SASLprep refuses is taken as it is, as PostgreSQL and its clients do.
func prepared(password string) string {
	if p, err := stringprep.SASLprep.Prepare(password); err == nil {
		return p
	}
	return password
}

// Is tells whether password is the one.
func (v Verifier) Is(password string) bool {
	if len(password) > maxPassword {
		return false
	}
	got, err := derive(v.Mechanism, password, v.Salt, v.Iterations)
	return err == nil && hmac.Equal(got.Stored, v.Stored)
}

// String is the verifier as PostgreSQL keeps it, and its clients send it: SCRAM-SHA-256$4096:salt$stored key:server key.
func (v Verifier) String() string {
	b := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("%s$%d:%s$%s:%s", v.Mechanism, v.Iterations, b(v.Salt), b(v.Stored), b(v.Server))
}

// ParseVerifier is the inverse; ok is false for any other text, which is a password then.
func ParseVerifier(text string) (v Verifier, ok bool) {
	mechanism, rest, _ := strings.Cut(text, "$")
	v.Mechanism = Mechanism(mechanism)
	if v.Mechanism != SHA256 && v.Mechanism != SHA512 {
		return Verifier{}, false
	}
	how, keys, _ := strings.Cut(rest, "$")
	count, salt, _ := strings.Cut(how, ":")
	stored, server, _ := strings.Cut(keys, ":")
	var err error
	if v.Iterations, err = strconv.Atoi(count); err != nil || v.Iterations < 1 || v.Iterations > mostIterations {
		return Verifier{}, false
	}
	for _, part := range []struct {
		to   *[]byte
		text string
		size int // 0: any
	}{{&v.Salt, salt, 0}, {&v.Stored, stored, v.Mechanism.hash()().Size()}, {&v.Server, server, v.Mechanism.hash()().Size()}} {
		if *part.to, err = base64.StdEncoding.DecodeString(part.text); err != nil || len(*part.to) == 0 || part.size > 0 && len(*part.to) != part.size {
			return Verifier{}, false
		}
	}
	return v, true
}

// nobodys is the mock verifier of a name that has none; no password matches it. Like a real one, it is the same on each attempt and each node, and
// differs between mechanisms, so that it does not reveal which roles exist.
func (p *Policy) nobodys(m Mechanism, name string) Verifier {
	size := m.hash()().Size()
	return Verifier{
		Mechanism: m, Iterations: iterations, Salt: p.Sign("salt "+string(m), []byte(name))[:saltBytes],
		Stored: make([]byte, size), Server: make([]byte, size),
	}
}

// verifier returns what is kept of a role's password; known is false where there is none that counts, and the verifier is nobody's.
func (p *Policy) verifier(m Mechanism, name string) (v Verifier, known bool) {
	r := p.byName[name]
	text := r.GetPassword()
	if m == SHA512 {
		text = r.GetPassword_512()
	}
	if v, ok := ParseVerifier(text); ok && r.Login && !p.past(r.ValidUntilUs) && v.Mechanism == m {
		return v, true
	}
	return p.nobodys(m, name), false
}
