package project

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql/syntax"
)

// dropFirst makes the next attempt at the plan begin by dropping some objects of the sandbox, with their dependents, so that o can change.
func (m *migration) dropFirst(o object, why string, objects ...uint64) error {
	in, known := m.inventory(), len(m.obstacles.dropFirst)+len(m.obstacles.suspended)
	for _, other := range in.objects { // the graph has no indexes
		if other.kind == syntax.ObjectIndex && slices.Contains(objects, other.id) && m.managed[other.key()] {
			m.obstacles.dropFirst[other.key()] = why
		}
	}
	var roots []uint64
	for _, n := range in.Graph.Belongings(depgraph.Owns, objects...) {
		if n.Class != depgraph.Sequence {
			roots = append(roots, n.ID)
		}
	}
	for _, n := range in.Graph.Affected(depgraph.Input, roots...) {
		other, listed := in.relation(n)
		switch {
		case n.Class == depgraph.Policy && m.suspendPolicies(in.Graph, n.ID):
		case n.Class != depgraph.Policy && (!listed || other.implicit || n.ID >= m.current.State.NextObjectId && !m.managed[other.key()]):
		case !listed || !m.managed[other.key()]:
			return m.sources[o.key()].blame(fault.SQL(fault.Conflict, "2BP01", "cannot change %v (%s) because %v depends on it, which is not part of the project; drop that first", o, why, n))
		case other.key() == o.key():
			m.obstacles.dropFirst[other.key()] = why
		default:
			m.obstacles.dropFirst[other.key()] = fmt.Sprintf("it depends on %q (%s)", o.name, why)
		}
	}
	if len(m.obstacles.dropFirst)+len(m.obstacles.suspended) == known {
		return m.sources[o.key()].blame(fault.SQL(fault.Unsupported, "0A000", "cannot change %v (%s); make this change with millrace sql", o, why))
	}
	return &obstacle{}
}

func (m *migration) dropObstacles(ctx context.Context) error {
	var objects []object
	for _, o := range slices.Backward(m.current.objects) {
		if m.obstacles.dropFirst[o.key()] != "" {
			objects = append(objects, o)
		}
	}
	return m.all(ctx, objects, m.drop)
}

// drop drops an object, unless it has gone with another one. It never uses CASCADE, which could reach an object that is created meanwhile.
func (m *migration) drop(ctx context.Context, o object) error {
	c := m.box.catalog()
	var texts []string
	if _, exists := m.inventory().byKey[o.key()]; exists {
		if o.kind == syntax.ObjectTable {
			for _, e := range c.Graph.To(c.ByName[o.name].Stream.Id, depgraph.ForeignKey) {
				if table := c.Graph.Node(e.Dependent).Name; table != o.name && m.managed[key{name: table}] {
					texts = append(texts, "ALTER TABLE "+qualified(c, table)+" DROP CONSTRAINT "+syntax.NameText(e.From.Name))
				}
			}
		}
		texts = append(texts, "DROP "+reference(c, o))
	}
	if err := m.add(ctx, o, texts...); err != nil {
		return reworded(err, strings.TrimSuffix(err.Error(), ", or use CASCADE"))
	}
	if change := m.note(o, actionDrop); m.switched == nil {
		change.details = append(change.details, m.obstacles.dropFirst[o.key()])
	}
	if o.key().space == "" {
		m.dropsFrom = append(m.dropsFrom, o.id)
	}
	return nil
}
