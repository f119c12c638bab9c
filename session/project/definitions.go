package project

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/queuesql"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
	"github.com/millrace/millrace/sql/tree"
)

func keyword(kind syntax.ObjectKind) string { return strings.ToUpper(string(kind)) }

// qualified returns the stored name of a relation as SQL.
func qualified(c *catalogcache.Snapshot, stored string) string {
	if schema, name := c.Split(stored); schema != syntax.PublicSchema {
		return syntax.NameText(schema) + "." + syntax.NameText(name)
	}
	return syntax.NameText(stored)
}

// reference returns the kind and the name of an object as SQL.
func reference(c *catalogcache.Snapshot, o object) string {
	name := qualified(c, o.name)
	switch {
	case o.kind == objectRules:
		name = syntax.LiteralText(o.name)
	case o.key().space != "":
		name = syntax.NameText(o.name)
	case o.kind == syntax.ObjectFunction:
		_, f := c.Function(o.name)
		if name = qualified(c, f.Name); !strings.Contains(o.name, "<") { // the name of a row type is valid only in CREATE
			name += "(" + deparse.FunctionArguments(f, false) + ")"
		}
	}
	return keyword(o.kind) + " " + name
}

// definition returns the statement that creates an object as it is. The credentials of a receiver are masked.
func definition(c *catalogcache.Snapshot, o object) (string, error) {
	create := "CREATE " + reference(c, o)
	switch o.kind {
	case syntax.ObjectSchema:
		return create, nil
	case syntax.ObjectSecret:
		return syntax.SecretDefinition(o.name, c.Secret(o.name).File, c.Secret(o.name).Env), nil
	case syntax.ObjectConnection:
		d := c.Connection(o.name)
		return syntax.ConnectionDefinition(o.name, d.Type, d.Options, d.Secrets), nil
	case syntax.ObjectReceiver:
		d := c.Receiver(o.name)
		return syntax.ReceiverDefinition(o.name, d.Type, d.Urls, d.Options), nil
	case syntax.ObjectType, syntax.ObjectDomain:
		return create + " AS " + typeText(c, o.name), nil
	case syntax.ObjectSequence:
		return create + sequenceOptions(c.Sequences[o.name]), nil
	case syntax.ObjectFunction:
		_, f := c.Function(o.name)
		if f.Broken != nil {
			return "", f.Broken
		}
		schema, bare := c.Split(f.Name)
		return strings.TrimSpace(deparse.FunctionDefinition(schema, bare, f)), nil
	case syntax.ObjectIndex:
		return indexDefinition(c, o), nil
	case syntax.ObjectQueue:
		return queuesql.Definition(c, c.Queue(o.name)), nil
	case syntax.ObjectSink:
		return sinkDefinition(c, c.Sink(o.name))
	case objectRules:
		return create + rulesText(c, o.name), nil
	case syntax.ObjectDashboard:
		d, err := c.Dashboard(o.name)
		if err != nil {
			return "", err
		}
		return c.DashboardDefinition(d), nil
	case syntax.ObjectStream, syntax.ObjectTable:
		return relationDefinition(c, c.ByName[o.name])
	}
	return deparse.Definition(c.ByName[o.name])
}

// relationDefinition adds to the definition of a stream or table what SHOW CREATE leaves out.
func relationDefinition(c *catalogcache.Snapshot, o *sql.Object) (string, error) {
	own := *o
	own.Stream = proto.CloneOf(o.Stream)
	own.Stream.Checks = slices.DeleteFunc(own.Stream.Checks, func(check *millracev1.Check) bool { return comesFromDomain(c, o.Stream, check) })
	text, err := deparse.Definition(&own)
	for i, f := range o.Columns {
		text = strings.Replace(text, "\n  "+deparse.ColumnDefinition(o.Stream, o.Stream.Columns[i], f), "\n  "+columnText(c, o, f), 1)
	}
	const option = syntax.OptionRetention + " = '"
	return strings.Replace(text, option+syntax.DurationText(o.Stream.RetentionUs)+"'", option+periodText(o.Stream.RetentionUs)+"'", 1), err
}

// comesFromDomain reports whether a table has a CHECK constraint because of the type of a column.
func comesFromDomain(c *catalogcache.Snapshot, table *streamv1.Stream, check *millracev1.Check) bool {
	return slices.ContainsFunc(table.Columns, func(column *millracev1.Column) bool {
		domain := c.Types[column.UserType]
		return domain != nil && slices.ContainsFunc(domain.Checks, func(d *millracev1.Check) bool {
			return strings.HasPrefix(check.Name, d.Name) && sameSQL(check.Expression, parser.ReplaceWord(d.Expression, "value", syntax.NameText(column.Name)))
		})
	})
}

// columnText returns the definition of a column with its domain, and with the options of its sequence.
func columnText(c *catalogcache.Snapshot, o *sql.Object, f record.Field) string {
	def, name := o.Stream.Columns[o.Columns.Index(f.Name)], syntax.NameText(f.Name)+" "
	text := strings.Replace(deparse.ColumnDefinition(o.Stream, def, f), name+deparse.TypeText(def, f), name+columnType(c, def, f), 1)
	for _, sequence := range c.State.Sequences {
		if sequence.OwnedBy == o.Stream.Id && sequence.OwnedColumn == f.Name && strings.HasSuffix(text, " AS IDENTITY") {
			text += " (" + strings.TrimPrefix(sequenceOptions(sequence), " AS "+sequence.Type+" ") + ")"
		}
	}
	return text
}

func columnType(c *catalogcache.Snapshot, def *millracev1.Column, f record.Field) string {
	switch t := c.Types[def.UserType]; {
	case t == nil:
		text := deparse.TypeText(def, f)
		if name := strings.TrimSuffix(text, "[]"); c.Types[name] != nil && !syntax.IsBuiltInType(name) { // a user-defined type would take precedence
			return syntax.CatalogSchema + "." + text
		}
		return text
	case t.Base.Type != f.Type:
		return qualified(c, t.Name) + "[]"
	}
	return qualified(c, def.UserType)
}

// periodText returns a duration in microseconds as an interval, in days if possible.
func periodText(us int64) string {
	day := (24 * time.Hour).Microseconds()
	if us%day != 0 {
		return syntax.DurationText(us)
	}
	return string(record.AppendTextValue(nil, record.Value{Type: record.IntervalT, Interval: record.Interval{Days: int32(us / day)}}))
}

func typeDef(c *catalogcache.Snapshot, name string) *internalv1.TypeDef {
	return c.State.Types[slices.IndexFunc(c.State.Types, func(t *internalv1.TypeDef) bool { return t.Name == name })]
}

// typeText returns what follows AS in the definition of an enum or domain.
func typeText(c *catalogcache.Snapshot, name string) string {
	t := c.Types[name]
	if !t.IsDomain() {
		var labels []string
		for _, label := range typeDef(c, name).Labels {
			labels = append(labels, syntax.LiteralText(label))
		}
		return "ENUM (" + strings.Join(labels, ", ") + ")"
	}
	text := t.Base.TypeName()
	if t.Default != "" {
		text += " DEFAULT " + syntax.ShownDefault(t.Default)
	}
	if t.NotNull {
		text += " NOT NULL"
	}
	for _, check := range t.Checks {
		text += " CONSTRAINT " + syntax.NameText(check.Name) + " CHECK (" + check.Expression + ")"
	}
	return text
}

func sequenceOptions(d *internalv1.SequenceDef) string {
	cycle := "NO CYCLE"
	if d.Cycle {
		cycle = "CYCLE"
	}
	return fmt.Sprintf(" AS %s INCREMENT BY %d MINVALUE %d MAXVALUE %d START WITH %d %s", d.Type, d.Increment, d.Min, d.Max, d.Start, cycle)
}

func indexDefinition(c *catalogcache.Snapshot, o object) string {
	on := c.ByName[o.on]
	ix := on.Indexes[slices.IndexFunc(on.Indexes, func(ix tree.Index) bool { return ix.Name == o.name })]
	create, rest := "CREATE INDEX ", ""
	for _, u := range on.Uniques {
		if u.Index != ix.ID {
			continue
		}
		if create, ix.Order = "CREATE UNIQUE INDEX ", u.Order; u.NullsEqual {
			rest = " NULLS NOT DISTINCT"
		}
		if u.Where != nil {
			rest += " WHERE " + u.Where.Expression
		}
	}
	columns := make([]string, len(ix.Columns))
	for i, at := range ix.Columns {
		if columns[i] = syntax.NameText(on.Columns[at].Name); record.IsComputed(on.Columns[at].Name) {
			columns[i] = "(" + on.Stream.Columns[at].Generated + ")"
		}
		columns[i] += syntax.IndexOrderText(ix.Order, i)
	}
	return create + syntax.NameText(c.ShortName(o.name)) + " ON " + qualified(c, o.on) + " (" + strings.Join(columns, ", ") + ")" + rest
}

func sinkDefinition(c *catalogcache.Snapshot, d *internalv1.SinkDef) (string, error) {
	stream := c.NameOf(d.Reads)
	input := "FROM " + qualified(c, stream)
	if query := d.Query; query != "" {
		names, err := parser.RelationsRead(query)
		if err == nil && len(names) == 1 && names[0] != stream && !c.ReadsPlainView(c.Graph.Inputs(d.Id)) { // the stream has been renamed
			query, err = parser.ReplaceRelations(query, map[string]syntax.QualifiedName{names[0]: {Schema: c.ByName[stream].Schema, Name: c.ByName[stream].Bare()}})
		}
		if input = "AS " + query; err != nil {
			return "", err
		}
	}
	return "CREATE SINK " + qualified(c, d.Name) + " " + input + " WITH (" + strings.Join(catalogcache.ConnectorOf(d.Connector).Items(), ", ") + ")", nil
}

// rulesText returns what follows the name in CREATE RULES.
func rulesText(c *catalogcache.Snapshot, name string) string {
	at, _ := catalog.RuleFile(c.State, name)
	d := c.State.RuleFiles[at]
	options := "stream = " + syntax.LiteralText(d.Stream)
	if len(d.Alerts) > 0 {
		if o := c.ByName[d.Alerts[0]]; o != nil && o.Alert != nil && !o.Alert.NotifyAll {
			options += ", notify = " + syntax.LiteralText(syntax.NameList(o.Alert.Notify))
		}
	}
	return " WITH (" + options + ") AS " + syntax.LiteralText(d.Content)
}

// attributes returns what further statements have set on an object. Each key is a statement without its last part, which is the value.
func attributes(c *catalogcache.Snapshot, o object) map[string]string {
	out := map[string]string{}
	comment := func(on, text string) {
		if text != "" {
			out["COMMENT ON "+on+" IS "] = syntax.LiteralText(text)
		}
	}
	switch relation := c.ByName[o.name]; o.kind {
	case syntax.ObjectSchema:
		comment(reference(c, o), c.Schemas[o.name].GetComment())
	case syntax.ObjectType, syntax.ObjectDomain:
		comment("TYPE "+qualified(c, o.name), typeDef(c, o.name).Comment)
	case syntax.ObjectFunction:
		d, _ := c.Function(o.name)
		comment(reference(c, o), d.GetComment())
	case syntax.ObjectSequence:
		d := c.Sequences[o.name]
		if comment(reference(c, o), d.GetComment()); d.GetOwnedBy() != 0 {
			out["ALTER "+reference(c, o)+" OWNED BY "] = qualified(c, c.Graph.Node(d.OwnedBy).Name) + "." + syntax.NameText(d.OwnedColumn)
		}
	case syntax.ObjectStream, syntax.ObjectTable, syntax.ObjectView, syntax.ObjectPlainView, syntax.ObjectAlert:
		columns, constraints := c.Comments(relation)
		for column, text := range columns {
			if column == "" {
				comment(reference(c, o), text)
			} else if relation.Columns.Index(column) >= 0 {
				comment("COLUMN "+qualified(c, o.name)+"."+syntax.NameText(column), text)
			}
		}
		for name, text := range constraints {
			comment("CONSTRAINT "+syntax.NameText(cmp.Or(name, relation.OwnKeyName()))+" ON "+qualified(c, o.name), text)
		}
	}
	return out
}

// sameSQL reports whether two texts differ only in comments, white space, and the case or the quoting of names.
func sameSQL(a, b string) bool {
	words := func(text string) (out []string) {
		tokens, err := token.Scan(text)
		if err != nil {
			return []string{text}
		}
		for _, t := range tokens {
			word := text[t.From:t.To]
			if t.IsName() {
				word = `"` + syntax.Identifier(word)
			} else if t.IsKeyword() {
				word = strings.ToLower(word)
			}
			out = append(out, word)
		}
		return out
	}
	return a == b || slices.Equal(words(a), words(b))
}
