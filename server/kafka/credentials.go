package kafka

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/access"
)

// A user's credentials are the passwords of the role with that name. While authentication is off, a user need not be a role. The credentials of such
// users are stored as entities, so that a SCRAM exchange can succeed, and are ignored once authentication is on.

const scramKind = "scram/" // then the mechanism's number, a slash and the user

// scramMechanisms are those of Kafka's protocol, by their numbers.
var scramMechanisms = map[int8]access.Mechanism{1: access.SHA256, 2: access.SHA512}

// credential is a verifier in the form in which it is stored as an entity.
type credential struct {
	Iterations           int32
	Salt, Stored, Server []byte
}

func scramKey(mechanism int8, user string) string {
	return scramKind + strconv.Itoa(int(mechanism)) + "/" + user
}

// credentials returns the users' verifiers by mechanism.
func (cv *clusterView) credentials() map[string]map[int8]access.Verifier {
	out := map[string]map[int8]access.Verifier{}
	add := func(user string, mechanism int8, v access.Verifier) {
		if out[user] == nil {
			out[user] = map[int8]access.Verifier{}
		}
		out[user][mechanism] = v
	}
	p := cv.Policy()
	for _, r := range p.Roles() {
		for mechanism, text := range map[int8]string{1: r.Password, 2: r.Password_512} {
			if v, ok := access.ParseVerifier(text); ok {
				add(r.Name, mechanism, v)
			}
		}
	}
	if !p.Open() {
		return out
	}
	for key, value := range cv.entities(scramKind) {
		number, user, _ := strings.Cut(key, "/")
		mechanism, _ := strconv.Atoi(number)
		var c credential
		if p.Role(user) == nil && json.Unmarshal(value, &c) == nil {
			add(user, int8(mechanism), access.Verifier{
				Mechanism: scramMechanisms[int8(mechanism)], Iterations: int(c.Iterations), Salt: c.Salt, Stored: c.Stored, Server: c.Server,
			})
		}
	}
	return out
}

// credential returns the verifier for a SCRAM exchange while authentication is off.
func (cv *clusterView) credential(m access.Mechanism, user string) (access.Verifier, bool) {
	number := int8(1)
	if m == access.SHA512 {
		number = 2
	}
	v, ok := cv.credentials()[user][number]
	return v, ok
}
