package check

import (
	"io"
	"slices"
	"strings"
	"testing"
)

// done makes a committed transaction of "r:list=a b" and "w:list=c".
func done(name string, ops ...string) *ListTransaction {
	t := &ListTransaction{Name: name, Reads: map[string][]string{}, Appends: map[string][]string{}}
	for _, op := range ops {
		list, elements, _ := strings.Cut(op[2:], "=")
		if op[0] == 'r' {
			t.Reads[list] = strings.Fields(elements)
		} else {
			t.Appends[list] = strings.Fields(elements)
		}
	}
	return t
}

// serial makes a serializable one.
func serial(name string, ops ...string) *ListTransaction {
	t := done(name, ops...)
	t.Serializable = true
	return t
}

func ended(t *ListTransaction, o Outcome) *ListTransaction {
	t.Outcome = o
	return t
}

func TestLists(t *testing.T) {
	for name, c := range map[string]struct {
		all   []*ListTransaction
		final string // list=elements; ...
		want  string // the check; empty: none
	}{
		"one after the other": {[]*ListTransaction{done("A", "r:x=", "w:x=1"), done("B", "r:x=1", "w:y=2")}, "x=1;y=2", ""},
		"write skew, which snapshot isolation allows": {
			[]*ListTransaction{done("A", "r:x=", "r:y=", "w:x=1"), done("B", "r:x=", "r:y=", "w:y=2")}, "x=1;y=2", ""},
		"write skew among serializable ones": {
			[]*ListTransaction{serial("A", "r:x=", "r:y=", "w:x=1"), serial("B", "r:x=", "r:y=", "w:y=2")}, "x=1;y=2", "serializability"},
		"write skew with one who isn't": {
			[]*ListTransaction{serial("A", "r:x=", "r:y=", "w:x=1"), done("B", "r:x=", "r:y=", "w:y=2")}, "x=1;y=2", ""},
		"write skew over three lists, with another's appends between": {
			[]*ListTransaction{serial("A", "r:x=", "w:y=1"), serial("B", "r:y=", "w:z=2"), serial("C", "r:z=", "w:x=3"), done("D", "w:x=4", "w:y=5", "w:z=6")},
			"x=4 3;y=5 1;z=6 2", "serializability"},
		"serializable ones in an order": {
			[]*ListTransaction{serial("A", "r:x=", "r:y=", "w:x=1"), serial("B", "r:x=1", "r:y=", "w:y=2"), serial("C", "r:x=1", "r:y=")}, "x=1;y=2", ""},
		"an order that one who only reads has seen otherwise": {
			[]*ListTransaction{serial("A", "r:x=", "w:x=1"), serial("B", "r:x=", "r:y=", "w:y=2"), serial("C", "r:x=1", "r:y=")}, "x=1;y=2", "serializability"},
		"and as it is": {
			[]*ListTransaction{serial("A", "r:x=", "w:x=1"), serial("B", "r:x=", "r:y=", "w:y=2"), serial("C", "r:x=", "r:y=2")}, "x=1;y=2", ""},
		"a lost update": {[]*ListTransaction{done("A", "r:x=", "w:x=1"), done("B", "r:x=", "w:x=2")}, "x=1 2", "snapshot-isolation"},
		"half of a transaction seen": {
			[]*ListTransaction{done("A", "w:x=1", "w:y=2"), done("B", "r:x=1", "r:y=")}, "x=1;y=2", "snapshot-isolation"},
		"a long fork": {
			[]*ListTransaction{done("A", "w:x=1"), done("B", "w:y=2"), done("C", "r:x=1", "r:y="), done("D", "r:x=", "r:y=2")}, "x=1;y=2", "snapshot-isolation"},
		"writes in two orders":          {[]*ListTransaction{done("A", "w:x=1", "w:y=2"), done("B", "w:x=3", "w:y=4")}, "x=1 3;y=4 2", "snapshot-isolation"},
		"half of a transaction there":   {[]*ListTransaction{done("A", "w:x=1", "w:y=2")}, "x=1;y=", "half"},
		"what was refused is there":     {[]*ListTransaction{ended(done("A", "w:x=1"), Refused)}, "x=1", "aborted-read"},
		"what was committed isn't":      {[]*ListTransaction{done("A", "w:x=1")}, "x=", "lost-transaction"},
		"an outcome that isn't known":   {[]*ListTransaction{ended(done("A", "w:x=1"), Unknown)}, "x=", ""},
		"something read that went away": {[]*ListTransaction{done("A", "w:x=1"), done("B", "r:x=2"), done("C", "w:x=2")}, "x=1 2", "lost-append"},
		"appended twice":                {[]*ListTransaction{done("A", "w:x=1")}, "x=1 1", "twice"},
	} {
		f := NewFindings(io.Discard)
		l := NewLists(f)
		for _, tx := range c.all {
			l.Add(tx)
		}
		final := map[string][]string{}
		for _, part := range strings.Split(c.final, ";") {
			list, elements, _ := strings.Cut(part, "=")
			final[list] = strings.Fields(elements)
		}
		l.Judge(final)
		if got := f.Checks(); c.want == "" && len(got) > 0 || c.want != "" && !slices.Contains(got, c.want) {
			t.Errorf("%s: %v, want %q", name, got, c.want)
		}
	}
}
