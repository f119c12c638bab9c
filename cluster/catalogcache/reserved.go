package catalogcache

import (
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// BuiltInAlert is the name of the alert that reports the cluster's own problems.
const BuiltInAlert = "cluster"

// ForMonitors reports whether members of pg_monitor may read a relation without a grant: it is an internal table, or the built-in alert.
func (c *Snapshot) ForMonitors(name string) bool {
	o := c.ByName[name]
	return c.Internal(o) || o != nil && c.Views[ids.StreamID(o.ID)].GetAlert().GetBuiltIn()
}

// CheckNames refuses a client's command if it would take a name that is not the client's to take. Every protocol that creates objects passes through
// it. displaces reports that the command replaces the built-in alert.
func (c *Snapshot) CheckNames(who access.Identity, cmd *internalv1.Command) (displaces bool, err error) {
	if who.How == access.ByNode {
		return false, nil
	}
	for _, step := range cmd.GetStartJob().GetPlan().GetSteps() {
		for _, change := range step.Changes {
			also, err := c.CheckNames(who, change)
			if err != nil {
				return false, err
			}
			displaces = displaces || also
		}
	}
	names, temporary := newNames(cmd)
	for i, name := range names {
		switch {
		case internaltable.IsReserved(name) && (c.ByName[name] == nil || c.Internal(c.ByName[name])):
			return false, fault.SQL(fault.Invalid, "42939", "the name %q is reserved for the cluster's own use; choose another name", name)
		case i == 0 && !temporary && strings.HasPrefix(c.schema(name), TemporaryPrefix):
			return false, ErrNotTemporary
		case name == BuiltInAlert:
			if displaces, err = c.checkBuiltIn(who); err != nil {
				return false, err
			}
		}
	}
	return displaces, nil
}

// ErrNotTemporary refuses an object in a temporary schema that would outlive its session.
var ErrNotTemporary = fault.SQL(fault.Unsupported, "0A000", "only tables and plain views can be temporary; create the object in a permanent schema")

// checkBuiltIn lets a client take the built-in alert's name only if the client could drop the alert. The name is also protected during the first
// seconds of a cluster, before the alert exists.
func (c *Snapshot) checkBuiltIn(who access.Identity) (exists bool, err error) {
	o := c.ByName[BuiltInAlert]
	exists = o != nil && c.Views[ids.StreamID(o.ID)].GetAlert().GetBuiltIn()
	if !exists && (o != nil || c.State.HadBuiltIn) || c.Policy.Owns(who, relation(BuiltInAlert, "alert")) == nil {
		return exists, nil
	}
	return false, fault.New(fault.Denied, "permission denied: %q is the name of the built-in alert, which only a superuser can replace; choose another name", BuiltInAlert)
}

// newNames returns the names that a command adds to the namespace of relations, the object's own name first. temporary reports that the
// command may use a temporary schema.
func newNames(cmd *internalv1.Command) (names []string, temporary bool) {
	uniques := func(list []*internalv1.UniqueDef) {
		for _, u := range list {
			names = append(names, u.Name)
		}
	}
	switch op := cmd.Op.(type) {
	case *internalv1.Command_CreateStream:
		if def := op.CreateStream.Def; !def.GetInternal() {
			names = append(names, def.GetStream().GetName())
		}
	case *internalv1.Command_CreateTable:
		log := op.CreateTable.Log
		names = append(names, log.GetStream().GetName(), log.GetKeyName())
		uniques(log.GetUniques())
		temporary = log.GetTemporary() != nil
	case *internalv1.Command_CreateView:
		names = append(names, op.CreateView.Def.GetName())
	case *internalv1.Command_CreatePlainView:
		names, temporary = append(names, op.CreatePlainView.Def.GetName()), op.CreatePlainView.Def.GetTemporary() != nil
	case *internalv1.Command_CreateSink:
		names = append(names, op.CreateSink.Def.GetName())
	case *internalv1.Command_CreateQueue:
		names = append(names, op.CreateQueue.Def.GetName(), op.CreateQueue.DeadLetters.GetStream().GetName())
	case *internalv1.Command_CreateSequence:
		names, temporary = append(names, op.CreateSequence.Def.GetName()), op.CreateSequence.Def.GetOwnedBy() != 0
	case *internalv1.Command_CreateType:
		names = append(names, op.CreateType.Def.GetName())
	case *internalv1.Command_CreateIndex:
		names, temporary = append(names, op.CreateIndex.Def.GetName()), true
	case *internalv1.Command_ChangeConstraints:
		names, temporary = append(names, op.ChangeConstraints.To), true
		uniques(op.ChangeConstraints.AddUniques)
	case *internalv1.Command_RenameObject:
		if r := op.RenameObject; r.Kind != internalv1.ObjectKind_OBJECT_KIND_SCHEMA {
			names, temporary = append(names, r.To), strings.HasPrefix(r.Name, TemporaryPrefix)
		}
	}
	return names, temporary
}
