package project

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// dump returns a file for each object. Indexes are in the file of their relation.
func (ex *Executor) dump(project *internalv1.Project, out result.Output) error {
	in, files := inventoryOf(ex.Catalog.Snapshot()), map[string]string{}
	slices.SortFunc(in.objects, func(a, b object) int { return cmp.Or(cmp.Compare(a.on, b.on), cmp.Compare(a.name, b.name)) })
	add := func(file string, statements []string) {
		for _, text := range statements {
			files[file] += "\n" + text + ";\n"
		}
	}
	covered := slices.DeleteFunc(slices.Clone(in.objects), func(o object) bool { return !ex.covers(project, in.Snapshot, o) })
	for _, o := range covered {
		statements, err := in.dumped(o)
		if err != nil {
			return fmt.Errorf("%v: %w", o, err)
		}
		add(in.pathOf(o), statements)
	}
	for _, schema := range project.Schemas {
		if !in.HasSchema(schema) {
			return fault.SQL(fault.NotFound, "3F000", "schema %q does not exist", schema)
		}
	}
	accessFiles, warnings := ex.dumpAccess(project, in, covered)
	for file, statements := range accessFiles {
		add(file, statements)
	}
	if err := result.Warn(out, warnings); err != nil {
		return err
	}
	t := result.NewTable(dumpFields...)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		t.Add(name, files[name][1:])
	}
	return t.Write(out)
}

var unsafeInPath = regexp.MustCompile(`^[.-]|[^\pL\pN_.-]`)

// pathOf returns the file of an object. Objects whose names differ only in case or in special characters share one.
func (in *inventory) pathOf(o object) string {
	if o.on != "" {
		o = in.byKey[key{name: o.on}]
	}
	directory, name := strings.TrimSuffix(string(o.kind), "s")+"s", o.name
	switch o.kind {
	case syntax.ObjectView:
		directory = "views"
	case syntax.ObjectFunction:
		name = syntax.FunctionOf(name)
	}
	const maxName = 200
	name = unsafeInPath.ReplaceAllString(strings.ToLower(name), "_")
	return directory + "/" + strings.ToValidUTF8(name[:min(len(name), maxName)], "") + ".sql"
}

// dumped returns the statements that define an object.
func (in *inventory) dumped(o object) (statements []string, err error) {
	text := ""
	switch relation := in.ByName[o.name]; {
	case o.implicit:
		if in.isUnreadChangelog(o) { // no statement of the project would create it
			return nil, nil
		}
		if options := slices.DeleteFunc(deparse.Options(relation), func(option string) bool { return !strings.HasPrefix(option, syntax.OptionRetention) }); len(options) > 0 {
			statements = []string{"ALTER " + reference(in.Snapshot, o) + " SET (" + strings.Join(options, ", ") + ")"}
		}
	case o.kind == syntax.ObjectTable:
		relation, statements = in.withoutCyclicKeys(relation)
		text, err = relationDefinition(in.Snapshot, relation)
	case o.isQuery() && relation != nil:
		text, err = in.viewDefinition(relation)
	default:
		text, err = definition(in.Snapshot, o)
	}
	if text != "" {
		statements = slices.Insert(statements, 0, text)
	}
	set := attributes(in.Snapshot, o)
	for _, statement := range slices.Sorted(maps.Keys(set)) {
		statements = append(statements, statement+set[statement])
	}
	return statements, err
}

// withoutCyclicKeys moves the foreign keys of a table to statements of their own if they are part of a cycle.
func (in *inventory) withoutCyclicKeys(table *sql.Object) (_ *sql.Object, added []string) {
	out := *table
	out.References = slices.DeleteFunc(slices.Clone(table.References), func(r sql.Reference) bool {
		cyclic := r.Table != table.Stream.Id && slices.ContainsFunc(in.Graph.Required(depgraph.ForeignKey, r.Table), func(n depgraph.Node) bool { return n.ID == table.Stream.Id })
		if cyclic {
			added = append(added, "ALTER TABLE "+qualified(in.Snapshot, table.Name)+" ADD CONSTRAINT "+syntax.NameText(r.Name)+" "+deparse.ReferenceText(table, &r))
		}
		return cyclic
	})
	return &out, added
}

// viewDefinition returns a statement that gives a view its present meaning, which its stored text may no longer have.
func (in *inventory) viewDefinition(view *sql.Object) (string, error) {
	text, err := deparse.Definition(withColumnsNamed(view))
	stored := text
	if text = withCurrentCalls(in.Snapshot, view.ID, text); text != stored { // a column may be named after its function
		if v, err := parser.StoredView(text); err == nil && len(v.Columns) == 0 {
			text = text[:v.NameEnd] + " (" + syntax.NameList(sql.ColumnNames(view.Columns, ownColumns(view))) + ")" + text[v.NameEnd:]
		}
	}
	return text, err
}

// withCurrentCalls returns a text of a view or policy with the current names of its functions.
func withCurrentCalls(c *catalogcache.Snapshot, id uint64, text string) string {
	formerly := c.Views[ids.StreamID(id)].GetReads()
	for _, def := range c.State.PlainViews {
		if def.Id == id {
			formerly = def.Reads
		}
	}
	for _, former := range formerly {
		if n := c.Graph.Node(former.Object); n.Class == depgraph.Function && n.Name != former.Name {
			text = renameCalls(text, syntax.FunctionOf(former.Name), qualified(c, syntax.FunctionOf(n.Name)))
		}
	}
	return text
}

// renameCalls replaces the calls of the function with a stored name in a valid text.
func renameCalls(text, from, to string) string {
	tokens, _ := token.Scan(text)
	for i := len(tokens) - 2; i >= 2; i-- {
		if tokens[i+1].Kind != token.Open || !tokens[i].IsName() {
			continue
		}
		first, schema := tokens[i], ""
		if tokens[i-1].Kind == token.Dot {
			first = tokens[i-2]
			schema = syntax.Identifier(text[first.From:first.To])
		}
		if syntax.StoredName(schema, syntax.Identifier(text[tokens[i].From:tokens[i].To])) == from {
			text = text[:first.From] + to + text[tokens[i].To:]
		}
	}
	return text
}

var starText = regexp.MustCompile(`^[^*]*\*`)

// withColumnsNamed replaces the only * in the select list of a view if an input has gained columns, which the view does not have.
func withColumnsNamed(view *sql.Object) *sql.Object {
	grown := false
	for _, input := range view.Reads {
		grown = grown || input.Columns < len(input.Object.Columns)
	}
	v, err := parser.StoredView(view.Text)
	if !grown || err != nil || len(v.Columns) > 0 {
		return view
	}
	isStar := func(item syntax.SelectItem) bool {
		_, ok := item.Expr.(*syntax.Star)
		return ok
	}
	items, columns := v.Query.Items, view.Columns[:len(ownColumns(view))]
	at := slices.IndexFunc(items, isStar)
	if at < 0 || slices.ContainsFunc(items[at+1:], isStar) || len(columns) < len(items) {
		return view
	}
	from := int(items[at].Expr.(*syntax.Star).At)
	star := starText.FindString(view.Text[from:])
	var names []string
	for _, f := range columns[at : at+len(columns)-len(items)+1] {
		names = append(names, strings.TrimSuffix(star, "*")+syntax.NameText(f.Name))
	}
	out := *view
	if star != "" { // TABLE name has none
		out.Text = view.Text[:from] + strings.Join(names, ", ") + view.Text[from+len(star):]
	}
	return &out
}
