package compile

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// RenamedTexts returns texts that may mean the same as the definition of a view or alert, once a column of a relation has another name. The most
// readable come first. The caller must verify them. c has the old name.
func RenamedTexts(view, of *sql.Object, from, to string, c sql.Catalog) (texts []string) {
	statements, err := parser.Parse(view.Text)
	tokens, invalid := token.Scan(view.Text)
	if err != nil || invalid != nil {
		return nil
	}
	var v *syntax.CreateView
	switch st := statements[0].(type) {
	case *syntax.CreateView:
		v = st
	case *syntax.CreatePlainView:
		v = &st.CreateView
	case *syntax.CreateAlert:
		v = &st.CreateView
	default:
		return nil
	}
	a := bind.NewAnalyzer(view.PinSource(v.Src), view.PinCatalog(c), nil)
	if view.Kind != syntax.ObjectPlainView {
		a.Live, a.View = true, viewOptions(v)
	}
	references, scans, err := a.References(v.Query)
	if err != nil {
		return nil
	}
	direct, all := &tokenText{view.Text, tokens, map[int]string{}}, &tokenText{view.Text, tokens, map[int]string{}}
	for _, r := range references {
		if r.Name == nil || r.Relation != of.ID || r.Name.Name != from {
			continue
		}
		at := all.lastOfName(r.Name.Pos())
		if all.edits[at] = syntax.NameText(to); r.Direct {
			direct.edits[at] = all.edits[at]
		}
	}
	direct.keepOutputNames(from)
	return []string{
		view.Text, direct.String(), all.withColumnList(v, syntax.NamesOf(view.Columns)), // the last one suits SELECT *
		all.withAliases(scans[of.ID], sql.ColumnNames(of.Columns, of.VisibleColumns()), from),
	}
}

// TextsWithOutput returns definitions of a materialized view in which the column at an index may have another name. The most readable come
// first. The caller must verify them.
func TextsWithOutput(view *sql.Object, at int, name string) (texts []string, err error) {
	v, err := parser.StoredView(view.Text)
	tokens, invalid := token.Scan(view.Text)
	if err != nil || invalid != nil {
		return nil, err
	}
	names := syntax.NamesOf(view.Columns)[:max(at+1, len(v.Columns))]
	const most = 8 // each is planned
	for i := 0; i < len(tokens) && len(texts) < most; i++ {
		t := &tokenText{view.Text, tokens, map[int]string{}}
		switch {
		case t.word(i) != syntax.LowerASCII(syntax.NameText(names[at])) || t.word(i+1) != "," && t.word(i+1) != "from":
			continue
		case t.word(i-1) == "as":
			t.edits[i] = syntax.NameText(name)
		default:
			t.appendTo(i, " AS "+syntax.NameText(name))
		}
		texts = append(texts, t.String())
	}
	names[at] = name
	return append(texts, view.Text[:v.NameEnd]+" ("+syntax.NameList(names)+") "+view.Text[v.OptionsFrom:]), nil
}

// tokenText is a text in which some tokens are replaced.
type tokenText struct {
	text   string
	tokens []token.Token
	edits  map[int]string // by token
}

func (t *tokenText) String() string {
	var out strings.Builder
	done := 0
	for i, k := range t.tokens {
		if edit, ok := t.edits[i]; ok {
			out.WriteString(t.text[done:k.From] + edit)
			done = k.To
		}
	}
	return out.String() + t.text[done:]
}

func (t *tokenText) word(i int) string {
	if i < 0 || i >= len(t.tokens) {
		return ""
	}
	return syntax.LowerASCII(t.text[t.tokens[i].From:t.tokens[i].To])
}

// identifier returns the name that a token stands for.
func (t *tokenText) identifier(i int) string {
	if i < 0 || i >= len(t.tokens) {
		return ""
	}
	return syntax.Identifier(t.text[t.tokens[i].From:t.tokens[i].To])
}

func (t *tokenText) appendTo(i int, more string) {
	if _, ok := t.edits[i]; !ok && i >= 0 {
		t.edits[i] = t.text[t.tokens[i].From:t.tokens[i].To]
	}
	t.edits[i] += more
}

// lastOfName returns the last token of the qualified name that begins at a position, or -1.
func (t *tokenText) lastOfName(pos int) int {
	at := slices.IndexFunc(t.tokens, func(k token.Token) bool { return k.From == pos })
	for at >= 0 && at+2 < len(t.tokens) && t.tokens[at+1].Kind == token.Dot {
		at += 2
	}
	return at
}

// keepOutputNames gives an alias to the replaced names that are items of a select list.
func (t *tokenText) keepOutputNames(name string) {
	inList := []bool{false} // by depth of parentheses
	for i := range t.tokens {
		switch w, depth := t.word(i), len(inList)-1; {
		case w == "(" || w == "[":
			inList = append(inList, false)
		case (w == ")" || w == "]") && depth > 0:
			inList = inList[:depth]
		case w == "select" || w == "from":
			inList[depth] = w == "select"
		case inList[depth] && t.edits[i] != "" && (t.word(i+1) == "," || t.word(i+1) == "from"):
			first := i
			for t.word(first-1) == "." {
				first -= 2
			}
			if slices.Contains([]string{"select", "distinct", ",", ")"}, t.word(first-1)) {
				t.appendTo(i, " AS "+syntax.NameText(name))
			}
		}
	}
}

// withColumnList returns the edited text with the names of the columns after that of the view.
func (t *tokenText) withColumnList(v *syntax.CreateView, names []string) string {
	edited := t.String()
	if len(v.Columns) > 0 || v.NameEnd <= 0 || v.NameEnd > len(edited) {
		return edited
	}
	return edited[:v.NameEnd] + " (" + syntax.NameList(names) + ")" + edited[v.NameEnd:]
}

// withAliases returns the original text in which some items of FROM give the relation's columns their old names, up to last.
func (t *tokenText) withAliases(items []*syntax.FromItem, columns []string, last string) string {
	list := " (" + syntax.NameList(columns[:slices.Index(columns, last)+1]) + ")"
	aliased := &tokenText{text: t.text, tokens: t.tokens, edits: map[int]string{}}
	for _, f := range items {
		at := t.lastOfName(f.NameAt)
		if at < 0 || len(f.Columns) > 0 || aliased.edits[at] != "" {
			continue
		}
		alias := at + 1
		if t.word(alias) == "as" {
			alias++
		}
		// A relation outside the default schema has an implicit alias, which is not in the text.
		if f.Alias != "" && t.identifier(alias) == f.Alias {
			aliased.edits[alias] = syntax.NameText(f.Alias) + list
			continue
		}
		aliased.appendTo(at, " AS "+t.text[t.tokens[at].From:t.tokens[at].To]+list)
		if t.word(at-1) == "." {
			aliased.dropSchema(t.identifier(at-2), t.identifier(at))
		}
	}
	return aliased.String()
}

// dropSchema removes the schema from the references to a relation's columns, because an alias hides the qualified name.
func (t *tokenText) dropSchema(schema, relation string) {
	for i := range t.tokens {
		if t.identifier(i) == schema && t.word(i+1) == "." && t.identifier(i+2) == relation && t.word(i+3) == "." {
			t.edits[i], t.edits[i+1] = "", ""
		}
	}
}
