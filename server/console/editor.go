package console

import (
	"encoding/json"
	"net/http"
	"regexp"
	"strings"
	"sync"

	"github.com/millrace/millrace/docs"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql/syntax"
)

// completedColumns bounds the columns that the editor receives. The relations beyond it are listed without columns.
const completedColumns = 100_000

// editorHandler serves the SQL editor's completions and syntax checks. It has no state.
type editorHandler struct {
	sql     *sqlRunner
	catalog Cataloger
	render  *renderer
}

// vocabulary is the content of the SQL editor's completion list and object browser.
type vocabulary struct {
	Relations []editorRelation `json:"relations"`
	Functions []editorFunction `json:"functions"`
}

type editorRelation struct {
	Name    string         `json:"name"` // without the schema
	Schema  string         `json:"schema"`
	SQL     string         `json:"sql"`   // with the schema and any quotes
	Query   string         `json:"query"` // of its first rows
	Kind    string         `json:"kind"`
	Path    string         `json:"path"`
	Columns []editorColumn `json:"columns"`
}

type editorColumn struct {
	Name string `json:"name"`
	SQL  string `json:"sql"`
	Type string `json:"type"`
}

type editorFunction struct {
	Name        string `json:"name"`
	Signature   string `json:"signature"`
	Description string `json:"description"`
}

// serveVocabulary responds with the names that the caller's role may see.
func (h *editorHandler) serveVocabulary(w http.ResponseWriter, r *http.Request) {
	objects, err := h.catalog.Objects(r.Context())
	if err != nil {
		h.render.fail(w, r, statusOf(err), err)
		return
	}
	v := vocabulary{Relations: []editorRelation{}}
	room := completedColumns
	for _, rel := range objects.Relations {
		if rel.Kind == syntax.ObjectSink {
			continue
		}
		e := editorRelation{Name: rel.bare(), Schema: rel.Schema, SQL: rel.sql(), Query: rel.query(), Kind: string(rel.Kind), Path: rel.path(), Columns: []editorColumn{}}
		if room -= len(rel.Columns); room >= 0 {
			for _, c := range rel.Columns {
				e.Columns = append(e.Columns, editorColumn{c.Name, syntax.NameText(c.Name), strings.ToLower(c.Type.String())})
			}
		}
		v.Relations = append(v.Relations, e)
	}
	for _, signature := range objects.Functions {
		name, _, _ := strings.Cut(signature, "(")
		v.Functions = append(v.Functions, editorFunction{name, signature, "A user-defined function."})
	}
	v.Functions = append(v.Functions, builtinFunctions()...)
	respondJSON(w, v)
}

var (
	// referenceRow matches the signatures and the description in a row of the function reference.
	referenceRow  = regexp.MustCompile("^\\| (`.+?`) \\| (.+?) \\| `")
	signatureName = regexp.MustCompile(`^\w+`)
	markdownLink  = regexp.MustCompile(`\[([^\]]+)\]\([^)]+\)`)
)

// builtinFunctions reads the manual's function reference, whose own tests keep it complete. Overloads share one entry.
var builtinFunctions = sync.OnceValue(func() []editorFunction {
	var out []editorFunction
	index := map[string]int{}
	plain := strings.NewReplacer("`", "", `\|`, "|")
	inTable := false
	for line := range strings.Lines(docs.Functions) {
		inTable = strings.HasPrefix(line, "| function |") || inTable && strings.HasPrefix(line, "|")
		row := referenceRow.FindStringSubmatch(line)
		if !inTable || row == nil {
			continue
		}
		for signature := range strings.SplitSeq(plain.Replace(row[1]), "<br>") {
			name := signatureName.FindString(signature)
			if i, listed := index[name]; listed {
				out[i].Signature += "\n" + signature
			} else if name != "" {
				index[name] = len(out)
				out = append(out, editorFunction{name, signature, plain.Replace(markdownLink.ReplaceAllString(row[2], "$1"))})
			}
		}
	}
	return out
})

// checkSyntax responds with the first syntax error of a text, or with null. The editor calls it while the user types, so it runs nothing
// and counts no failed statement.
func (h *editorHandler) checkSyntax(w http.ResponseWriter, r *http.Request) {
	if err := r.ParseForm(); err != nil {
		h.render.fail(w, r, http.StatusBadRequest, fault.Wrap(fault.Invalid, err, "the form cannot be read"))
		return
	}
	type syntaxError struct {
		Message string `json:"message"`
		Char    int    `json:"char"` // in code points, from 0
	}
	var found *syntaxError
	text := r.PostForm.Get("q")
	if _, err := h.sql.parse(text); err != nil {
		if f := asFault(err); f != nil && f.Place != nil && f.Place.Char > 0 {
			found = &syntaxError{sentence(err.Error()), f.Place.Char - 1}
		}
	}
	respondJSON(w, found)
}

// respondJSON writes a response for one of the console's scripts.
func respondJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_ = json.NewEncoder(w).Encode(v) // fails only if the browser has left
}
