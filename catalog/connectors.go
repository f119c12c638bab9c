package catalog

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// captureID returns the ID of the capture that a new table joins: that of an existing table with the same key, or a new one. An ID is never reused, so
// the cleanup after the last table of a capture cannot remove the replication slot of a later one.
func captureID(st *internalv1.ClusterState, key string, log uint64) string {
	for _, s := range st.Streams {
		if id := s.Connector.GetCapture(); strings.HasSuffix(id, "/"+key) {
			return id
		}
	}
	return fmt.Sprintf("%s/%d/%s", st.ClusterId, log, key)
}

// checkConnector validates a connector, which may be nil.
func checkConnector(st *internalv1.ClusterState, of string, c *internalv1.Connector) error {
	switch {
	case c == nil:
		return nil
	case c.Type == "":
		return fault.New(fault.Invalid, "a connector requires a type")
	case proto.Size(c) > maxConnectorText:
		return fault.New(fault.TooLarge, "the options of %q have %d bytes, but the limit is %d", of, proto.Size(c), maxConnectorText)
	case c.Connection != "" && connectionIndex(st.Connections, c.Connection) < 0:
		return fault.SQL(fault.NotFound, sqlNoObject, "connection %q does not exist; create it with CREATE CONNECTION, or list the connections with SHOW CONNECTIONS", OneLine(c.Connection))
	}
	return checkSecrets(st.Secrets, c.Secrets)
}

func createSink(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.CreateSink) error {
	if c.Def.GetConnector() == nil {
		return fault.New(fault.Invalid, "a sink requires a connector")
	}
	displaceBuiltInAlert(w, cmd, res, c.Def.Name)
	id, done, err := newObject(w, cmd, res, kindSink, c.Def.Name, proto.Size(c.Def), c.IfNotExists)
	if done {
		return err
	}
	withholdDefaults(w.st, w.privileges, cmd, c.Def.Name, depgraph.InputsOf(c.Def)...)
	if err := checkReads(w.st, kindSink, c.Def.Name, nil, depgraph.InputsOf(c.Def)); err != nil {
		return err
	}
	if err := checkConnector(w.st, c.Def.Name, c.Def.Connector); err != nil {
		return err
	}
	def := proto.CloneOf(c.Def)
	def.Id, def.CreatedTick = id, cmd.Tick
	w.st.Sinks = append(slices.Clip(w.st.Sinks), def)
	return nil
}

// sinkIndex returns the index of the sink with an ID, or -1.
func sinkIndex(st *internalv1.ClusterState, id uint64) int {
	return slices.IndexFunc(st.Sinks, func(s *internalv1.SinkDef) bool { return s.Id == id })
}

// alterConnector pauses, resumes or reconfigures the connector of a sink, stream or table.
func alterConnector(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.AlterConnector) error {
	o, err := objectToAlter(w.st, res, c.Name, c.Kind, c.IfExists)
	// A source rebuilds its table's rows whenever the upstream columns change. The connector belongs to the log, which the rebuild keeps.
	if fault.HasReason(err, ReasonBeingReplaced) && cmd.has(connectorsChangeDuringRebuilds) {
		err = nil
	}
	if err != nil || o.id == 0 {
		return err
	}
	res.ObjectId = o.id
	if o.kind == kindSink {
		at := sinkIndex(w.st, o.id)
		was := w.st.Sinks[at].Connector
		next, err := alteredConnector(w.st, c, was)
		if err == nil && !proto.Equal(was, next) {
			w.editSink(at).Connector = next
		}
		return err
	}
	log := o.id
	if o.log != 0 {
		log = o.log
	}
	at := streamIndex(w.st, log)
	if at < 0 || w.st.Streams[at].Connector == nil {
		return fault.SQL(fault.Invalid, sqlWrongObjectType, "%s %q has no connector; SHOW SOURCES lists the objects that have one", kindWord(o.kind), c.Name)
	}
	if w.st.Streams[at].ChangelogOf != 0 && c.Start != "" {
		return errChangeStream(w.st.Streams[at], "move the position of")
	}
	was := w.st.Streams[at].Connector
	next, err := alteredConnector(w.st, c, was)
	if err == nil && !proto.Equal(was, next) {
		def := editStream(w.st.Streams[at])
		def.Connector = next
		setStream(w, at, def)
	}
	return err
}

// alteredConnector returns a copy of a connector with the changes of c.
func alteredConnector(st *internalv1.ClusterState, c *internalv1.AlterConnector, was *internalv1.Connector) (*internalv1.Connector, error) {
	next := proto.CloneOf(was)
	if c.Paused != nil {
		next.Paused = *c.Paused
	}
	if c.Start != "" {
		next.Start = c.Start
		next.Round++
	}
	for name, value := range c.Set {
		if next.Options == nil {
			next.Options = map[string]string{}
		}
		next.Options[name] = value
	}
	return next, checkConnector(st, c.Name, next)
}
