package catalogcache

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/dataflow/expr/timefn"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
)

// addPolicy adds a row-level security policy, after the relations and functions.
func (c *Snapshot) addPolicy(v *internalv1.PlainViewDef) {
	if c.policies == nil {
		c.policies, c.policyViews = map[string][]*sql.RowPolicy{}, map[uint64]*sql.Object{}
	}
	inputs := c.Graph.Inputs(v.Id) // the first is the relation
	view := &sql.Object{Kind: syntax.ObjectPlainView, ID: v.Id, Name: v.Policy.Name, Text: v.Sql, DependsOn: inputs}
	meaning := fmt.Sprint(v.Policy.Restrictive, v.Sql, v.Policy.UsingLocale)
	for _, f := range c.State.Functions {
		if slices.Contains(inputs, f.Id) {
			meaning += f.Sql
		}
	}
	relation := c.Graph.Node(inputs[0]).Name
	c.policyViews[v.Id] = view
	using, invalid := decodeLocale(v.Policy.UsingLocale)
	check, alsoInvalid := decodeLocale(v.Policy.CheckLocale)
	c.policies[relation] = append(c.policies[relation], &sql.RowPolicy{
		Def: v.Policy, View: view, UsingLocale: using, CheckLocale: check, Digest: catalog.DigestOf(meaning), Query: sync.OnceValues(func() (*syntax.Select, error) {
			query, err := compile.ParsePolicy(v.Sql)
			if err == nil {
				view.PinSource(query.Src)
			}
			return query, cmp.Or(err, invalid, alsoInvalid)
		}),
	})
	slices.SortFunc(c.policies[relation], func(a, b *sql.RowPolicy) int { return strings.Compare(a.Def.Name, b.Def.Name) })
}

func decodeLocale(encoded string) (l *record.Locale, err error) {
	if encoded == "" {
		return nil, nil
	}
	l = &record.Locale{}
	if err = json.Unmarshal([]byte(encoded), l); err == nil && l.Zone != "" {
		_, l.Clocks, err = timefn.SessionZone(l.Zone)
	}
	return l, err
}

// Policies returns the policies of a relation, ordered by name. The caller must not modify them.
func (c *Snapshot) Policies(relation string) []*sql.RowPolicy { return c.policies[relation] }

// PlainView returns the object of a plain view or of a policy.
func (c *Snapshot) PlainView(v *internalv1.PlainViewDef) *sql.Object {
	return cmp.Or(c.policyViews[v.Id], c.ByName[v.Name])
}

// PolicyView returns the object of the policy with an ID, or nil.
func (c *Snapshot) PolicyView(id uint64) *sql.Object { return c.policyViews[id] }
