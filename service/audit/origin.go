package audit

import (
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/auth"
	"github.com/millrace/millrace/sql/syntax"
)

// Attribute records in a command which client asks for it, and refuses names that the client may not take.
func (l *Log) Attribute(cmd *internalv1.Command, who access.Identity) error {
	if who.How == access.ByNode || who.How == access.Nobody {
		return nil
	}
	displaces, err := l.Applied.Snapshot().CheckNames(who, cmd)
	if err != nil {
		return err
	}
	// While authentication is off there is no audit log. The command that turns it on is the first entry.
	if cmd.By = auth.OwnerFor(l.Applied.Policy(), who); l.Applied.Policy().Open() && cmd.GetChangeAccess() == nil {
		return nil
	}
	if cmd.Origin == nil {
		cmd.Origin = originOf(cmd)
	}
	if displaces {
		cmd.Origin.Also = append(cmd.Origin.Also, &internalv1.Origin{Action: "DROP ALERT", Object: catalogcache.BuiltInAlert})
	}
	cmd.Origin.Role, cmd.Origin.From = who.Label(), hostOf(who.From)
	return nil
}

// originOf derives the action and the object of a command from its fields. Operations are named after their statements, and the object's name
// is in the operation or in the definition that it contains.
func originOf(cmd *internalv1.Command) *internalv1.Origin {
	m := cmd.ProtoReflect()
	op := m.WhichOneof(m.Descriptor().Oneofs().ByName("op"))
	if op == nil {
		return &internalv1.Origin{}
	}
	switch op := cmd.Op.(type) {
	case *internalv1.Command_ChangeAccess:
		return originOfAccess(op.ChangeAccess.Changes)
	case *internalv1.Command_StartJob:
		return originOfJob(op.StartJob)
	case *internalv1.Command_UpdateJob: // the only action that clients propose
		return &internalv1.Origin{Action: "CANCEL JOB", Object: strconv.FormatUint(op.UpdateJob.Id, 10)}
	case *internalv1.Command_DropObjects:
		action := "DROP"
		if kind := op.DropObjects.Kind; kind != 0 {
			action += " " + strings.ReplaceAll(strings.TrimPrefix(kind.String(), "OBJECT_KIND_"), "_", " ")
		}
		return &internalv1.Origin{Action: action, Object: namesAfter("", op.DropObjects.Names)}
	case *internalv1.Command_ControlView:
		return &internalv1.Origin{Action: "ALTER MATERIALIZED VIEW", Object: syntax.Quoted(op.ControlView.Name) + viewControl(op.ControlView)}
	case *internalv1.Command_ChangeResourceGroup:
		action := strings.TrimPrefix(op.ChangeResourceGroup.Action.String(), "ACTION_")
		return &internalv1.Origin{Action: action + " RESOURCE GROUP", Object: op.ChangeResourceGroup.Name}
	case *internalv1.Command_AlterQueue:
		switch c := op.AlterQueue; {
		case c.RedriveTick != 0:
			return &internalv1.Origin{Action: "ALTER QUEUE", Object: syntax.Quoted(c.Name) + " REDRIVE"}
		case c.GetPaused():
			return &internalv1.Origin{Action: "ALTER QUEUE", Object: syntax.Quoted(c.Name) + " PAUSE"}
		case c.Paused != nil:
			return &internalv1.Origin{Action: "ALTER QUEUE", Object: syntax.Quoted(c.Name) + " RESUME"}
		}
	case *internalv1.Command_AlterDashboard:
		return &internalv1.Origin{Action: "ALTER DASHBOARD", Object: syntax.Quoted(op.AlterDashboard.Name) + dashboardChange(op.AlterDashboard)}
	case *internalv1.Command_RenameObject:
		return &internalv1.Origin{Action: "RENAME", Object: syntax.Quoted(op.RenameObject.Name) + " TO " + syntax.Quoted(op.RenameObject.To)}
	}
	return &internalv1.Origin{Action: strings.ToUpper(strings.ReplaceAll(string(op.Name()), "_", " ")), Object: nameIn(m.Get(op).Message(), 3)}
}

// originOfJob lists each kind of change that a job makes once.
func originOfJob(start *internalv1.StartJob) *internalv1.Origin {
	if project := start.Plan.GetProject(); project != nil {
		return &internalv1.Origin{Action: "APPLY PROJECT", Also: project.Changes}
	}
	var all []*internalv1.Origin
	for _, step := range start.Plan.GetSteps() {
		for _, change := range step.Changes {
			if o := originOf(change); !slices.ContainsFunc(all, func(known *internalv1.Origin) bool { return proto.Equal(known, o) }) {
				all = append(all, o)
			}
		}
	}
	if len(all) == 0 {
		return &internalv1.Origin{Action: strings.ToUpper(catalog.JobKindName(start.Job.GetKind())), Object: start.Job.GetName()}
	}
	all[0].Also = all[1:]
	return all[0]
}

// viewControl describes an action that a client can request, with a leading space.
func viewControl(c *internalv1.ControlView) string {
	switch c.Action.(type) {
	case *internalv1.ControlView_Pause:
		return " PAUSE"
	case *internalv1.ControlView_Resume:
		return " RESUME"
	}
	return " SET resource_group = " + strconv.Quote(c.GetResourceGroup())
}

// dashboardChange describes the action of an ALTER DASHBOARD, with a leading space. It omits queries, which may quote sensitive values.
func dashboardChange(alter *internalv1.AlterDashboard) string {
	switch c := alter.Change.(type) {
	case *internalv1.AlterDashboard_AddPanel:
		return " ADD PANEL " + syntax.Quoted(c.AddPanel.Name)
	case *internalv1.AlterDashboard_ReplacePanel:
		return " REPLACE PANEL " + syntax.Quoted(c.ReplacePanel.Name)
	case *internalv1.AlterDashboard_DropPanel_:
		return " DROP PANEL " + syntax.Quoted(c.DropPanel.Name)
	case *internalv1.AlterDashboard_MovePanel_:
		return " MOVE PANEL " + syntax.Quoted(c.MovePanel.Name)
	case *internalv1.AlterDashboard_Rename:
		return " RENAME TO " + syntax.Quoted(c.Rename)
	}
	return " SET"
}

// nameIn returns the names in a message, or in the first nested message that has any.
func nameIn(m protoreflect.Message, depth int) string {
	for _, field := range []protoreflect.Name{"name", "names"} {
		fd := m.Descriptor().Fields().ByName(field)
		switch {
		case fd == nil || fd.Kind() != protoreflect.StringKind:
		case fd.IsList():
			var names []string
			for i := range m.Get(fd).List().Len() {
				names = append(names, m.Get(fd).List().Get(i).String())
			}
			return strings.Join(names, ", ")
		default:
			return m.Get(fd).String()
		}
	}
	fields := m.Descriptor().Fields()
	for i := 0; i < fields.Len() && depth > 0; i++ {
		if fd := fields.Get(i); fd.Message() != nil && !fd.IsList() && !fd.IsMap() && m.Has(fd) {
			if name := nameIn(m.Get(fd).Message(), depth-1); name != "" {
				return name
			}
		}
	}
	return ""
}
