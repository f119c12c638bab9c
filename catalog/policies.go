package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
)

// A row-level security policy is stored as a plain view without a name. Its conditions thereby follow renames, and keep the columns, relations and
// functions that they use from being dropped.

// maxPolicies bounds the policies of a relation.
const maxPolicies = 100

// PoliciesOf returns the policies of a stream, table or materialized view.
func PoliciesOf(st *internalv1.ClusterState, relation string) (out []*internalv1.PlainViewDef) {
	g := depgraph.Of(st)
	for _, v := range st.PlainViews {
		if v.Policy != nil && g.Node(g.Inputs(v.Id)[0]).Name == relation {
			out = append(out, v)
		}
	}
	return out
}

// FindPolicy returns a policy of a relation. Errors: NotFound.
func FindPolicy(st *internalv1.ClusterState, relation, name string) (*internalv1.PlainViewDef, error) {
	for _, v := range PoliciesOf(st, relation) {
		if v.Policy.Name == name {
			return v, nil
		}
	}
	return nil, fault.SQL(fault.NotFound, sqlNoObject, "policy %q for table %q does not exist", OneLine(name), OneLine(relation))
}

func (a *application) changePolicy(c *internalv1.ChangePolicy) (err error) {
	if err := a.hasObject(access.Relation, c.Relation); err != nil {
		return err
	}
	if other, _ := FindPolicy(a.st, c.Relation, c.Policy.GetName()); other != nil && c.OldName != c.Policy.Name {
		return fault.SQL(fault.Exists, sqlRoleExists, "policy %q for table %q already exists", c.Policy.Name, c.Relation)
	}
	def := &internalv1.PlainViewDef{Id: a.st.NextObjectId}
	if c.OldName != "" {
		if def, err = FindPolicy(a.st, c.Relation, c.OldName); err != nil {
			return err
		}
	}
	switch {
	case c.Policy == nil:
		a.st.PlainViews = except(a.st.PlainViews, dropSet{def.Id: true})
		return nil
	case c.OldName != "":
		def = a.editPlainView(a.plainView(def.Id))
	case len(PoliciesOf(a.st, c.Relation)) >= maxPolicies:
		return fault.New(fault.Exhausted, "%q has %d policies, which is the limit", c.Relation, maxPolicies)
	default:
		a.st.PlainViews, def.Policy = append(slices.Clip(a.st.PlainViews), def), proto.CloneOf(c.Policy)
		a.st.NextObjectId++
	}
	if def.Policy.Name = c.Policy.Name; len(c.Roles) > 0 {
		def.Policy.Roles, err = a.rolesOf(c.Roles)
	}
	if err == nil && (c.Sql != "" || c.OldName == "") {
		err = a.setConditions(def, c)
	}
	return err
}

func (a *application) setConditions(def *internalv1.PlainViewDef, c *internalv1.ChangePolicy) error {
	if size := proto.Size(c); size > maxDefinition {
		return fault.New(fault.TooLarge, "the definition of policy %q has %d bytes, but the limit is %d", c.Policy.Name, size, maxDefinition)
	}
	// An earlier ALTER TABLE of the same transaction block may have replaced the rows of a table.
	g, inputs := a.graph(), slices.Clone(c.DependsOn)
	for i := range inputs {
		for g.Node(inputs[i]).ReplacedBy != 0 {
			inputs[i] = g.Node(inputs[i]).ReplacedBy
		}
	}
	if o, _, _ := findObject(a.st, c.Relation); len(inputs) == 0 || inputs[0] != o.id {
		return fault.SQL(fault.Conflict, "40001", "%q was altered or replaced after policy %q was defined; define the policy again", c.Relation, c.Policy.Name)
	}
	def.Sql, def.DependsOn, def.Reads = c.Sql, inputs, nil
	def.Policy.Using, def.Policy.Check = c.Policy.Using, c.Policy.Check
	def.Policy.UsingLocale, def.Policy.CheckLocale = c.Policy.UsingLocale, c.Policy.CheckLocale
	return a.checkReads(kindPlainView, c.Policy.Name, nil, inputs)
}

// leavePolicies removes roles from all policies, and drops those that are left without any.
func (a *application) leavePolicies(leaves func(role uint64) bool) {
	empty := dropSet{}
	for i, v := range a.st.PlainViews {
		if slices.ContainsFunc(v.Policy.GetRoles(), leaves) {
			p := a.editPlainView(i).Policy
			if p.Roles = slices.DeleteFunc(p.Roles, leaves); len(p.Roles) == 0 {
				empty[v.Id] = true
			}
		}
	}
	a.st.PlainViews = except(a.st.PlainViews, empty)
}

func (a *application) setProtection(c *internalv1.SetProtection) error {
	if err := a.hasObject(access.Relation, c.Relation); err != nil {
		return err
	}
	o := a.entry(access.Relation, c.Relation)
	set(&o.RowSecurity, c.RowSecurity)
	set(&o.ForceRowSecurity, c.ForceRowSecurity)
	set(&o.AuditReads, c.AuditReads)
	if o.Withheld != nil && c.RowSecurity != nil {
		a.releaseProtected(o)
	}
	return nil
}

// renameInPolicies gives policies the conditions that the session has written for renamed columns.
func (a *application) renameInPolicies(readers []*internalv1.ViewText) {
	for _, r := range readers {
		if at := a.plainView(r.Object); r.Renamed != nil && at >= 0 && DigestOf(a.st.PlainViews[at].Sql) == r.Digest {
			def := a.editPlainView(at)
			def.Sql, def.Policy.Using, def.Policy.Check = r.Renamed.Sql, r.Renamed.Policy.GetUsing(), r.Renamed.Policy.GetCheck()
		}
	}
}
