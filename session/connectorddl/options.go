package connectorddl

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/secret"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// binding is the connector that a statement names, with its validated options.
type binding struct {
	clause    *syntax.Connector
	connector *connect.Connector
	options   connect.Options
	def       *internalv1.Connector // the stored form, with canonical option names
	names     map[string]string     // the statement's spelling of each option, by canonical name
}

// given returns the statement's spelling of an option, or "connection" if the option comes from the connection.
func (b *binding) given(name string) string {
	if own := b.names[name]; own != "" {
		return own
	}
	if _, ok := b.names[name]; !ok && b.clause.Connection != "" && b.def.Options[name] == "" {
		return "connection"
	}
	return name
}

// bind resolves a statement's connector clause. of is the name of the new object, and own returns the connector's options for that kind of object.
// It warns of options that have no effect.
func (ex *Executor) bind(ctx context.Context, of string, said *syntax.Connector, own func(*connect.Connector) []connect.Option, out result.Output) (*binding, error) {
	b, err := resolve.WithCatalog(ctx, ex.catalog, func(c sql.Catalog) (*binding, error) {
		// Privileges come first: a role that may not set an option must not be advised on how to write it.
		named := &binding{clause: said, def: &internalv1.Connector{}}
		if err := ex.binder.findConnector(c.(*catalogcache.Snapshot), named); err != nil {
			return nil, err
		}
		if err := ex.auth.MayUseOptions(named.connector, said); err != nil {
			return nil, err
		}
		return ex.binder.bindClause(c.(*catalogcache.Snapshot), of, said, own)
	})
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(b.names)) {
		if warning := b.options.Warning(name); warning != "" && err == nil {
			err = out.Notice("01000", warning)
		}
	}
	return b, err
}

func optionNames(specs []connect.Option) []string {
	out := make([]string, len(specs))
	for i, s := range specs {
		out[i] = s.Name
	}
	return out
}

// passwordSetting matches password=... in a URL's query or a list of settings. passwordPort matches the port after a host.
var (
	passwordSetting = regexp.MustCompile(`(?i)[?&;,\s]?\b[a-z_.-]*(password|passwd|pwd|secret|token|api_?key)\s*=\s*("[^"]*"|'[^']*'|[^&;,\s]*)`)
	nextURL         = regexp.MustCompile(`,\s*[a-zA-Z+]+://`) // in a list of addresses
	passwordPort    = regexp.MustCompile(`^\d*([/?#,]|$)`)
)

// withoutPassword removes passwords of the forms user:password@host and password=... from a text, and reports whether it found one.
func withoutPassword(text string) (string, bool) {
	if next := nextURL.FindStringIndex(text); next != nil {
		first, _ := withoutPassword(text[:next[0]])
		rest, _ := withoutPassword(text[next[0]+1:])
		return first + "," + rest, first+","+rest != text
	}
	clean := passwordSetting.ReplaceAllString(text, "")
	user := 0
	if i := strings.Index(clean, "://"); i >= 0 {
		user = i + len("://")
	}
	colon, host := strings.IndexByte(clean[user:], ':'), strings.LastIndexByte(clean, '@')
	if colon += user; colon >= user && host > colon && !strings.ContainsAny(clean[user:colon], "/?#@ ") && !passwordPort.MatchString(clean[colon+1:]) {
		clean = clean[:colon] + clean[host:]
	}
	return clean, clean != text
}

// refuseSecrets rejects a secret in the statement's text, which ends up in histories and logs. The hint shows the corrected statement.
func (b *binding) refuseSecrets(of string, specs []connect.Option) error {
	at, url := "", false
	instead, more := map[string]string{}, ""
	var made []string
	secretOf := func(option string) string {
		name := syntax.Quoted(of + "_" + strings.NewReplacer(".", "_", "-", "_").Replace(option))
		made = append(made, "CREATE SECRET "+name+" FROM FILE '/run/secrets/"+strings.Trim(name, `"`)+"'")
		return "SECRET " + name
	}
	for _, name := range slices.Sorted(maps.Keys(b.clause.Options)) {
		spec := connect.OptionNamed(specs, name)
		if spec != nil && spec.Secret {
			at, instead[name] = name, secretOf(name)
			continue
		}
		clean, has := withoutPassword(b.clause.Options[name])
		if !has || spec != nil && connect.OptionNamed(b.connector.Connection, name) == nil {
			continue
		}
		instead[name] = syntax.Literal(clean)
		if at == "" {
			at, url = name, true
		}
		if password := connect.OptionNamed(specs, "password"); password != nil && b.clause.Options["password"] == "" && b.clause.Secrets["password"] == "" {
			more = ", password = " + secretOf("password")
		}
	}
	if at == "" {
		return nil
	}
	hint := "write " + strings.Join(append(made, b.clause.Rewritten(instead, more)), "; ")
	if url {
		return b.clause.Fail(at, hint, "option %s contains a password, which would appear in histories and logs,", at)
	}
	return b.clause.Fail(at, hint, "option %s must refer to a secret instead of a literal value,", at)
}

// otherConnectors maps the connectors in tutorials of Flink and RisingWave to their alternatives.
var otherConnectors = map[string]string{
	"datagen":    "INSERT ... SELECT ... FROM generate_series(1, 1000), or a generated stream: CREATE STREAM bid WITH (source = 'nexmark', kind = 'bid')",
	"filesystem": "load the file with millrace send or COPY, or read a bucket with the s3 connector",
	"print":      "SUBSCRIBE TO a view shows each change",
	"blackhole":  "omit the sink: a materialized view is maintained even without readers",
}

func (bd *Binder) bindClause(c *catalogcache.Snapshot, of string, said *syntax.Connector, own func(*connect.Connector) []connect.Option) (*binding, error) {
	b := &binding{clause: said, def: &internalv1.Connector{Type: said.Type, Connection: said.Connection}, names: map[string]string{}}
	if err := bd.findConnector(c, b); err != nil {
		return nil, err
	}
	specs := slices.Concat(b.connector.Connection, own(b.connector))
	for _, in := range []struct {
		from map[string]string
		to   *map[string]string
	}{{said.Options, &b.def.Options}, {said.Secrets, &b.def.Secrets}} {
		for _, name := range slices.Sorted(maps.Keys(in.from)) {
			spec := connect.OptionNamed(specs, name)
			switch {
			case spec == nil:
				var aliases []string
				for _, s := range specs {
					aliases = append(aliases, s.Aliases...)
				}
				return nil, said.Unknown(name, optionNames(specs), aliases)
			case b.names[spec.Name] != "":
				return nil, said.Fail(name, "remove one of them", "options %q and %q are aliases of the same option", b.names[spec.Name], name)
			}
			if b.names[spec.Name] = name; *in.to == nil {
				*in.to = map[string]string{}
			}
			(*in.to)[spec.Name] = in.from[name]
		}
	}
	if err := b.refuseSecrets(of, specs); err != nil { // after the check for unknown options, whose values could be anything
		return nil, err
	}
	for option, name := range b.def.Secrets {
		if _, err := secret.Named(c.State, name); err != nil {
			return nil, said.Place(b.names[option], err)
		}
	}
	_, options, err := bd.Bind(c, b.def, own)
	if b.options = options; err != nil {
		return nil, b.place(err)
	}
	return b, nil
}

// findConnector finds the connector that the statement or its connection names.
func (bd *Binder) findConnector(c *catalogcache.Snapshot, b *binding) error {
	said, all := b.clause, bd.connectors
	if said.Connection != "" {
		x := c.Connection(said.Connection)
		if x == nil {
			var there []string
			for _, x := range c.State.Connections {
				there = append(there, x.Name)
			}
			near, _ := syntax.Nearest(said.Connection, there)
			hint := "create it with CREATE CONNECTION; SHOW CONNECTIONS lists them"
			if near != "" {
				hint = didYouMean(near, nil)
			}
			return said.Place("connection", fault.SQL(fault.NotFound, "42704", "connection %q does not exist; %s", said.Connection, hint))
		}
		if b.connector = all.Find(x.Type); said.Type == "" && b.connector != nil {
			b.def.Type = b.connector.Type
			return nil
		}
		if named := all.Find(said.Type); named != nil && b.connector != nil && named != b.connector {
			return said.Fail("connection", "", "connection %q is of type %s, not %s", x.Name, x.Type, named.Type)
		}
	}
	if b.connector = all.Find(said.Type); b.connector == nil {
		if instead := otherConnectors[strings.ToLower(said.Type)]; instead != "" {
			return said.FailType(instead, "unknown connector %q", said.Type)
		}
		near, _ := syntax.Nearest(said.Type, all.Types())
		return said.FailType(didYouMean(near, all.Types()), "unknown connector %q", said.Type)
	}
	b.def.Type = b.connector.Type
	return nil
}
