package pgcatalog

import (
	"os"
	"strings"
	"testing"

	"github.com/millrace/millrace/sql/plancache"
)

// BenchmarkTools asks all that tools ask: each question for the first time, as the first connection of a tool does, and again.
func BenchmarkTools(b *testing.B) {
	text, err := os.ReadFile("testdata/tools.txt")
	if err != nil {
		b.Fatal(err)
	}
	var questions []string
	for _, part := range strings.Split(string(text), "\nquery\n")[1:] {
		q, answer, _ := strings.Cut(part, "\n----\n")
		if !strings.HasPrefix(answer, "ERROR") {
			questions = append(questions, q)
		}
	}
	src := newTestSource()
	run := func(b *testing.B, keptOf func() *plancache.Cache) {
		b.ReportAllocs()
		asked := 0
		for b.Loop() {
			kept := keptOf()
			for _, q := range questions {
				if _, _, err := answer(kept, q, src); err != nil {
					b.Fatal(q, err)
				}
				asked++
			}
		}
		b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(asked), "µs/question")
	}
	b.Run("first", func(b *testing.B) { run(b, plancache.New) })
	all := plancache.New()
	b.Run("again", func(b *testing.B) { run(b, func() *plancache.Cache { return all }) })
}
