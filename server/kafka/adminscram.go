package kafka

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Iterations that Kafka takes.
const minIterations, maxIterations = 4096, 16384

// describeUserSCRAMCredentials lists the users that have passwords, without the secrets. Every user may describe itself.
func (sa *securityAdmin) describeUserSCRAMCredentials(_ context.Context, c *client, req *kmsg.DescribeUserSCRAMCredentialsRequest) *kmsg.DescribeUserSCRAMCredentialsResponse {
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
	all := sa.view.credentials()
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

// alterUserSCRAMCredentials sets and removes passwords. One invalid change cancels all changes of that user.
func (sa *securityAdmin) alterUserSCRAMCredentials(ctx context.Context, _ *client, req *kmsg.AlterUserSCRAMCredentialsRequest) *kmsg.AlterUserSCRAMCredentialsResponse {
	resp := req.ResponseKind().(*kmsg.AlterUserSCRAMCredentialsResponse)
	kept, changes, wrong := sa.view.credentials(), map[string]map[int8]*access.Verifier{}, map[string]error{}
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
			err = sa.setCredentials(ctx, user, kept[user], changes[user])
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

// setCredentials changes the password of a user's role, or creates a login role. It creates none while authentication is off, because that would lock out the
// clients that have no credentials yet.
func (sa *securityAdmin) setCredentials(ctx context.Context, user string, kept map[int8]access.Verifier, changes map[int8]*access.Verifier) error {
	p := sa.view.Policy()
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
		return sa.proposer.setEntities(ctx, set)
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
		return sa.roles.Execute(ctx, "CREATE ROLE "+quoted(user)+" LOGIN PASSWORD "+password)
	}
	return sa.roles.Execute(ctx, "ALTER ROLE "+quoted(user)+" PASSWORD "+password)
}
