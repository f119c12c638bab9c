package connectorddl

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/secret"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// Binder resolves the definition of a source or sink to a connector and its options. It is safe for concurrent use.
type Binder struct {
	connectors connect.Connectors
	log        *slog.Logger
}

// NewBinder returns a binder for the connectors of this binary.
func NewBinder(connectors connect.Connectors, log *slog.Logger) *Binder {
	return &Binder{connectors: connectors, log: log}
}

// Bind returns the connector of a definition and its options, including those of its connection and its secrets. own returns the connector's
// options for this kind of object. Secrets are read on each call, so rotating one needs no statement.
func (bd *Binder) Bind(c *catalogcache.Snapshot, def *internalv1.Connector, own func(*connect.Connector) []connect.Option) (*connect.Connector, connect.Options, error) {
	var none connect.Options
	typ, given, secrets := def.Type, map[string]string{}, map[string]string{}
	if def.Connection != "" {
		i := slices.IndexFunc(c.State.Connections, func(x *internalv1.ConnectionDef) bool { return x.Name == def.Connection })
		if i < 0 {
			return nil, none, fault.New(fault.NotFound, "connection %q does not exist; SHOW CONNECTIONS lists them", def.Connection)
		}
		x := c.State.Connections[i]
		if typ == "" {
			typ = x.Type
		}
		if bd.connectors.Find(typ) != bd.connectors.Find(x.Type) {
			return nil, none, fault.New(fault.Invalid, "connection %q is of type %s, not %s", x.Name, x.Type, typ)
		}
		maps.Copy(given, x.Options)
		maps.Copy(secrets, x.Secrets)
	}
	// The definition overrides its connection, whichever of the two values is a secret.
	for option, value := range catalog.StatedOptions(def) {
		given[option] = value
		delete(secrets, option)
	}
	maps.Copy(secrets, def.Secrets)
	connector := bd.connectors.Find(typ)
	if connector == nil {
		return nil, none, fault.New(fault.Invalid, "unknown connector %q; valid connectors are %s", typ, strings.Join(bd.connectors.Types(), ", "))
	}
	for option, name := range secrets { // a secret overrides a plain option of the same name
		value, err := secret.Named(c.State, name)
		if err != nil {
			return nil, none, err
		}
		given[option] = value
	}
	options, err := connect.ParseOptions(slices.Concat(connector.Connection, own(connector)), given)
	for option := range secrets {
		options = options.Hiding(given[option])
	}
	return connector, options, err
}

// SinkSpec returns the specification that opens a sink over the relation reads. An error about an option is a *connect.OptionError.
func (bd *Binder) SinkSpec(c *catalogcache.Snapshot, def *internalv1.SinkDef, reads *sql.Object, options connect.Options) (connect.SinkSpec, error) {
	spec := connect.SinkSpec{ID: catalog.ConnectorID(c.State, def.Connector, def.Id), Name: def.Name, Options: options, Log: bd.log.With("sink", def.Name)}
	spec.Stream, spec.Created = reads.Kind == syntax.ObjectStream, def.CreatedTick
	shown := make([]int, len(reads.Columns)) // positions among the sink's columns
	for i, f := range reads.Columns {
		if shown[i] = -1; !reads.Hides(i) {
			shown[i] = len(spec.Columns)
			spec.Columns = append(spec.Columns, f)
		}
	}
	for _, name := range options.List("key") {
		i := spec.Columns.Index(name)
		if i < 0 {
			near, _ := syntax.Nearest(name, catalogcache.ColumnNames(spec.Columns))
			return spec, &connect.OptionError{Option: "key", Message: fmt.Sprintf("%q has no column %q", reads.Name, name), Hint: didYouMean(near, catalogcache.ColumnNames(spec.Columns))}
		}
		spec.Key = append(spec.Key, i)
	}
	if len(spec.Key) > 0 || reads.Kind == syntax.ObjectStream {
		return spec, nil
	}
	for _, k := range reads.Key {
		if shown[k] < 0 {
			spec.Key = nil
			break
		}
		spec.Key = append(spec.Key, shown[k])
	}
	if len(spec.Key) == 0 && (reads.Plan == nil || !reads.Plan.IsAppendOnly()) {
		return spec, &connect.OptionError{Option: "key", Message: fmt.Sprintf("%s %q has no key, which the target needs to identify changed rows", reads.Kind, reads.Name),
			Hint: "add key = 'column, ...', with columns that are unique together"}
	}
	return spec, nil
}

func didYouMean(near string, all []string) string {
	if near != "" {
		return `did you mean "` + near + `"?`
	}
	return "valid names are " + strings.Join(all, ", ")
}
