package audit

import (
	"strconv"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

// The audit log names each command's action and object.
func TestOriginOf(t *testing.T) {
	for want, cmd := range map[string]*internalv1.Command{
		"CREATE STREAM s": {Op: &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{Def: &internalv1.StreamDef{Stream: &streamv1.Stream{Name: "s"}}}}},
		"CREATE TABLE t":  {Op: &internalv1.Command_CreateTable{CreateTable: &internalv1.CreateTable{Log: &internalv1.StreamDef{Stream: &streamv1.Stream{Name: "t"}}}}},
		"CREATE VIEW v":   {Op: &internalv1.Command_CreateView{CreateView: &internalv1.CreateView{Def: &internalv1.ViewDef{Name: "v"}}}},
		"DROP SECRET pw":  {Op: &internalv1.Command_DropSecret{DropSecret: &internalv1.DropSecret{Name: "pw"}}},
		"DROP TABLE t":    {Op: &internalv1.Command_DropObjects{DropObjects: &internalv1.DropObjects{Kind: internalv1.ObjectKind_OBJECT_KIND_TABLE, Names: []string{"t"}}}},
		" ":               {},
	} {
		if got := originOf(cmd); got.Action+" "+got.Object != want {
			t.Errorf("%q, want %q", got.Action+" "+got.Object, want)
		}
	}
}

// The audit log shows who was granted what, and never a password.
func TestOriginOfAccess(t *testing.T) {
	yes, no := true, false
	grants := &internalv1.ChangeGrants{Objects: []*internalv1.ObjectName{{Name: "pay"}, {Name: "Odd"}}, Privileges: uint32(access.Select | access.Insert), To: []string{"app"}, Grantable: true}
	revoked := &internalv1.ChangeGrants{DefaultsOf: []string{"boss"}, Privileges: uint32(access.Select), To: []string{"app"}, Revoke: true}
	for want, c := range map[string]*internalv1.AccessChange{
		`CREATE ROLE app SUPERUSER LOGIN PASSWORD *** IN ROLE readers`: {What: &internalv1.AccessChange_CreateRole{CreateRole: &internalv1.CreateRole{
			Def: &internalv1.RoleDef{Name: "app", Superuser: true, Login: true, Password: "SCRAM"}, MemberOf: []string{"readers"}}}},
		`ALTER ROLE app NOSUPERUSER LOGIN PASSWORD NULL`:                {What: &internalv1.AccessChange_AlterRole{AlterRole: &internalv1.AlterRole{Name: "app", Superuser: &no, Login: &yes, SetPassword: true}}},
		`GRANT SELECT, INSERT ON pay, "Odd" TO app WITH GRANT OPTION`:   {What: &internalv1.AccessChange_ChangeGrants{ChangeGrants: grants}},
		`ALTER DEFAULT PRIVILEGES FOR ROLE boss REVOKE SELECT FROM app`: {What: &internalv1.AccessChange_ChangeGrants{ChangeGrants: revoked}},
		`REVOKE readers FROM app`:                                       {What: &internalv1.AccessChange_ChangeMembers{ChangeMembers: &internalv1.ChangeMembers{Roles: []string{"readers"}, Members: []string{"app"}, Revoke: true}}},
	} {
		all := originOfAccess([]*internalv1.AccessChange{c, {What: &internalv1.AccessChange_DropRole{DropRole: &internalv1.DropRole{Name: "old"}}}})
		if got := all.Action + " " + all.Object; got != want || len(all.Also) != 1 || all.Also[0].Object != "old" {
			t.Errorf("%q, and %v; want %q", got, all.Also, want)
		}
	}
	if all := originOfAccess(make([]*internalv1.AccessChange, 3*maxChanges)); len(all.Also) != maxChanges {
		t.Errorf("%d entries of one command", len(all.Also))
	}
}

// Hours of failed logins fill neither the stream nor memory and hide no successful login, and every event is counted.
func TestAuditQueue(t *testing.T) {
	var q queue
	now := time.Now()
	kept, events, good := 0, 0, 0
	const seconds, guesses = 2 * 3600, 20
	for s := range seconds {
		now = now.Add(time.Second)
		for i := range guesses {
			q.add(logEntry{Role: strconv.Itoa(s*guesses + i), Action: "LOGIN", Outcome: "no"}, now)
		}
		if s%100 == 0 {
			q.add(logEntry{Role: "app", Action: "LOGIN", Outcome: outcomeOK}, now)
		}
		for _, e := range q.take(now, s == seconds-1) {
			kept++
			if events += e.Times; e.Outcome == outcomeOK {
				good++
			}
		}
	}
	if events != seconds*guesses+seconds/100 || good != seconds/100 || kept > 3*maxRefusalsHour+seconds/60+1+good {
		t.Errorf("%d entries for %d events, %d of them good", kept, events, good)
	}
}
