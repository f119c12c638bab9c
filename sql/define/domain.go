package define

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
)

// DomainOf validates CREATE DOMAIN, and returns the type.
func DomainOf(s *syntax.CreateDomain, c sql.Catalog) (*syntax.UserType, error) {
	of := []syntax.ColumnDef{s.Value}
	if err := bind.ResolveTypes(s.Src, of, c); err != nil {
		return nil, err
	}
	v := of[0]
	if v.User != nil {
		return nil, s.Src.Unsupported(v.At, "use its base type", "a domain over %s is not supported", v.User.Name)
	}
	out := &syntax.UserType{Name: s.Name, Base: record.Field{Name: "value", Type: v.Type, Declared: v.Limit}, NotNull: v.NotNull, Default: v.Def}
	if v.DefAt != (syntax.Span{}) {
		n, err := bind.Default(s.Src, v.DefAt, v)
		if err == nil && bind.IsVolatile(n) {
			err = s.Src.Unsupported(v.DefAt.From, "set the default on the column instead", "a volatile DEFAULT is not supported for a domain")
		}
		if err != nil {
			return nil, err
		}
	}
	_, name, found := strings.Cut(s.Name, ".")
	if !found {
		name = s.Name
	}
	var taken []string
	for i := range s.Checks {
		d := s.Checks[i]
		if d.Name == "" {
			d.Name = name + "_check"
			for k := 1; slices.Contains(taken, d.Name); k++ {
				d.Name = fmt.Sprint(name, "_check", k)
			}
		}
		made, err := checkDefinition(&d, s.Src, s.Name, record.Schema{out.Base}, taken)
		if err != nil {
			return nil, err
		}
		taken, out.Checks = append(taken, d.Name), append(out.Checks, made)
	}
	return out, nil
}
