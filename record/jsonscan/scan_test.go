package jsonscan

import (
	"bytes"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// scanned are documents from which TestScanJSON makes others.
var scanned = []string{
	`{"ts":1767225600000010,"key":123456,"ms":-17,"msg":"GET /api/v1/items served from cache ok"}`,
	` { "a" : 1.5e-3 , "b":[1,2,{"c":null}] ,"A":"x\"y\\z\u00e9", "n" : { } , "e":[ ] } `,
	`{"a":"größer als eine Zeile, und noch länger: 日本語","b":true,"n":false,"a":"again"}`,
	`{}`, `[]`, `[[[["deep"]]],0,-0,0.5,1E+9]`, `"text"`, ` 17 `, `null`,
}

// FuzzScanJSON compares the scanner with jsontext: what it takes is the same there.
func FuzzScanJSON(f *testing.F) {
	for _, s := range scanned {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, doc []byte) { sameScan(t, doc) })
}

// TestScanJSON does the same with documents that are nearly JSON.
func TestScanJSON(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	const alphabet = "\"\"\\{}[],:0123456789.eE+-truefalsn \t\n\x00\x1f\x7f\xc3\xa9\xff\xed\xa0u"
	taken := 0
	for range 100_000 {
		doc := []byte(scanned[random.IntN(len(scanned))])
		for range random.IntN(4) {
			at, c := random.IntN(len(doc)+1), alphabet[random.IntN(len(alphabet))]
			switch {
			case random.IntN(2) == 0:
				doc = slices.Insert(doc, at, c)
			case at < len(doc):
				doc = slices.Delete(doc, at, at+1)
			}
		}
		if sameScan(t, doc) {
			taken++
		}
	}
	if taken < 20_000 {
		t.Fatalf("the scanner took %d documents, and jsontext more", taken)
	}
	deep := strings.Repeat("[", MaxScanDepth+1) + strings.Repeat("]", MaxScanDepth+1)
	for _, doc := range []string{`"\ud83d\ude00"`, `"\ud83d"`, deep} {
		if _, ok := scanDocument([]byte(doc)); ok {
			t.Errorf("the scanner took %s", doc)
		}
	}
}

// sameScan checks one document, and tells whether the scanner took it.
func sameScan(t *testing.T, doc []byte) bool {
	t.Helper()
	var plain Reader
	got, ok := scanDocument(doc)
	want, err := plain.parse(doc)
	if ok && (err != nil || !bytes.Equal(got, want)) {
		t.Fatalf("%q: scanned as %q, and jsontext has %q, %v", doc, got, want, err)
	}
	if !ok && err == nil && !surrogate.Match(doc) && bytes.Count(doc, []byte("["))+bytes.Count(doc, []byte("{")) <= MaxScanDepth {
		t.Fatalf("%q: the scanner gives up on it", doc)
	}
	columns, all := []string{"a", "b", "key"}, func(int) bool { return true }
	scan, parse := NewSplitter(columns, all, true), NewSplitter(columns, all, true)
	for round := range 2 { // with the names of the first one
		clear(scan.tokens)
		clear(parse.tokens)
		if !scan.scanFields(doc) {
			return ok
		}
		errScan, errParse := scan.near.settle(&scan.names, scan.tokens), parse.parseFields(doc)
		if (errScan == nil) != (errParse == nil) {
			t.Fatalf("%q: scanned with %v, parsed with %v", doc, errScan, errParse)
		}
		if errScan == nil && !slices.EqualFunc(scan.tokens, parse.tokens, bytes.Equal) {
			t.Fatalf("%q, round %d: fields are %q, and %q by jsontext", doc, round, scan.tokens, parse.tokens)
		}
	}
	return ok
}

var surrogate = regexp.MustCompile(`(?i)\\ud[89a-f]`)
