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

func changePolicy(w *workingState, c *internalv1.ChangePolicy) (err error) {
	if err := checkObjectExists(w.st, access.Relation, c.Relation); err != nil {
		return err
	}
	if other, _ := FindPolicy(w.st, c.Relation, c.Policy.GetName()); other != nil && c.OldName != c.Policy.Name {
		return fault.SQL(fault.Exists, sqlRoleExists, "policy %q for table %q already exists", c.Policy.Name, c.Relation)
	}
	def := &internalv1.PlainViewDef{Id: w.st.NextObjectId}
	if c.OldName != "" {
		if def, err = FindPolicy(w.st, c.Relation, c.OldName); err != nil {
			return err
		}
	}
	switch {
	case c.Policy == nil:
		w.st.PlainViews = except(w.st.PlainViews, dropSet{def.Id: true})
		return nil
	case c.OldName != "":
		def = w.editPlainView(plainViewIndex(w.st, def.Id))
	case len(PoliciesOf(w.st, c.Relation)) >= maxPolicies:
		return fault.New(fault.Exhausted, "%q has %d policies, which is the limit", c.Relation, maxPolicies)
	default:
		w.st.PlainViews, def.Policy = append(slices.Clip(w.st.PlainViews), def), proto.CloneOf(c.Policy)
		w.st.NextObjectId++
	}
	if def.Policy.Name = c.Policy.Name; len(c.Roles) > 0 {
		def.Policy.Roles, err = roleIDs(w.st, w.privileges.edit(), c.Roles)
	}
	if err == nil && (c.Sql != "" || c.OldName == "") {
		err = setPolicyConditions(w.st, def, c)
	}
	return err
}

func setPolicyConditions(st *internalv1.ClusterState, def *internalv1.PlainViewDef, c *internalv1.ChangePolicy) error {
	if size := proto.Size(c); size > maxDefinition {
		return fault.New(fault.TooLarge, "the definition of policy %q has %d bytes, but the limit is %d", c.Policy.Name, size, maxDefinition)
	}
	// An earlier ALTER TABLE of the same transaction block may have replaced the rows of a table.
	g, inputs := depgraph.Of(st), slices.Clone(c.DependsOn)
	for i := range inputs {
		for g.Node(inputs[i]).ReplacedBy != 0 {
			inputs[i] = g.Node(inputs[i]).ReplacedBy
		}
	}
	if o, _, _ := findObject(st, c.Relation); len(inputs) == 0 || inputs[0] != o.id {
		return fault.SQL(fault.Conflict, "40001", "%q was altered or replaced after policy %q was defined; define the policy again", c.Relation, c.Policy.Name)
	}
	def.Sql, def.DependsOn, def.Reads = c.Sql, inputs, nil
	def.Policy.Using, def.Policy.Check = c.Policy.Using, c.Policy.Check
	def.Policy.UsingLocale, def.Policy.CheckLocale = c.Policy.UsingLocale, c.Policy.CheckLocale
	return checkReads(st, kindPlainView, c.Policy.Name, nil, inputs)
}

// leavePolicies removes roles from all policies, and drops those that are left without any.
func leavePolicies(w *workingState, leaves func(role uint64) bool) {
	empty := dropSet{}
	for i, v := range w.st.PlainViews {
		if slices.ContainsFunc(v.Policy.GetRoles(), leaves) {
			p := w.editPlainView(i).Policy
			if p.Roles = slices.DeleteFunc(p.Roles, leaves); len(p.Roles) == 0 {
				empty[v.Id] = true
			}
		}
	}
	w.st.PlainViews = except(w.st.PlainViews, empty)
}

func setProtection(st *internalv1.ClusterState, priv *privileges, cmd header, c *internalv1.SetProtection) error {
	if err := checkObjectExists(st, access.Relation, c.Relation); err != nil {
		return err
	}
	o := priv.entry(access.Relation, c.Relation)
	set(&o.RowSecurity, c.RowSecurity)
	set(&o.ForceRowSecurity, c.ForceRowSecurity)
	set(&o.AuditReads, c.AuditReads)
	if o.Withheld != nil && c.RowSecurity != nil {
		releaseProtected(cmd, o)
	}
	return nil
}
