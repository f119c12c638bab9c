package fileload

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/record/infer"
	"github.com/millrace/millrace/sql/syntax"
)

// heading identifies a column across files, even if a header repeats its name or leaves it empty.
type heading struct {
	name string
	n    int // the number of earlier columns with this name; the position of a column without a name
}

func headingsOf(names []string) []heading {
	out, seen := make([]heading, len(names)), make(map[string]int, len(names))
	for i, name := range names {
		if out[i] = (heading{name, seen[name]}); name == "" {
			out[i].n = i
		}
		seen[name]++
	}
	return out
}

// columnNames returns distinct column names for a header. A heading that is a column name already keeps it.
func columnNames(headings []string) []string {
	out, bases := make([]string, len(headings)), make([]string, len(headings))
	taken := make(map[string]bool, len(headings))
	for i, h := range headings {
		bases[i] = infer.Name(h)
	}
	for _, exactOnly := range []bool{true, false} {
		for i, base := range bases {
			if out[i] == "" && base != "" && !taken[base] && (!exactOnly || base == headings[i]) {
				out[i], taken[base] = base, true
			}
		}
	}
	for i, base := range bases {
		if base == "" {
			base = fmt.Sprint("column_", i+1)
		}
		if out[i] == "" {
			if taken[base+"_9"] { // trying each number in turn would take quadratic time
				base = fmt.Sprint("column_", i+1)
			}
			out[i] = infer.UniqueName(base, func(name string) bool { return taken[name] })
			taken[out[i]] = true
		}
	}
	return out
}

// deletedField marks a record of a table as a tombstone.
const deletedField = "_deleted"

// match returns, for each name of a part, the column of an existing stream that it fills, or -1. A name that matches no column, or the same one
// as another name, fills the column that Infer would have created for it.
func (r *Reader) match(p *part) ([]int, error) {
	isJSON := !p.hasHeader && p.declared == nil
	bound, uses := make([]int, len(p.names)), make([]int, len(r.names))
	for i, name := range p.names {
		at := r.finder.Find(name)
		if at >= 0 && (isJSON && !strings.EqualFold(name, r.names[at]) || r.isTombstoneFlag(name)) {
			at = -1
		}
		if bound[i] = at; at >= 0 {
			uses[at]++
		}
	}
	var inferred []string
	for i, at := range bound {
		if at >= 0 && uses[at] == 1 || r.isTombstoneFlag(p.names[i]) {
			continue
		}
		if inferred == nil {
			inferred = columnNames(p.names)
		}
		if other, ok := r.index[inferred[i]]; ok && uses[other] == 0 {
			if bound[i], uses[other] = other, 1; at >= 0 {
				uses[at]--
			}
		}
	}
	first := map[heading]int{} // by column, or by the name if there is none
	for i, at := range bound {
		key := heading{n: at}
		if at < 0 {
			key.name = p.names[i]
		}
		earlier, twice := first[key]
		switch {
		case !twice || at < 0 && key.name == "":
			first[key] = i
		case isJSON: // the stream's decoder has a rule for this
			bound[earlier], bound[i] = -1, -1
		default:
			return nil, fmt.Errorf("%scolumn %q appears twice, at positions %d and %d", p.headerPrefix(), p.names[i], earlier+1, i+1)
		}
	}
	return bound, nil
}

func (r *Reader) isTombstoneFlag(name string) bool {
	return name == deletedField && len(r.def.PrimaryKey) > 0
}

// headerPrefix starts a message about the header.
func (p *part) headerPrefix() string {
	if !p.hasHeader {
		return ""
	}
	return infer.Position{Line: p.headerLine, Row: p.at.Row}.String() + ": "
}

// checkHeader refuses a name that is nearly that of a column which the file does not fill, because all its values would be lost. It warns of
// other names without a column.
func (r *Reader) checkHeader(p *part) error {
	var unknown, missing []string
	for i, name := range p.names {
		if r.bound[i] < 0 && name != "" {
			unknown = append(unknown, name)
		}
	}
	if p.declared != nil && len(unknown) == len(p.names) {
		return fmt.Errorf("none of the file's columns matches a column of stream %q; the file has %.200s", r.def.Name, listOf(unknown))
	}
	if len(unknown) == 0 || r.o.IgnoreUnknown {
		return nil
	}
	for i, name := range r.names {
		if r.position[i] < 0 {
			missing = append(missing, name)
		}
	}
	for _, name := range unknown[:min(len(unknown), maxWarnings)] {
		near, letters := nearest(name, missing)
		if near != "" && (letters == 1 || letters == 2 && len(name) >= 8) {
			return fmt.Errorf("%sstream %q has no column %q; did you mean %q? Nothing was sent; correct the name, or skip the column with %s",
				p.headerPrefix(), r.def.Name, name, near, strings.TrimSpace(r.o.option("ignore-unknown", "")))
		}
	}
	r.warnUnknown(p.headerPrefix(), unknown)
	return nil
}

func nearest(name string, candidates []string) (string, int) {
	const longest = 100 // bytes; the distance takes quadratic time
	if len(name) > longest {
		return "", 0
	}
	return syntax.Nearest(name, candidates)
}

// The names of the first JSON records are all checked, and later ones are sampled.
const (
	namesFirst = 1000
	namesEach  = 64
)

// checkFields warns of the first JSON record with fields that no query will show.
func (r *Reader) checkFields(value []byte, at infer.Position) {
	if r.checked++; r.warnedFields || r.o.IgnoreUnknown || r.checked > namesFirst && r.checked%namesEach != 0 || value[0] != '{' {
		return
	}
	lenient := !record.ReadsExactly(r.def.Reading)
	var unknown []string
	datafile.Members(value, func(name, _ []byte) bool {
		_, known := r.index[string(name)]
		if !known && !r.isTombstoneFlag(string(name)) && !(lenient && slices.ContainsFunc(r.names, func(n string) bool { return strings.EqualFold(n, string(name)) })) {
			unknown = append(unknown, string(name))
		}
		return len(unknown) < datafile.MaxFields
	})
	if len(unknown) > 0 {
		r.warnedFields = true
		r.warnUnknown(at.String()+": ", unknown)
	}
}

func (r *Reader) warnUnknown(prefix string, names []string) {
	const suggestions = 10
	quoted := make([]string, len(names))
	for i, name := range names[:min(len(names), suggestions)] {
		quoted[i] = fmt.Sprintf("%.100q", name)
		if near, _ := nearest(name, r.names); near != "" {
			quoted[i] += fmt.Sprintf(" (did you mean %q?)", near)
		}
	}
	r.o.Warn(fmt.Sprintf("%s%q has no column named %s, so queries will not show these values", prefix, r.def.Name, listOf(quoted)))
}
