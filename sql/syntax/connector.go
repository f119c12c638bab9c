package syntax

import (
	"maps"
	"slices"
	"strings"
)

// The options that select a connector: by its type, or by the name of a connection.
const (
	OptionConnector  = "connector"
	OptionConnection = "connection"
)

// Connector is what a statement says of another system, as it was written. Which connectors there are and what they take only the node knows; Fail and
// Place put its errors where the option stands.
type Connector struct {
	Type       string            // of connector, or of a connection; empty: as the connection's
	Connection string            // its name; empty: the options say all
	Options    map[string]string // by their names in lower case
	Secrets    map[string]string // options whose values are secrets, by the names of these

	src      *Source
	typ      string // the option that has Type
	from, to int    // of the statement
	at       int    // where a missing option is told
	given    []Option
	own      []string // options of the statement's own, besides the connector's
	ownGiven []Option // those of own that were given
}

// NewConnector returns an empty Connector for the WITH clause at position at of a statement. typ names the option that sets Type. own names the
// options that belong to the statement and not to the connector.
func NewConnector(of Base, at int, typ string, own []string) *Connector {
	return &Connector{src: of.Src, typ: typ, from: of.From, to: of.To, at: at, own: own, Options: map[string]string{}, Secrets: map[string]string{}}
}

// Add validates and adds an option of the WITH clause. If secret is set, the value is the name of a secret.
func (k *Connector) Add(o Option, secret bool) error {
	if o.Name == "value.format" && slices.Contains(k.own, "format") {
		o.Name = "format" // as Flink calls it
	}
	switch isOwn := slices.Contains(k.own, o.Name); {
	case slices.ContainsFunc(k.given, func(b Option) bool { return b.Name == o.Name }):
		return k.src.Fail(o.At, StateSyntax, "", "option %q is specified more than once", o.Name)
	case secret && (isOwn || o.Name == k.typ || o.Name == OptionConnection):
		return k.src.Fail(o.ValueAt, StateParameter, "write its value as a string", "option %q does not accept a secret", o.Name)
	case isOwn:
		k.ownGiven = append(k.ownGiven, o)
	case o.Name == k.typ:
		k.Type = o.Value
	case o.Name == OptionConnection:
		k.Connection = o.Value
	default:
		k.Set(o, secret)
		return nil
	}
	k.given = append(k.given, o)
	return nil
}

// StatementOptions returns the added options that belong to the statement and not to the connector.
func (k *Connector) StatementOptions() []Option { return k.ownGiven }

// Set adds an option for the connector without the checks of Add. If secret is set, the value is the name of a secret.
func (k *Connector) Set(o Option, secret bool) {
	if k.given = append(k.given, o); secret {
		k.Secrets[o.Name] = o.Value
	} else {
		k.Options[o.Name] = o.Value
	}
}

// place returns where an option's value stands, or where one is missing.
func (k *Connector) place(name string) int {
	for _, o := range k.given {
		if o.Name == name {
			return o.ValueAt
		}
	}
	return k.at
}

// Fail returns an error at the value of an option; of one that wasn't given where options begin.
func (k *Connector) Fail(option, hint, format string, args ...any) error {
	return k.src.Fail(k.place(option), StateParameter, hint, format, args...)
}

// elsewhere are options that Flink or RisingWave need, and why they have none here.
var elsewhere = map[string]string{
	"type":                    "omit it; updated rows are always updated in the target",
	"force_append_only":       "omit it; updated rows are always updated in the target",
	"key.format":              "omit it; keys are read as text",
	"decoding.plugin.name":    "omit it; the built-in pgoutput plugin is always used",
	"sink.delivery-guarantee": "omit it; a sink always uses the strongest delivery guarantee that its target allows",
}

// Unknown returns the error of an option that there isn't. aliases are other names of those that there are.
func (k *Connector) Unknown(option string, known, aliases []string) error {
	hint := elsewhere[option]
	if hint == "" {
		hint = Suggest(option, slices.Concat(known, k.own, aliases))
	}
	if hint == "" {
		hint = "valid options are " + strings.Join(slices.Sorted(slices.Values(known)), ", ")
	}
	pos := k.at
	for _, o := range k.given {
		if o.Name == option {
			pos = o.At
		}
	}
	return k.src.Fail(pos, StateNoObject, hint, "unknown option %q", option)
}

// Place puts the place of an option to an error about it.
func (k *Connector) Place(option string, err error) error {
	return k.src.LiteralError(k.place(option), err)
}

// FailType returns an error about the type.
func (k *Connector) FailType(hint, format string, args ...any) error {
	if k.Type == "" {
		return k.src.Fail(k.at, StateParameter, hint, "option %s is required", k.typ)
	}
	return k.Fail(k.typ, hint, format, args...)
}

// Rewritten returns the statement on one line, with other texts in place of options' values, and more behind the last option.
func (k *Connector) Rewritten(values map[string]string, more string) string {
	var out strings.Builder
	from := k.from
	for i, o := range k.given {
		value, other := values[o.Name]
		if !other {
			value = k.src.Text[o.ValueAt:o.ValueEnd]
		}
		out.WriteString(k.src.Text[from:o.ValueAt] + value)
		if from = o.ValueEnd; i == len(k.given)-1 {
			out.WriteString(more)
		}
	}
	return strings.Join(strings.Fields(out.String()+k.src.Text[from:k.to]), " ")
}

// Quoted writes a name as a statement has it, and Literal a text.
func Quoted(name string) string { return NameText(name) }

// Literal writes a text as a statement has it.
func Literal(text string) string { return LiteralText(text) }

// Connected is how a stream, table or sink is connected with another system.
type Connected struct {
	Type       string
	Connection string // empty: the options say all
	Options    map[string]string
	Secrets    map[string]string // options whose values are secrets, by the names of these
}

// Items returns the options as WITH has them.
func (c *Connected) Items() []string {
	items := []string{OptionConnector + " = " + LiteralText(c.Type)}
	if c.Connection != "" {
		items = append(items, OptionConnection+" = "+NameText(c.Connection))
	}
	return append(items, optionItems(c.Options, c.Secrets)...)
}

// OptionsText returns options as WITH has them.
func OptionsText(options, secrets map[string]string) string {
	return strings.Join(optionItems(options, secrets), ", ")
}

func optionItems(options, secrets map[string]string) (items []string) {
	for _, k := range slices.Sorted(maps.Keys(options)) {
		items = append(items, optionText(k)+" = "+LiteralText(options[k]))
	}
	for _, k := range slices.Sorted(maps.Keys(secrets)) {
		items = append(items, optionText(k)+" = SECRET "+NameText(secrets[k]))
	}
	return items
}

// optionText writes the name of an option, in quotes where it isn't a word.
func optionText(name string) string {
	for _, r := range name {
		if r != '_' && (r < 'a' || r > 'z') && (r < '0' || r > '9') {
			return LiteralText(name)
		}
	}
	return name
}

// CreateConnection is CREATE [OR REPLACE] CONNECTION [IF NOT EXISTS] name WITH (type = '...', url = '...', password = SECRET name, ...): how another
// system is reached.
type CreateConnection struct {
	Base
	Name        string
	IfNotExists bool
	Replace     bool
	Connector   *Connector
}

// OptionType is the option that selects the connector of a connection.
const OptionType = "type"

// ConnectionDefinition returns the statement that makes a connection.
func ConnectionDefinition(name, typ string, options, secrets map[string]string) string {
	return "CREATE CONNECTION " + NameText(name) + " WITH (" + strings.Join(append([]string{OptionType + " = " + LiteralText(typ)}, optionItems(options, secrets)...), ", ") + ")"
}

// CreateSecret is CREATE [OR REPLACE] SECRET [IF NOT EXISTS] name FROM FILE '...' | FROM ENV '...': where each node finds a secret whenever it needs it.
type CreateSecret struct {
	Base
	Name        string
	IfNotExists bool
	Replace     bool
	File        string // one of them is set
	Env         string
}

// SecretDefinition returns the statement that makes a secret.
func SecretDefinition(name, file, env string) string {
	if env != "" {
		return "CREATE SECRET " + NameText(name) + " FROM ENV " + LiteralText(env)
	}
	return "CREATE SECRET " + NameText(name) + " FROM FILE " + LiteralText(file)
}

// CreateSink is CREATE SINK [IF NOT EXISTS] name {FROM relation | AS SELECT ...} WITH (connector = '...', connection = name, ...): it keeps another system as
// the relation is, or sends it what the query makes of a stream's records.
type CreateSink struct {
	Base
	Name        string
	IfNotExists bool
	Reads       string  // name of a view, table or stream; empty: there is a query
	Query       *Select // nil: there is a name
	Connector   *Connector

	NameAt, ReadsAt int
}

// SinkDefinition returns the statement that makes a sink; query is empty where it reads a relation.
func SinkDefinition(name, query, reads string, by *Connected) string {
	if query == "" {
		query = "FROM " + NameText(reads)
	} else {
		query = "AS " + query
	}
	return "CREATE SINK " + NameText(name) + " " + query + " WITH (" + strings.Join(by.Items(), ", ") + ")"
}
