package kafka

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A user's credentials are his role's passwords. While the cluster is open, users needn't be roles: what tools set for others is kept beside them, so that
// clients can prove to each other and to the nodes that they know a password, and counts for nothing once the cluster has closed.

const scramKind = "scram/" // then the mechanism's number, a slash and the user

// Iterations that Kafka takes.
const minIterations, maxIterations = 4096, 16384

// scramMechanisms are those of Kafka's protocol, by their numbers.
var scramMechanisms = map[int8]access.Mechanism{1: access.SHA256, 2: access.SHA512}

// credential is a verifier as it is kept beside the roles.
type credential struct {
	Iterations           int32
	Salt, Stored, Server []byte
}

func scramKey(mechanism int8, user string) string {
	return scramKind + strconv.Itoa(int(mechanism)) + "/" + user
}

// entities returns what is kept of a kind, by the rest of the key.
func (s *Server) entities(kind string) map[string][]byte {
	out := map[string][]byte{}
	for _, e := range s.State().KafkaEntities {
		if rest, ok := strings.CutPrefix(e.Key, kind); ok {
			out[rest] = e.Value
		}
	}
	return out
}

func (s *Server) setEntities(ctx context.Context, set []*internalv1.KafkaEntity) error {
	if len(set) == 0 {
		return nil
	}
	_, err := s.change(ctx, 0, &internalv1.Command{Op: &internalv1.Command_SetKafkaEntities{SetKafkaEntities: &internalv1.SetKafkaEntities{Entities: set}}})
	return err
}

// credentials returns what is kept of users' passwords, by mechanism.
func (s *Server) credentials() map[string]map[int8]access.Verifier {
	out := map[string]map[int8]access.Verifier{}
	add := func(user string, mechanism int8, v access.Verifier) {
		if out[user] == nil {
			out[user] = map[int8]access.Verifier{}
		}
		out[user][mechanism] = v
	}
	p := s.Policy()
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
	for key, value := range s.entities(scramKind) {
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

// credential returns what a login into an open cluster is checked by.
func (s *Server) credential(m access.Mechanism, user string) (access.Verifier, bool) {
	number := int8(1)
	if m == access.SHA512 {
		number = 2
	}
	v, ok := s.credentials()[user][number]
	return v, ok
}

// describeUserSCRAMCredentials tells which users have passwords, without the secrets. Everybody may ask about himself.
func (s *Server) describeUserSCRAMCredentials(_ context.Context, c *client, req *kmsg.DescribeUserSCRAMCredentialsRequest) *kmsg.DescribeUserSCRAMCredentialsResponse {
	resp := req.ResponseKind().(*kmsg.DescribeUserSCRAMCredentialsResponse)
	asked, others := map[string]int{}, len(req.Users) == 0
	for _, u := range req.Users {
		asked[u.Name]++
		others = others || u.Name != c.is.Name
	}
	if others {
		if err := c.checkCluster("describing other users"); err != nil {
			resp.ErrorCode, resp.ErrorMessage = adminError(err)
			return resp
		}
	}
	all := s.credentials()
	if len(req.Users) == 0 {
		for user := range all {
			asked[user] = 1
		}
	}
	for _, user := range slices.Sorted(maps.Keys(asked)) {
		r := kmsg.NewDescribeUserSCRAMCredentialsResponseResult()
		r.User = user
		switch {
		case asked[user] > 1:
			r.ErrorCode, r.ErrorMessage = adminError(refuse(kerr.DuplicateResource, "The request contains user %.100q more than once.", user))
		case len(all[user]) == 0:
			r.ErrorCode, r.ErrorMessage = adminError(refuse(kerr.ResourceNotFound, "User %.100q has no credentials.", user))
		default:
			for _, mechanism := range slices.Sorted(maps.Keys(all[user])) {
				r.CredentialInfos = append(r.CredentialInfos, kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{
					Mechanism: mechanism, Iterations: int32(all[user][mechanism].Iterations),
				})
			}
		}
		resp.Results = append(resp.Results, r)
	}
	return resp
}

// alterUserSCRAMCredentials sets passwords and takes them away. What is wrong with one of a user's leaves the others of that user as they were.
func (s *Server) alterUserSCRAMCredentials(ctx context.Context, _ *client, req *kmsg.AlterUserSCRAMCredentialsRequest) *kmsg.AlterUserSCRAMCredentialsResponse {
	resp := req.ResponseKind().(*kmsg.AlterUserSCRAMCredentialsResponse)
	kept, changes, wrong := s.credentials(), map[string]map[int8]*access.Verifier{}, map[string]error{}
	add := func(user string, mechanism int8, v *access.Verifier, err error) {
		if changes[user] == nil {
			changes[user] = map[int8]*access.Verifier{}
		}
		if _, twice := changes[user][mechanism]; twice {
			err = refuse(kerr.DuplicateResource, "The request changes one credential twice.")
		}
		changes[user][mechanism] = v
		wrong[user] = cmp.Or(wrong[user], err)
	}
	for _, d := range req.Deletions {
		err := checkCredential(d.Name, d.Mechanism)
		if _, ok := kept[d.Name][d.Mechanism]; !ok && err == nil {
			err = refuse(kerr.ResourceNotFound, "The user has no such credential.")
		}
		add(d.Name, d.Mechanism, nil, err)
	}
	for _, u := range req.Upsertions {
		v, err := newVerifier(u)
		add(u.Name, u.Mechanism, &v, err)
	}
	for _, user := range slices.Sorted(maps.Keys(changes)) {
		err := wrong[user]
		if err == nil {
			err = s.setCredentials(ctx, user, kept[user], changes[user])
		}
		r := kmsg.NewAlterUserSCRAMCredentialsResponseResult()
		r.User = user
		r.ErrorCode, r.ErrorMessage = adminError(ruleError(err))
		resp.Results = append(resp.Results, r)
	}
	return resp
}

func checkCredential(user string, mechanism int8) error {
	switch {
	case user == "":
		return refuse(kerr.UnacceptableCredential, "The user name is empty.")
	case scramMechanisms[mechanism] == "":
		return refuse(kerr.UnsupportedSaslMechanism, "The mechanism is neither SCRAM-SHA-256 nor SCRAM-SHA-512.")
	}
	return nil
}

// newVerifier derives what is kept from the salted password that a client sends.
func newVerifier(u kmsg.AlterUserSCRAMCredentialsRequestUpsertion) (access.Verifier, error) {
	if err := checkCredential(u.Name, u.Mechanism); err != nil {
		return access.Verifier{}, err
	}
	if u.Iterations < minIterations || u.Iterations > maxIterations {
		return access.Verifier{}, refuse(kerr.UnacceptableCredential, "%d iterations is out of range; use %d to %d", u.Iterations, minIterations, maxIterations)
	}
	return access.FromSalted(scramMechanisms[u.Mechanism], u.SaltedPassword, u.Salt, int(u.Iterations)), nil
}

// setCredentials changes the password of a user's role. Without one, a role that can log in is made; but not while the cluster is open, as that would shut
// out who has no login yet.
func (s *Server) setCredentials(ctx context.Context, user string, kept map[int8]access.Verifier, changes map[int8]*access.Verifier) error {
	p := s.Policy()
	if p.Open() && p.Role(user) == nil {
		var set []*internalv1.KafkaEntity
		for mechanism, v := range changes {
			e := &internalv1.KafkaEntity{Key: scramKey(mechanism, user)}
			if v != nil {
				var err error
				if e.Value, err = json.Marshal(credential{int32(v.Iterations), v.Salt, v.Stored, v.Server}); err != nil {
					return err
				}
			}
			set = append(set, e)
		}
		return s.setEntities(ctx, set)
	}
	var passwords []string // one text for all mechanisms
	for _, mechanism := range []int8{1, 2} {
		v, has := kept[mechanism]
		if change, ok := changes[mechanism]; ok {
			if has = change != nil; has {
				v = *change
			}
		}
		if has {
			passwords = append(passwords, v.String())
		}
	}
	password := "NULL"
	if len(passwords) > 0 {
		password = "'" + strings.Join(passwords, " ") + "'"
	}
	if p.Role(user) == nil {
		return s.Roles.Execute(ctx, "CREATE ROLE "+quoted(user)+" LOGIN PASSWORD "+password)
	}
	return s.Roles.Execute(ctx, "ALTER ROLE "+quoted(user)+" PASSWORD "+password)
}
