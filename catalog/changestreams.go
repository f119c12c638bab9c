package catalog

import (
	"slices"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A change stream records the changes of a materialized view or table for CHANGELOG FROM. Unlike the log in changelogs.go, which is compacted and
// serves Kafka clients, it is a named stream that a source fills. Like an index, it belongs to its relation's owner and is dropped with the relation.

// ChangelogConnector is the connector type of a change stream.
const ChangelogConnector = "changelog"

// changeStreamIndex returns the index of a relation's change stream, or -1.
func changeStreamIndex(st *internalv1.ClusterState, of uint64) int {
	return slices.IndexFunc(st.Streams, func(s *internalv1.StreamDef) bool { return s.ChangelogOf == of && !s.ForQueue })
}

// checkChangeStream validates a new change stream. done is true if the relation already has one.
func checkChangeStream(st *internalv1.ClusterState, res *internalv1.CommandResult, def *internalv1.StreamDef) (done bool, err error) {
	if at := changeStreamIndex(st, def.ChangelogOf); at >= 0 && !def.ForQueue {
		res.ObjectId, res.Notice = st.Streams[at].Stream.Id, "the changelog already exists, skipping"
		return true, nil
	}
	if err := checkReads(st, kindStream, def.Stream.Name, nil, depgraph.InputsOf(def)); err != nil {
		return true, err
	}
	if viewIndex(st, def.ChangelogOf) < 0 {
		return true, fault.SQL(fault.Invalid, sqlWrongObjectType, "only a materialized view or table can have a changelog")
	}
	return false, nil
}

// ownChangeStream gives a new change stream to the owner of its relation, without the creator's default privileges.
func ownChangeStream(st *internalv1.ClusterState, priv *privileges, def *internalv1.StreamDef) {
	priv.disown(access.Relation, def.Stream.Name)
	if at, ok := findEntry(st.Access, access.Relation, st.Views[viewIndex(st, def.ChangelogOf)].Name); ok {
		owner := st.Access.Objects[at].Owner
		priv.entry(access.Relation, def.Stream.Name).Owner = owner
	}
}

// changeStreamOf returns the name of a relation's change stream, or "".
func changeStreamOf(st *internalv1.ClusterState, relation string) string {
	for _, s := range st.Streams {
		if s.ChangelogOf == 0 || s.ForQueue {
			continue
		}
		if at := viewIndex(st, s.ChangelogOf); at >= 0 && st.Views[at].Name == relation {
			return s.Stream.Name
		}
	}
	return ""
}

// followOwner gives a relation's change stream, or the streams of a queue, to the object's current owner.
func followOwner(st *internalv1.ClusterState, priv *privileges, relation string) {
	at, owned := findEntry(st.Access, access.Relation, relation)
	if !owned {
		return
	}
	owner := st.Access.Objects[at].Owner
	if stream := changeStreamOf(st, relation); stream != "" {
		transferOwnership(priv.entry(access.Relation, stream), owner)
	}
	for _, q := range st.Queues {
		if q.Name == relation {
			for _, s := range queueStreams(st, q) {
				transferOwnership(priv.entry(access.Relation, s.Stream.Name), owner)
			}
		}
	}
}

// withChangeStreams returns the objects that a GRANT or REVOKE applies to. A change stream contains all rows of its relation, so it loses the same
// privileges.
func withChangeStreams(st *internalv1.ClusterState, cmd header, c *internalv1.ChangeGrants) []*internalv1.ObjectName {
	all := slices.Clip(c.Objects)
	if !c.Revoke || len(c.Columns) > 0 || !cmd.has(changeStreamsFollowPrivileges) {
		return all
	}
	for _, on := range c.Objects {
		if stream := changeStreamOf(st, on.Name); on.Class == access.Relation && stream != "" {
			all = append(all, &internalv1.ObjectName{Class: access.Relation, Name: stream})
		}
	}
	return all
}

// moveChangeStream passes a relation's change streams to its replacement.
func moveChangeStream(w *workingState, from, to uint64) {
	for at, s := range w.st.Streams {
		if s.ChangelogOf == from {
			def := editStream(s)
			def.ChangelogOf = to
			setStream(w, at, def)
		}
	}
}

// errChangeStream rejects an action that would make a change stream differ from its relation's history.
func errChangeStream(def *internalv1.StreamDef, action string) *fault.Error {
	return fault.SQL(fault.Invalid, sqlWrongObjectType, "cannot %s stream %q, because it is the changelog of a view or table", action, def.Stream.Name)
}

// textsNaming returns the objects whose texts may name a relation or function. CHANGELOG FROM names the relation, but depends only on its change stream.
func textsNaming(g *depgraph.Graph, id uint64) map[uint64]bool {
	targets, out := []uint64{id}, map[uint64]bool{}
	for _, stream := range g.Dependents(depgraph.Changes, id) {
		targets = append(targets, stream.ID)
	}
	for _, n := range g.Dependents(depgraph.Query|depgraph.BoundCall, targets...) {
		out[n.ID] = true
	}
	return out
}
