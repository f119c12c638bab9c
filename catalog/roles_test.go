package catalog

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// accessSteps applies changes of rights one after the other.
type accessSteps struct {
	t  *testing.T
	st *internalv1.ClusterState
}

func (a *accessSteps) do(by uint64, op any) (*internalv1.CommandResult, error) {
	a.t.Helper()
	cmd := &internalv1.Command{By: by}
	switch op := op.(type) {
	case []*internalv1.AccessChange:
		cmd.Op = &internalv1.Command_ChangeAccess{ChangeAccess: &internalv1.ChangeAccess{Changes: op, Secret: []byte("s")}}
	case *internalv1.Command:
		cmd.Op = op.Op
	}
	cmd.Version = CurrentVersion
	before := proto.CloneOf(a.st)
	next, res, err := Apply(a.st, a.st.Index+1, cmd)
	if !proto.Equal(before, a.st) {
		a.t.Fatalf("%v: the published state was changed", op)
	}
	a.st = next
	return res, err
}

func (a *accessSteps) ok(by uint64, op any) {
	a.t.Helper()
	if _, err := a.do(by, op); err != nil {
		a.t.Fatal(err)
	}
}

func (a *accessSteps) refused(state string, op any) {
	a.t.Helper()
	was := a.st
	if _, err := a.do(0, op); err == nil || fault.Status(err) == nil || !strings.Contains(sqlStateOf(err), state) || a.st != was {
		a.t.Errorf("want %s, not %v", state, err)
	}
}

func sqlStateOf(err error) string {
	if e, ok := err.(*fault.Error); ok {
		return e.GetSQLState()
	}
	return ""
}

func changes(list ...*internalv1.AccessChange) []*internalv1.AccessChange { return list }

func newRole(name string, login bool) *internalv1.AccessChange {
	return &internalv1.AccessChange{What: &internalv1.AccessChange_CreateRole{CreateRole: &internalv1.CreateRole{Def: &internalv1.RoleDef{Name: name, Login: login}}}}
}

func onTable(name string) []*internalv1.ObjectName {
	return []*internalv1.ObjectName{{Class: access.Relation, Name: name}}
}

func grants(c *internalv1.ChangeGrants) []*internalv1.AccessChange {
	c.Privileges = uint32(access.Select)
	return changes(&internalv1.AccessChange{What: &internalv1.AccessChange_ChangeGrants{ChangeGrants: c}})
}

// TestAccessChanges: roles, owners, grants with their options and defaults, and what of them goes with what they are on.
func TestAccessChanges(t *testing.T) {
	a := &accessSteps{t: t, st: &internalv1.ClusterState{Version: 1, ClusterId: "c", PartitionCount: 1, NextObjectId: 1}}
	a.ok(0, createStreamCommand("old"))
	if a.st.Access != nil {
		t.Fatal("a cluster without roles has privileges")
	}
	a.refused("42710", changes(newRole("ann", true), newRole("ann", false))) // all or none
	a.ok(0, changes(newRole("staff", false)))
	if a.st.Access.Closed {
		t.Error("a group closes the cluster")
	}
	a.ok(0, changes(newRole("ann", true), newRole("bob", true), newRole("eve", true)))
	if !a.st.Access.Closed || string(a.st.Access.Secret) != "s" {
		t.Error("a role that can log in doesn't close the cluster")
	}
	a.st.Access.Secret = nil // as a backup has it
	if a.ok(0, changes()); string(a.st.Access.Secret) != "s" {
		t.Error("a restored cluster gets no secret")
	}
	role := func(name string) uint64 { return access.NewPolicy(a.st.Access).Role(name).GetId() }
	can := func(name, on string) bool {
		p := access.NewPolicy(a.st.Access)
		has, _ := p.Privileges(p.Role(name).GetId(), access.Object{Class: access.Relation, Name: on})
		return has&access.Select != 0
	}
	ann, bob := role("ann"), role("bob")

	a.ok(0, grants(&internalv1.ChangeGrants{DefaultsOf: []string{"ann"}, Class: access.Relation, To: []string{"staff"}}))
	a.ok(ann, createStreamCommand("mine"))
	a.ok(bob, createStreamCommand("his"))
	if !can("ann", "mine") || !can("staff", "mine") || can("staff", "his") || can("bob", "mine") || can("ann", "old") {
		t.Errorf("owners and defaults: %v", a.st.Access.Objects)
	}

	a.ok(0, grants(&internalv1.ChangeGrants{Objects: onTable("mine"), To: []string{"bob"}, Grantable: true}))
	a.ok(0, grants(&internalv1.ChangeGrants{Objects: onTable("mine"), To: []string{"eve"}, Grantor: "bob"}))
	take := &internalv1.ChangeGrants{Objects: onTable("mine"), To: []string{"bob"}, Revoke: true}
	a.refused("2BP01", grants(take))
	a.refused("2BP01", changes(&internalv1.AccessChange{What: &internalv1.AccessChange_DropRole{DropRole: &internalv1.DropRole{Name: "eve"}}}))
	take.Cascade = true
	if a.ok(0, grants(take)); can("bob", "mine") || can("eve", "mine") {
		t.Error("REVOKE ... CASCADE leaves something")
	}

	a.ok(0, &internalv1.Command{Op: &internalv1.Command_RenameObject{RenameObject: &internalv1.RenameObject{Name: "mine", To: "ours"}}})
	if !can("staff", "ours") || can("staff", "mine") {
		t.Error("rights don't go with a name")
	}
	a.ok(0, &internalv1.Command{Op: &internalv1.Command_DropObjects{DropObjects: &internalv1.DropObjects{Names: []string{"ours"}}}})
	a.ok(0, createStreamCommand("ours"))
	if can("staff", "ours") || can("ann", "ours") {
		t.Error("a new stream has the rights of one that was dropped")
	}

	member := func(of, name string) []*internalv1.AccessChange {
		return changes(&internalv1.AccessChange{What: &internalv1.AccessChange_ChangeMembers{ChangeMembers: &internalv1.ChangeMembers{Roles: []string{of}, Members: []string{name}}}})
	}
	a.ok(0, member("staff", "ann"))
	a.refused("0LP01", member("ann", "staff"))
	a.refused("42704", member("nobody", "ann"))
	a.ok(0, changes(
		&internalv1.AccessChange{What: &internalv1.AccessChange_ReassignOwned{ReassignOwned: &internalv1.ReassignOwned{From: []string{"bob"}, To: "ann"}}},
		&internalv1.AccessChange{What: &internalv1.AccessChange_DropRole{DropRole: &internalv1.DropRole{Name: "bob"}}},
		&internalv1.AccessChange{What: &internalv1.AccessChange_DropOwned{DropOwned: &internalv1.DropOwned{Roles: []string{"ann"}}}},
		&internalv1.AccessChange{What: &internalv1.AccessChange_DropRole{DropRole: &internalv1.DropRole{Name: "ann"}}},
	))
	if len(a.st.Streams) != 2 || role("ann") != 0 || len(a.st.Access.Defaults) != 0 || !a.st.Access.Closed {
		t.Errorf("what is left: %v", a.st)
	}
}
