package textfn

import (
	"bytes"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record/textsearch"
)

// searchImpls is word search.
var searchImpls = map[string]kernel.Impl{
	plan.TextSearch + "(text, text, text)":  {New: func() kernel.Func { return searchKernel(textsearch.Normalize) }},
	plan.TextSearch + "(jsonb, text, text)": {New: func() kernel.Func { return searchKernel(textsearch.NormalizeJSON) }},
}

func searchKernel(normalize func(dst, document []byte) []byte) kernel.Func {
	var (
		text, syntax, words []byte // text and syntax are those of query
		query               *textsearch.Query
		invalid             error
		parsed              bool
	)
	return func(c *kernel.Call) {
		document, queries, syntaxes := c.Args[0], c.Args[1], c.Args[2]
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			if t, s := queries.Col.At(i&queries.Mask), syntaxes.Col.At(i&syntaxes.Mask); !parsed || !bytes.Equal(t, text) || !bytes.Equal(s, syntax) {
				query, invalid = textsearch.Parse(textsearch.Syntax(s, c.Corrected), t)
				text, syntax, parsed = append(text[:0], t...), append(syntax[:0], s...), true
			}
			if invalid != nil {
				c.Fail(i, invalid)
				continue
			}
			words = normalize(words[:0], document.Col.At(i&document.Mask))
			c.Out.Bools[i] = query.Match(words)
		}
		if cap(words)+cap(text) > buffer.KeptBytes {
			words, text, parsed = nil, nil, false
		}
	}
}
