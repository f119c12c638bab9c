package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

func createToken(acc *internalv1.Access, cmd header, c *internalv1.CreateToken) error {
	r := roleNamed(acc, c.Role)
	name := c.Def.GetName()
	switch {
	case r == nil:
		return fault.SQL(fault.NotFound, sqlNoRole, "role %q does not exist", OneLine(c.Role))
	case !r.Login:
		return fault.SQL(fault.Invalid, "28000", "role %q is not permitted to log in, so it cannot have a token; run ALTER ROLE ... LOGIN first", r.Name)
	case len(r.Tokens) >= maxTokens:
		return fault.New(fault.Exhausted, "role %q has %d tokens, which is the limit; drop some first", r.Name, len(r.Tokens))
	case len(c.Def.GetSha256()) != 32:
		return fault.New(fault.Invalid, "the token has no hash")
	}
	if err := checkNameLength(name, MaxName); err != nil {
		return err
	}
	if holder, _ := findToken(acc, name); holder != nil {
		return fault.SQL(fault.Exists, sqlRoleExists, "token %q already exists", name)
	}
	def := proto.CloneOf(c.Def)
	def.Id, def.CreatedUs = acc.NextRole, int64(cmd.TimeUs)
	acc.NextRole++
	r.Tokens = append(r.Tokens, def)
	return nil
}

// findToken returns the role that has the named token and the token's index, or nil.
func findToken(acc *internalv1.Access, name string) (*internalv1.RoleDef, int) {
	for _, r := range acc.Roles {
		if at := slices.IndexFunc(r.Tokens, func(t *internalv1.TokenDef) bool { return t.Name == name }); at >= 0 {
			return r, at
		}
	}
	return nil, 0
}

func dropToken(acc *internalv1.Access, res *internalv1.CommandResult, c *internalv1.DropToken) error {
	r, at := findToken(acc, c.Name)
	if r == nil {
		return reportMissing(res, "token", c.Name, c.IfExists)
	}
	r.Tokens = slices.Delete(r.Tokens, at, at+1)
	return nil
}
