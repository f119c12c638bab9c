package catalogcache

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// ColumnNames returns the names alone.
func ColumnNames(columns record.Schema) []string {
	out := make([]string, len(columns))
	for i, f := range columns {
		out[i] = f.Name
	}
	return out
}

// Connection returns the connection of a name; nil: there is none.
func (c *Snapshot) Connection(name string) *internalv1.ConnectionDef {
	i := slices.IndexFunc(c.State.Connections, func(x *internalv1.ConnectionDef) bool { return x.Name == name })
	if i < 0 {
		return nil
	}
	return c.State.Connections[i]
}

// Sink returns the sink of a name; nil: there is none.
func (c *Snapshot) Sink(name string) *internalv1.SinkDef {
	i := slices.IndexFunc(c.State.Sinks, func(x *internalv1.SinkDef) bool { return x.Name == name })
	if i < 0 {
		return nil
	}
	return c.State.Sinks[i]
}

// HasConnected returns an error unless there is a sink, connection or secret of a name.
func (c *Snapshot) HasConnected(kind syntax.ObjectKind, name string) error {
	if kind == syntax.ObjectSink && c.Sink(name) != nil || kind == syntax.ObjectConnection && c.Connection(name) != nil || kind == syntax.ObjectSecret && c.Secret(name) != nil {
		return nil
	}
	if o := c.ByName[name]; o != nil && kind == syntax.ObjectSink {
		return fault.SQL(fault.Invalid, "42809", "%q is %s, not a sink", name, o.Kind.One())
	}
	return fault.SQL(fault.NotFound, "42704", "%s %q does not exist; SHOW %sS lists them", kind, name, strings.ToUpper(string(kind)))
}

// Secret returns where the secret of a name is; nil: there is none.
func (c *Snapshot) Secret(name string) *internalv1.SecretDef {
	i := slices.IndexFunc(c.State.Secrets, func(x *internalv1.SecretDef) bool { return x.Name == name })
	if i < 0 {
		return nil
	}
	return c.State.Secrets[i]
}

// Receiver returns the receiver of a name; nil: there is none.
func (c *Snapshot) Receiver(name string) *internalv1.ReceiverDef {
	for _, r := range c.State.Receivers {
		if r.Name == name {
			return r
		}
	}
	return nil
}

// Silences returns those that last.
func (c *Snapshot) Silences() []*internalv1.SilenceDef {
	now := c.Time()
	return slices.DeleteFunc(slices.Clone(c.State.Silences), func(s *internalv1.SilenceDef) bool { return s.UntilUs <= now.UnixMicro() })
}

// HasNotified returns an error unless there is a receiver of a name, or a silence of a number.
func (c *Snapshot) HasNotified(kind syntax.ObjectKind, name string) error {
	switch {
	case kind == syntax.ObjectReceiver && c.Receiver(name) == nil:
		return fault.SQL(fault.NotFound, "42704", "receiver %q does not exist; SHOW RECEIVERS lists them", name)
	case kind == syntax.ObjectSilence && !slices.ContainsFunc(c.Silences(), func(s *internalv1.SilenceDef) bool { return strconv.FormatUint(s.Id, 10) == name }):
		return fault.SQL(fault.NotFound, "42704", "silence %s does not exist or has expired; SHOW SILENCES lists the active silences", name)
	}
	return nil
}

// NameOf returns the name of a relation by its id, of what was replaced that of what took its place.
func (c *Snapshot) NameOf(id uint64) string {
	if v := c.Views[ids.StreamID(id)]; v != nil {
		return cmp.Or(c.Views[ids.StreamID(c.Newest(id))], v).Name // RENAME does not change replaced views
	}
	return c.Streams[ids.StreamID(id)].GetStream().GetName()
}

// ConnectorOf returns a connector as statements have it; nil: there is none.
func ConnectorOf(by *internalv1.Connector) *syntax.Connected {
	if by == nil {
		return nil
	}
	return &syntax.Connected{Type: by.Type, Connection: by.Connection, Options: catalog.StatedOptions(by), Secrets: by.Secrets}
}

var deadFields = record.Schema{{Name: "tick", Type: record.BigInt}, {Name: "number", Type: record.BigInt}, {Name: "row", Type: record.JSONB}, {Name: "error", Type: record.Text},
	{Name: "at", Type: record.TimestampTZ}}

// RefusedBy implements sql.SinkCatalog.
func (c *Snapshot) RefusedBy(name string) *sql.Object {
	sink := c.Sink(name)
	if sink == nil {
		return nil
	}
	o := &sql.Object{Kind: syntax.ObjectPlainView, ID: sink.Id, Name: name, Columns: deadFields}
	if c.Internal(c.ByName[internaltable.SinkDead]) {
		o.Text = fmt.Sprintf(`CREATE VIEW dead AS SELECT "tick", "number", "row", "error", "time" AS "at" FROM %s WHERE sink = %d`, internaltable.SinkDead, sink.Id)
	} else {
		o.Text = "CREATE VIEW dead AS SELECT NULL::BIGINT, NULL::BIGINT, NULL::JSONB, NULL::TEXT, NULL::TIMESTAMPTZ WHERE false"
	}
	return o
}

// Connects returns the connection and the secrets that a connector uses.
func (c *Snapshot) Connects(by *internalv1.Connector) (out []proto.Message) {
	names := map[string]bool{}
	for _, s := range by.Secrets {
		names[s] = true
	}
	for _, x := range c.State.Connections {
		if x.Name == by.Connection {
			out = append(out, x)
			for _, s := range x.Secrets {
				names[s] = true
			}
		}
	}
	for _, s := range c.State.Secrets {
		if names[s.Name] {
			out = append(out, s)
		}
	}
	return out
}

// SinkReads returns what a sink reads, or what has taken its place; nil: it isn't known here. Of a sink with a query of its own it is the stream, with the
// query's columns and plan.
func (c *Snapshot) SinkReads(def *internalv1.SinkDef) *sql.Object {
	id := c.Newest(def.Reads)
	s := c.Streams[ids.StreamID(id)]
	if s == nil {
		return c.Objects[ids.StreamID(id)]
	}
	stream := c.ByName[s.Stream.Name]
	if len(def.Plan) == 0 || stream == nil {
		return stream
	}
	p, err := plan.Unmarshal(def.Plan)
	if err != nil { // of a newer version, as the one that made it has compiled it
		return nil
	}
	queried := *stream
	queried.Plan, queried.Columns = p, p.Output
	return &queried
}

// ColumnsRead lists the columns of what a sink reads, with their types, but no computed ones. The sink restarts when they change.
func (c *Snapshot) ColumnsRead(def *internalv1.SinkDef) proto.Message {
	var columns []string
	if reads := c.SinkReads(def); reads != nil {
		for _, f := range reads.WithoutComputed().Columns {
			columns = append(columns, f.Name, f.TypeName())
		}
	}
	return wrapperspb.String(strings.Join(columns, "\x00"))
}

// RowsExpire reports whether a reader of a view may hold rows that the view has removed without retracting them. since is the reader's creation tick.
func (c *Snapshot) RowsExpire(view uint64, since ids.Tick) bool {
	id := ids.StreamID(c.Newest(view))
	o, def := c.Objects[id], c.Views[id]
	return o != nil && o.Plan != nil && o.Plan.Retention > 0 || def.GetExpired() != nil && since < ids.Tick(def.FirstTick)
}

// Newest returns the view that has taken the place of another one, or id.
func (c *Snapshot) Newest(id uint64) uint64 {
	for range len(c.State.Views) {
		v := c.Views[ids.StreamID(id)]
		if v == nil || v.ReplacedBy == 0 {
			break
		}
		if v.Table != 0 { // a reader may keep a table's first rows long after their successor has been dropped
			if table, err := c.CurrentTable(v.Table); err == nil {
				return table.ID
			}
		}
		id = v.ReplacedBy
	}
	return id
}

// TruncatedTick returns the tick of the newest batch that TRUNCATE or DeleteRecords has removed from a stream, or from the topic that it decodes.
// It is 0 if there is none.
func (c *Snapshot) TruncatedTick(stream ids.StreamID) ids.Tick {
	def := c.Streams[stream]
	return ids.Tick(max(def.GetTruncatedTick(), c.Streams[ids.StreamID(def.GetStream().GetLog())].GetTruncatedTick()))
}
