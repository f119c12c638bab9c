package catalog

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// commandSource draws commands about objects. It uses few names, so that they collide, and it plans each command against a state that may be a few
// commands old, as a session does.
type commandSource struct {
	*rand.Rand
	st *internalv1.ClusterState
}

func oneOf[T any](r *commandSource, list ...T) (picked T) {
	if len(list) > 0 {
		picked = list[r.IntN(len(list))]
	}
	return picked
}

func (r *commandSource) chance(percent int) bool { return r.IntN(100) < percent }

func (r *commandSource) name() string {
	return oneOf(r, "", "", "", "app.", "lib.") + oneOf(r, "a", "b", "c", "d", "e", "f", "g", "h")
}

func (r *commandSource) short() string  { return oneOf(r, "x", "y") }
func (r *commandSource) column() string { return oneOf(r, "p", "q", "r") }
func (r *commandSource) role() string   { return oneOf(r, "ann", "bob") }

func (r *commandSource) view() *internalv1.ViewDef { return oneOf(r, r.st.Views...) }
func (r *commandSource) stream() *streamv1.Stream  { return oneOf(r, r.st.Streams...).GetStream() }

// existing returns the name of some object in the namespace of relations.
func (r *commandSource) existing() string {
	if len(r.st.Queues) > 0 && r.chance(10) {
		return oneOf(r, r.st.Queues...).Name
	}
	return oneOf(r, r.view().GetName(), r.view().GetName(), r.stream().GetName(), oneOf(r, r.st.PlainViews...).GetName(), oneOf(r, r.st.Sinks...).GetName(),
		oneOf(r, r.st.Sequences...).GetName(), oneOf(r, r.st.Types...).GetName())
}

// inputs returns dependencies as the planner does: with those of the plain views among them.
func (r *commandSource) inputs() (ids []uint64) {
	add := func(more ...uint64) {
		for _, id := range more {
			if id != 0 && !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
		}
	}
	for range 1 + r.IntN(2) {
		switch s, plain := r.stream(), oneOf(r, r.st.PlainViews...); r.IntN(6) {
		case 0:
			add(plain.GetId())
			add(plain.GetDependsOn()...)
		case 1:
			add(oneOf(r, r.st.Functions...).GetId())
		case 2:
			if len(s.GetPrimaryKey()) == 0 && s.GetTopic().GetLaneOf() == 0 {
				add(s.GetId())
			}
		default:
			add(r.view().GetId())
		}
	}
	return ids
}

func (r *commandSource) expression() string {
	if q := oneOf(r, r.st.Sequences...); q != nil && r.chance(50) {
		return nextvalOf(r.st, q.Name)
	}
	if f := oneOf(r, r.st.Functions...); f != nil && r.chance(50) {
		return "1 + " + strings.Replace(f.Name, "integer", "1", 1)
	}
	return ""
}

func (r *commandSource) columnNamed(name string) *millracev1.Column {
	c := &millracev1.Column{Name: name, Type: "bigint", Declared: "integer", Default: r.expression()}
	if t := oneOf(r, r.st.Types...); t != nil && r.chance(20) {
		c.Type, c.Declared, c.UserType = "text", EnumOf(t).Declared().String(), t.Name
	}
	if r.chance(5) {
		c.Default, c.Generated = "", oneOf(r, r.st.Functions...).GetName()
	}
	return c
}

func (r *commandSource) columns() []*millracev1.Column {
	return []*millracev1.Column{{Name: "k", Type: "bigint"}, r.columnNamed("p"), r.columnNamed("q")}
}

func (r *commandSource) connector() *internalv1.Connector {
	c := &internalv1.Connector{Type: "postgres", Connection: oneOf(r, "", r.short())}
	if r.chance(30) {
		c.Secrets = map[string]string{"password": r.short()}
	}
	return c
}

func (r *commandSource) sequence(name string) *internalv1.SequenceDef {
	q := &internalv1.SequenceDef{Name: name, Increment: 1, Min: 1, Max: 100, Start: 1}
	if r.chance(50) {
		q.OwnedBy, q.OwnedColumn = r.view().GetTable(), r.column()
	}
	return q
}

func (r *commandSource) foreignKey() []*internalv1.ForeignKeyDef {
	return []*internalv1.ForeignKeyDef{{Name: "fk" + r.short(), Columns: []string{r.column()}, Table: r.view().GetTable(), Keys: []string{oneOf(r, "k", r.column())}}}
}

func (r *commandSource) viewDef(name string) *internalv1.ViewDef {
	v := &internalv1.ViewDef{Name: name, DependsOn: r.inputs(), Columns: []*millracev1.Column{{Name: "k", Type: "bigint"}}, Plan: []byte(r.short())}
	if r.chance(30) {
		v.Alert = &internalv1.AlertDef{BuiltIn: r.chance(30)}
		if r.chance(50) {
			v.Alert.Notify = []string{r.short()}
		}
	}
	return v
}

// replacement replaces a view together with the views above it.
func (r *commandSource) replacement() *internalv1.CreateView {
	old := r.view()
	c := &internalv1.CreateView{Def: r.viewDef(old.GetName()), Replace: true}
	if c.Def.Alert = old.GetAlert(); old == nil || r.chance(20) {
		return c
	}
	c.FirstId = r.st.NextObjectId
	successor := map[uint64]uint64{old.Id: c.FirstId}
	for i, v := range Dependents(r.st, old.Id) {
		rebuilt := &internalv1.RebuiltView{Replaces: v.Id}
		for _, id := range v.DependsOn {
			rebuilt.DependsOn = append(rebuilt.DependsOn, cmp.Or(successor[id], id))
		}
		successor[v.Id], c.Dependents = c.FirstId+uint64(i)+1, append(c.Dependents, rebuilt)
	}
	return c
}

func (r *commandSource) alteration() *internalv1.AlterColumns {
	c, ch := &internalv1.AlterColumns{Name: r.stream().GetName()}, &internalv1.ColumnChange{Column: r.column()}
	switch r.IntN(5) {
	case 0:
		ch.What = &internalv1.ColumnChange_Add{Add: r.columnNamed(ch.Column)}
	case 1:
		ch.What = &internalv1.ColumnChange_Drop{Drop: true}
	case 2:
		ch.What = &internalv1.ColumnChange_Rename{Rename: r.column()}
	case 3:
		ch.What = &internalv1.ColumnChange_SetDefault{SetDefault: r.expression()}
	case 4:
		ch.What = &internalv1.ColumnChange_SetDeclared{}
	}
	for _, v := range r.st.Views {
		c.Unaffected = append(c.Unaffected, &internalv1.ViewText{Object: v.Id, Digest: DigestOf(v.Sql)})
	}
	c.Changes = append(c.Changes, ch)
	return c
}

func (r *commandSource) queue() proto.Message {
	c := &internalv1.CreateQueue{
		Def:         &internalv1.QueueDef{Name: r.name()},
		DeadLetters: &internalv1.StreamDef{Stream: &streamv1.Stream{Name: r.name(), Format: "json"}},
	}
	if s := oneOf(r, r.st.Streams...); len(s.GetStream().GetPrimaryKey()) == 0 && s.GetStream().GetTopic().GetLaneOf() == 0 && !s.GetInternal() {
		c.Def.Stream = s.GetStream().GetId()
	}
	return c
}

func (r *commandSource) accessChange() *internalv1.AccessChange {
	on := oneOf(r, &internalv1.ObjectName{Class: access.Relation, Name: r.existing()}, &internalv1.ObjectName{Class: access.Connection, Name: r.short()},
		&internalv1.ObjectName{Class: access.Dashboard, Name: r.short()}, &internalv1.ObjectName{Class: access.Schema, Name: "app"})
	grant := &internalv1.ChangeGrants{Objects: []*internalv1.ObjectName{on}, To: []string{r.role()}, Privileges: uint32(access.Select), Revoke: r.chance(30)}
	return oneOf(r,
		&internalv1.AccessChange{What: &internalv1.AccessChange_CreateRole{CreateRole: &internalv1.CreateRole{Def: &internalv1.RoleDef{Name: r.role()}}}},
		&internalv1.AccessChange{What: &internalv1.AccessChange_DropRole{DropRole: &internalv1.DropRole{Name: r.role()}}},
		&internalv1.AccessChange{What: &internalv1.AccessChange_ChangeGrants{ChangeGrants: grant}},
		&internalv1.AccessChange{What: &internalv1.AccessChange_SetOwner{SetOwner: &internalv1.SetOwner{Object: on, Owner: r.role()}}},
		&internalv1.AccessChange{What: &internalv1.AccessChange_ReassignOwned{ReassignOwned: &internalv1.ReassignOwned{From: []string{r.role()}, To: r.role()}}},
		&internalv1.AccessChange{What: &internalv1.AccessChange_DropOwned{DropOwned: &internalv1.DropOwned{Roles: []string{r.role()}, Cascade: r.chance(50)}}},
	)
}

// operations returns generators of the operations that create, change or drop objects. Those that appear twice are drawn twice as often.
func (r *commandSource) operations() []func() proto.Message {
	schema := func() string { return oneOf(r, "app", "lib") }
	function := func() string { return r.name() + "(integer)" }
	hidden := func(is func(*internalv1.ViewDef) bool) uint64 {
		return oneOf(r, slices.DeleteFunc(slices.Clone(r.st.Views), func(v *internalv1.ViewDef) bool { return !is(v) })...).GetId()
	}
	view := func() proto.Message { return &internalv1.CreateView{Def: r.viewDef(r.name())} }
	replace := func() proto.Message { return r.replacement() }
	alter := func() proto.Message { return r.alteration() }
	swap := func() proto.Message {
		return &internalv1.SwapView{Id: hidden(func(v *internalv1.ViewDef) bool { return v.Replaces != 0 }), EqualTick: math.MaxUint32}
	}
	drop := func() proto.Message {
		return &internalv1.DropObjects{Names: []string{r.existing(), r.existing()}[:1+r.IntN(2)], IfExists: true, Cascade: r.chance(40)}
	}
	privileges := func() proto.Message {
		return &internalv1.ChangeAccess{Changes: []*internalv1.AccessChange{r.accessChange()}}
	}
	return []func() proto.Message{
		view, view, replace, replace, alter, alter, swap, swap, drop, drop, privileges, privileges,
		func() proto.Message {
			s := &streamv1.Stream{Name: r.name(), Format: "json", Columns: r.columns(), Topic: &millracev1.Topic{Partitions: oneOf[uint32](r, 2, 9)}}
			return &internalv1.CreateStream{Def: &internalv1.StreamDef{Stream: s, Connector: oneOf(r, nil, nil, r.connector())}}
		},
		func() proto.Message {
			return &internalv1.CreateStream{Def: &internalv1.StreamDef{Stream: &streamv1.Stream{Name: r.name(), Format: "json", Columns: r.columns(), Log: r.stream().GetId()}}}
		},
		func() proto.Message {
			of := r.view()
			s := &streamv1.Stream{Name: r.name(), Format: "json"}
			for _, c := range of.GetColumns() {
				s.Columns = append(s.Columns, &millracev1.Column{Name: c.Name, Type: c.Type, Declared: c.Declared})
			}
			return &internalv1.CreateStream{Def: &internalv1.StreamDef{Stream: s, ChangelogOf: of.GetId()}}
		},
		func() proto.Message {
			s := &streamv1.Stream{Name: r.name(), Format: "json", Columns: r.columns(), PrimaryKey: []string{"k"}}
			return &internalv1.CreateTable{Log: &internalv1.StreamDef{Stream: s, References: oneOf(r, nil, r.foreignKey()), Connector: oneOf(r, nil, nil, r.connector())}}
		},
		func() proto.Message {
			c := &internalv1.ChangeConstraints{Log: r.view().GetTable(), Cascade: r.chance(50)}
			switch r.IntN(3) {
			case 0:
				c.AddUniques = []*internalv1.UniqueDef{{Name: "u" + r.short(), Columns: []string{r.column()}}}
			case 1:
				c.AddReferences = r.foreignKey()
			case 2:
				c.Drop = []string{oneOf(r, "u", "fk") + r.short()}
			}
			return c
		},
		func() proto.Message {
			return &internalv1.CreatePlainView{Def: &internalv1.PlainViewDef{Name: r.name(), DependsOn: r.inputs()}, Replace: true}
		},
		func() proto.Message {
			return &internalv1.CreateSink{Def: &internalv1.SinkDef{Name: r.name(), Reads: r.view().GetId(), Connector: r.connector()}}
		},
		func() proto.Message {
			return &internalv1.CreateFunction{Def: &internalv1.FunctionDef{Name: function(), Body: r.expression(), DependsOn: oneOf(r, nil, r.inputs())}, Replace: true}
		},
		func() proto.Message {
			return &internalv1.DropObjects{Names: []string{function()}, Cascade: r.chance(50)}
		},
		func() proto.Message { return &internalv1.RenameObject{Name: function(), To: function()} },
		func() proto.Message { return &internalv1.RenameObject{Name: r.existing(), To: r.name()} },
		func() proto.Message { return &internalv1.RenameObject{Name: schema(), To: schema(), Kind: kindSchema} },
		func() proto.Message { return &internalv1.CreateSchema{Def: &internalv1.SchemaDef{Name: schema()}} },
		func() proto.Message { return &internalv1.DropSchema{Names: []string{schema()}, Cascade: r.chance(30)} },
		func() proto.Message { return &internalv1.CreateSequence{Def: r.sequence(r.name())} },
		func() proto.Message { return &internalv1.AlterSequence{Name: r.existing(), Def: r.sequence("")} },
		func() proto.Message {
			return &internalv1.DropSequences{Names: []string{oneOf(r, r.st.Sequences...).GetName()}, Cascade: r.chance(50)}
		},
		func() proto.Message {
			return &internalv1.CreateType{Def: &internalv1.TypeDef{Name: r.name(), Labels: []string{"a"}}}
		},
		func() proto.Message {
			return &internalv1.AlterType{Name: oneOf(r, r.st.Types...).GetName(), AddLabel: fmt.Sprint(r.IntN(9))}
		},
		func() proto.Message { return &internalv1.DropTypes{Names: []string{oneOf(r, r.st.Types...).GetName()}} },
		func() proto.Message {
			return &internalv1.DropReplaced{Id: hidden(func(v *internalv1.ViewDef) bool { return v.ReplacedBy != 0 })}
		},
		func() proto.Message { return &internalv1.CancelReplacement{Name: r.view().GetName()} },
		func() proto.Message { return &internalv1.WidenView{Id: r.view().GetId(), Partitions: 4} },
		func() proto.Message { return &internalv1.CancelWidening{Id: r.view().GetId()} },
		func() proto.Message { return &internalv1.KeepChanges{View: r.view().GetId(), Drop: r.chance(30)} },
		func() proto.Message { return &internalv1.AlterTopic{Name: r.stream().GetName(), Partitions: 14} },
		func() proto.Message {
			return &internalv1.CreateSecret{Def: &internalv1.SecretDef{Name: r.short(), Env: "E"}, Replace: true}
		},
		func() proto.Message { return &internalv1.DropSecret{Name: r.short()} },
		func() proto.Message {
			return &internalv1.CreateConnection{Def: &internalv1.ConnectionDef{Name: r.short(), Type: r.short(), Secrets: r.connector().Secrets}, Replace: true}
		},
		func() proto.Message { return &internalv1.DropConnection{Name: r.short()} },
		func() proto.Message {
			return &internalv1.CreateReceiver{Def: &internalv1.ReceiverDef{Name: r.short()}, Replace: true}
		},
		func() proto.Message { return &internalv1.DropReceiver{Name: r.short(), Cascade: r.chance(50)} },
		func() proto.Message {
			return &internalv1.AlterAlert{Name: r.view().GetName(), SetNotify: true, Notify: []string{r.short()}}
		},
		func() proto.Message {
			return &internalv1.CreateSilence{Def: &internalv1.SilenceDef{Alert: r.view().GetName()}, ForUs: 1}
		},
		func() proto.Message {
			panel := &internalv1.PanelDef{Name: "p", Reads: map[string]string{"written": r.existing()}}
			return &internalv1.CreateDashboard{Def: &internalv1.DashboardDef{Name: r.short(), Panels: []*internalv1.PanelDef{panel}}, Replace: true}
		},
		func() proto.Message {
			return &internalv1.AlterDashboard{Name: r.short(), Change: &internalv1.AlterDashboard_Rename{Rename: r.short()}}
		},
		func() proto.Message { return &internalv1.DropDashboard{Names: []string{r.short()}} },
	}
}

// commandOf wraps an operation.
func commandOf(op proto.Message) *internalv1.Command {
	cmd := &internalv1.Command{}
	fields := cmd.ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()
	for i := range fields.Len() {
		if f := fields.Get(i); f.Message() == op.ProtoReflect().Descriptor() {
			cmd.ProtoReflect().Set(f, protoreflect.ValueOfMessage(op.ProtoReflect()))
		}
	}
	return cmd
}

// randomSteps is the length of one history.
const randomSteps = 400

// applyRandomCommands applies the history of a seed at a cluster version, and passes each command that changes the state to check.
func applyRandomCommands(seed uint64, version uint32, check func(before, after *internalv1.ClusterState, cmd *internalv1.Command)) *internalv1.ClusterState {
	r := &commandSource{Rand: rand.New(rand.NewPCG(seed, 0))}
	st := &internalv1.ClusterState{Version: version, ClusterId: "c", PartitionCount: 4, OriginalPartitions: 2, Growths: []uint32{4}, NextObjectId: 1}
	operations := r.operations()
	if version > release03 {
		operations = append(operations, r.queue)
	}
	for step := range uint64(randomSteps) {
		if r.st == nil || r.chance(80) {
			r.st = st
		}
		cmd := commandOf(oneOf(r, operations...)())
		cmd.Version, cmd.Tick, cmd.By = version, step+1, oneOf(r, st.Access.GetRoles()...).GetId()
		if next, _, _ := Apply(st, step+1, cmd); next != st {
			check(st, next, cmd)
			st = next
		}
	}
	return st
}
