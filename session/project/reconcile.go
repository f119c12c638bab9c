package project

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/session/queuesql"
	"github.com/millrace/millrace/sql/syntax"
)

// createText returns the statement that creates a desired object.
func (m *migration) createText(o object) (string, error) {
	if s := m.sources[o.key()]; s != nil {
		return s.text, nil
	}
	return definition(m.desired.Snapshot, o)
}

// reconcile creates or changes an object outside a deployment. have is the sandbox at the start of the phase.
func (m *migration) reconcile(ctx context.Context, o object, have *inventory) error {
	if m.sources[o.key()] == nil || o.kind == syntax.ObjectIndex { // the statement of another object may have created or dropped it
		have = m.inventory()
	}
	text, err := m.createText(o)
	if err != nil {
		return err
	}
	old, exists := have.byKey[o.key()]
	if o.hasLog() {
		exists = m.box.catalog().Known(o.name)
	}
	switch {
	case !exists && o.implicit:
		return fault.New(fault.NotFound, "%v has not been created", o)
	case !exists:
		if err = m.add(ctx, o, append([]string{text}, m.restrictCalls(o)...)...); err == nil {
			m.note(o, actionCreate)
		}
	case !o.hasLog():
		return m.replace(ctx, old, o, text)
	}
	if err != nil || !o.hasLog() {
		return err
	}
	return m.alterRelation(ctx, o) // the project may alter a relation that it has just created
}

// inventory returns the objects of the sandbox.
func (m *migration) inventory() *inventory {
	if m.listed == nil || m.listed.Snapshot != m.box.catalog() {
		m.listed = inventoryOf(m.box.catalog())
	}
	return m.listed
}

// replace changes an object that has no rows, unless it is as desired. text is its definition.
func (m *migration) replace(ctx context.Context, old, o object, text string) error {
	c := m.box.catalog()
	if same, err := m.isDesired(old, o); same || err != nil {
		return err
	}
	var alter []string
	switch o.kind {
	case syntax.ObjectSequence:
		alter = []string{"ALTER " + reference(c, o) + sequenceOptions(m.desired.Sequences[o.name])}
	case syntax.ObjectType:
		alter = addLabels(reference(c, o), typeDef(c, o.name).Labels, typeDef(m.desired.Snapshot, o.name).Labels)
	case syntax.ObjectQueue:
		alter = m.alterQueue(o)
	case syntax.ObjectDomain, syntax.ObjectIndex, syntax.ObjectSink:
	default:
		alter = []string{text}
	}
	if alter != nil {
		err := m.add(ctx, o, alter...)
		if err == nil {
			m.note(o, actionAlter)
		}
		return err
	}
	err := m.add(ctx, o, "DROP "+reference(c, old), text)
	if err == nil {
		m.note(o, actionRecreate, "its definition cannot be altered")
	} else if (o.kind == syntax.ObjectType || o.kind == syntax.ObjectDomain) && len(c.Graph.To(old.id, depgraph.ColumnType)) > 0 {
		return m.sources[o.key()].blame(fault.SQL(fault.Conflict, "2BP01", "cannot change %v while a column has it; "+
			"define a type with another name, copy the values to a new column of that type, and remove the old column", o))
	}
	return err
}

// addedOption is an option that connectors add to a new sink themselves.
const addedOption = "exact_keys"

func (m *migration) isDesired(old, o object) (bool, error) {
	c := m.box.catalog()
	was, err := definition(c, old)
	switch o.kind {
	case syntax.ObjectReceiver: // its definition is masked
		a, b := c.Receiver(o.name), m.desired.Receiver(o.name)
		return a.Type == b.Type && slices.Equal(a.Urls, b.Urls) && maps.Equal(a.Options, b.Options), nil
	case syntax.ObjectSink:
		def, want := proto.CloneOf(c.Sink(o.name)), m.desired.Sink(o.name)
		if want.Connector.Options[addedOption] == "" {
			delete(def.Connector.Options, addedOption)
		}
		// Its plan contains the functions and plain views that its query uses.
		if def.Query != "" && def.Id < m.current.State.NextObjectId && !sameOperators(def.Plan, want.Plan) && len(c.Graph.Inputs(def.Id)) > 1 {
			return false, nil
		}
		was, err = sinkDefinition(c, def)
	}
	is, other := definition(m.desired.Snapshot, o)
	return sameSQL(was, is), cmp.Or(err, other)
}

// sameOperators reports whether the encoded plans of two sinks differ at most in the ID and the name of their stream.
func sameOperators(a, b []byte) bool {
	operators := func(encoded []byte) []byte {
		p, err := plan.Unmarshal(encoded)
		if err != nil {
			return nil
		}
		for _, op := range p.Stages[0].Ops {
			if op.Scan != nil {
				op.Scan.Object, op.Scan.Name = 0, ""
			}
		}
		encoded, _ = plan.Marshal(&plan.Plan{Version: p.Version, Stages: p.Stages[:1]}) // it has just been decoded
		return encoded
	}
	return len(a)+len(b) == 0 || plan.Equal(operators(a), operators(b))
}

// addLabels returns the statements that extend an enum, or nil if labels are removed or reordered.
func addLabels(enum string, have, want []string) (out []string) {
	for _, label := range want {
		add := "ALTER " + enum + " ADD VALUE " + syntax.LiteralText(label)
		switch {
		case len(have) == 0:
			out = append(out, add)
		case have[0] != label:
			out = append(out, add+" BEFORE "+syntax.LiteralText(have[0]))
		default:
			have = have[1:]
		}
	}
	if len(have) > 0 {
		return nil
	}
	return out
}

// alterQueue returns the statement that changes the retry options of a queue, or nil if it differs in more.
func (m *migration) alterQueue(o object) []string {
	c, want := m.box.catalog(), m.desired.Queue(o.name)
	altered, to := proto.CloneOf(c.Queue(o.name)), want.Options
	set := altered.Options
	set.LockTimeoutUs, set.MaxAttempts, set.BackoffUs, set.MaxBackoffUs = to.LockTimeoutUs, to.MaxAttempts, to.BackoffUs, to.MaxBackoffUs
	if queuesql.Definition(c, altered) != queuesql.Definition(m.desired.Snapshot, want) {
		return nil
	}
	return []string{fmt.Sprintf("ALTER %s SET (max_attempts = %d, lock_timeout = '%s', backoff = '%s', max_backoff = '%s')", reference(c, o), to.GetMaxAttempts(),
		syntax.DurationText(to.GetLockTimeoutUs()), syntax.DurationText(to.GetBackoffUs()), syntax.DurationText(to.GetMaxBackoffUs()))}
}

// setAttributes gives an object its desired comments, and a sequence its owner.
func (m *migration) setAttributes(ctx context.Context, o object) error {
	have, want := attributes(m.box.catalog(), o), attributes(m.desired.Snapshot, o)
	for statement := range have {
		none := "NONE"
		if strings.HasPrefix(statement, "COMMENT") {
			none = "NULL"
		}
		want[statement] = cmp.Or(want[statement], none)
	}
	for _, statement := range slices.Sorted(maps.Keys(want)) {
		if have[statement] == want[statement] {
			continue
		}
		if err := m.add(ctx, o, statement+want[statement]); err != nil {
			return err
		}
		m.note(o, actionAlter, statement+want[statement])
	}
	return nil
}
