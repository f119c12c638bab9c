package show

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/connectors"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

var (
	timeField     = func(name string) record.Field { return record.Field{Name: name, Type: record.TimestampTZ} }
	sourcesFields = record.Schema{result.Text("name"), result.Text("connector"), result.Text("state"), result.Text("node"), result.Text("position"), result.BigInt("behind_records"),
		{Name: "behind_seconds", Type: record.Double}, result.BigInt("rows"), result.BigInt("retries"), result.Text("last_error"), timeField("error_time")}
	sinksFields = record.Schema{result.Text("name"), result.Text("connector"), result.Text("reads"), result.Text("state"), result.Text("node"), result.BigInt("tick"), timeField("tick_time"),
		{Name: "behind_seconds", Type: record.Double}, result.BigInt("rows"), result.BigInt("refused"), result.BigInt("held_bytes"), result.BigInt("retries"), result.Text("last_error"), timeField("error_time")}
	connectionsFields = record.Schema{result.Text("name"), result.Text("type"), result.Text("options"), result.Text("used_by")}
	secretsFields     = record.Schema{result.Text("name"), result.Text("source"), result.Text("used_by")}
)

// count returns NULL for a negative value, which means unknown.
func count(v int64) any {
	if v < 0 {
		return nil
	}
	return v
}

func seconds(us int64) any {
	if us < 0 {
		return nil
	}
	return float64(us) / 1e6 // Duration.Seconds is off in the last digit: 14.793444000000001
}

func timeOrNull(us int64) any {
	if us == 0 {
		return nil
	}
	return us
}

func (ex *Executor) showSources(ctx context.Context) (*result.Table, error) {
	sources, _, err := connectors.ClusterStatus(ctx, ex.catalog, ex.stats)
	if err != nil {
		return nil, err
	}
	t := result.NewTable(sourcesFields...)
	for _, x := range sources {
		st := x.Status
		t.Add(x.Name, x.By.Type, st.State, result.OrNull(x.Node), result.OrNull(st.Position), count(st.Behind), seconds(st.BehindUs), int64(st.Rows), int64(st.Retries), result.OrNull(ex.auth.Redact(x.Name, st.Error)), timeOrNull(st.ErrorUs))
	}
	return t, nil
}

func (ex *Executor) showSinks(ctx context.Context) (*result.Table, error) {
	_, sinks, err := connectors.ClusterStatus(ctx, ex.catalog, ex.stats)
	if err != nil {
		return nil, err
	}
	t, now := result.NewTable(sinksFields...), time.Now()
	for _, x := range sinks {
		st := x.Status
		lastError := ex.auth.Redact(x.Reads, st.Error)
		if warning := ex.catalog.Snapshot().IncompleteWarning(st.Object); warning != "" {
			lastError = strings.TrimSuffix(warning+"; "+lastError, "; ")
		}
		var tick any
		if st.Tick > 0 {
			tick = int64(st.Tick)
		}
		t.Add(x.Name, x.By.Type, x.Reads, st.State, result.OrNull(x.Node), tick, timeOrNull(int64(st.Tick)), seconds(x.Behind(now)), int64(st.Rows), int64(st.Refused), int64(st.HeldBytes),
			int64(st.Retries), result.OrNull(lastError), timeOrNull(st.ErrorUs))
	}
	return t, nil
}

// usedBy returns the names of the sources and sinks for which uses is true.
func usedBy(c *catalogcache.Snapshot, uses func(*internalv1.Connector) bool) (out []string) {
	sources, sinks := connectors.ConnectedIn(c)
	for _, x := range slices.Concat(sources, sinks) {
		if uses(x.By) {
			out = append(out, x.Name)
		}
	}
	return out
}

func (ex *Executor) showConnections(ctx context.Context) (*result.Table, error) {
	if err := ex.catalog.Sync(ctx); err != nil {
		return nil, err
	}
	c := ex.catalog.Snapshot()
	t := result.NewTable(connectionsFields...)
	for _, x := range c.State.Connections {
		if !ex.catalog.Policy().Sees(ex.auth.Current(), access.Object{Class: access.Connection, Name: x.Name}) {
			continue
		}
		users := ex.auth.VisibleNames(usedBy(c, func(by *internalv1.Connector) bool { return by.Connection == x.Name }))
		options := syntax.OptionsText(x.Options, x.Secrets)
		if ex.catalog.Policy().Check(ex.auth.Current(), access.Usage, access.Object{Class: access.Connection, Name: x.Name}) != nil {
			options = "" // addresses are visible only to roles that may use the connection
		}
		t.Add(x.Name, x.Type, result.OrNull(options), result.OrNull(joined(users)))
	}
	return t, nil
}

func (ex *Executor) showSecrets(ctx context.Context) (*result.Table, error) {
	if err := ex.catalog.Sync(ctx); err != nil {
		return nil, err
	}
	c := ex.catalog.Snapshot()
	t := result.NewTable(secretsFields...)
	for _, x := range c.State.Secrets {
		names := func(secrets map[string]string) bool {
			for _, name := range secrets {
				if name == x.Name {
					return true
				}
			}
			return false
		}
		users := usedBy(c, func(by *internalv1.Connector) bool { return names(by.Secrets) })
		for _, k := range c.State.Connections {
			if names(k.Secrets) {
				users = append(users, k.Name)
			}
		}
		from := "FILE " + syntax.Literal(x.File)
		if x.Env != "" {
			from = "ENV " + syntax.Literal(x.Env)
		}
		t.Add(x.Name, from, result.OrNull(joined(users)))
	}
	return t, nil
}

func joined(names []string) string {
	slices.Sort(names)
	out := ""
	for i, name := range names {
		if i > 0 {
			out += ", "
		}
		out += name
	}
	return out
}

// showCreateConnected is SHOW CREATE SINK, CONNECTION and SECRET.
func (ex *Executor) showCreateConnected(ctx context.Context, st *syntax.Describe, out result.Output) (string, error) {
	definition, err := resolve.WithCatalog(ctx, ex.catalog, func(k sql.Catalog) (string, error) {
		c := k.(*catalogcache.Snapshot)
		if err := c.HasConnected(st.Kind, st.Name); err != nil {
			return "", err
		}
		switch st.Kind {
		case syntax.ObjectConnection:
			x := c.Connection(st.Name)
			return syntax.ConnectionDefinition(x.Name, x.Type, x.Options, x.Secrets), nil
		case syntax.ObjectSecret:
			x := c.Secret(st.Name)
			return syntax.SecretDefinition(x.Name, x.File, x.Env), nil
		}
		x := c.Sink(st.Name)
		return syntax.SinkDefinition(x.Name, x.Query, c.NameOf(x.Reads), catalogcache.ConnectorOf(x.Connector)), nil
	})
	if err != nil {
		return "", err
	}
	t := result.NewTable(createFields...)
	t.Add(st.Name, definition)
	return "SHOW", t.Write(out)
}
