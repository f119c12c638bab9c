package textfn

import (
	"bytes"
	"strconv"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/textsearch"
)

// searchImpls is word search.
var searchImpls = func() map[string]kernel.Impl {
	m := map[string]kernel.Impl{
		"ts_match_vq(tsvector, tsquery)":      {New: matchVector},
		"setweight(tsvector, text)":           kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, setWeight),
		"tsvector_concat(tsvector, tsvector)": kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, concatVectors),
		"length(tsvector)": kernel.Unary(kernel.GetBytes, kernel.SetInt, func(text []byte) (int64, error) {
			v, err := textsearch.ParseVector(text)
			return int64(len(v)), err
		}),
		"numnode(tsquery)": kernel.Unary(kernel.GetBytes, kernel.SetInt, func(text []byte) (int64, error) {
			q, err := textsearch.ParseQuery(text)
			return int64(q.Size()), err
		}),
		"tsquery_and(tsquery, tsquery)":            queryOperator(func(a, b *textsearch.Query, _ int64) (*textsearch.Query, error) { return textsearch.And(a, b), nil }),
		"tsquery_or(tsquery, tsquery)":             queryOperator(func(a, b *textsearch.Query, _ int64) (*textsearch.Query, error) { return textsearch.Or(a, b), nil }),
		"tsquery_not(tsquery)":                     queryOperator(func(a, _ *textsearch.Query, _ int64) (*textsearch.Query, error) { return textsearch.Not(a), nil }),
		"tsquery_phrase(tsquery, tsquery)":         queryOperator(textsearch.FollowedBy),
		"tsquery_phrase(tsquery, tsquery, bigint)": queryOperator(textsearch.FollowedBy),
	}
	for t, normalize := range map[string]normalizer{"text": textsearch.Normalize, "jsonb": textsearch.NormalizeJSON} {
		m[plan.TextSearch+"("+t+", text, text)"] = kernel.Impl{New: func() kernel.Func { return searchKernel(normalize) }}
		m[plan.TextMatch+"("+t+", tsquery, text)"] = kernel.Impl{New: func() kernel.Func { return searchKernel(normalize) }}
		m["to_tsvector(text, "+t+")"] = toVector(normalize)
	}
	for _, syntax := range []string{textsearch.Operators, textsearch.Plain, textsearch.Phrase, textsearch.WebSearch} {
		m[syntax+"(text, text)"] = toQuery(syntax)
	}
	for name, rank := range map[string]ranker{"ts_rank": textsearch.Vector.Rank, "ts_rank_cd": textsearch.Vector.RankByCovers} {
		for _, normalization := range []string{"", ", bigint"} {
			m[name+"(tsvector, tsquery"+normalization+")"] = kernel.Impl{New: func() kernel.Func { return rankKernel(rank, 0) }}
			m[name+"(double precision[], tsvector, tsquery"+normalization+")"] = kernel.Impl{New: func() kernel.Func { return rankKernel(rank, 1) }}
		}
	}
	return m
}()

type normalizer func(dst, document []byte) []byte

// searchKernel is plan.TextSearch and plan.TextMatch.
func searchKernel(normalize normalizer) kernel.Func {
	var (
		text, how, words []byte // text and how are the arguments from which query and config were read
		query            *textsearch.Query
		config           textsearch.Config
		invalid          error
		parsed           bool
	)
	return func(c *kernel.Call) {
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			if t, h := kernel.BytesArg(c, 1, i), kernel.BytesArg(c, 2, i); !parsed || !bytes.Equal(t, text) || !bytes.Equal(h, how) {
				if c.Args[1].Col.Type != record.TSQuery {
					config = textsearch.Simple
					query, invalid = config.Parse(string(h), t)
				} else if config, invalid = textsearch.ParseConfig(h); invalid == nil {
					query, invalid = textsearch.ParseQuery(t)
				}
				text, how, parsed = append(text[:0], t...), append(how[:0], h...), true
			}
			err := invalid
			if err == nil {
				words = normalize(words[:0], kernel.BytesArg(c, 0, i))
				c.Out.Bools[i], err = config.Match(query, words)
			}
			if err != nil {
				c.Fail(i, err)
			}
		}
		if cap(words)+cap(text) > buffer.KeptBytes {
			words, text, parsed = nil, nil, false
		}
	}
}

func toVector(normalize normalizer) kernel.Impl {
	return kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, func(dst, name, document []byte) ([]byte, error) {
		config, err := textsearch.ParseConfig(name)
		if err != nil {
			return dst, err
		}
		v, err := config.Vector(normalize(nil, document))
		return v.AppendText(dst), err
	})
}

func setWeight(dst, vector, weight []byte) ([]byte, error) {
	v, err := textsearch.ParseVector(vector)
	if err == nil {
		err = v.SetWeight(weight)
	}
	return v.AppendText(dst), err
}

func concatVectors(dst, left, right []byte) ([]byte, error) {
	a, err := textsearch.ParseVector(left)
	if err != nil {
		return dst, err
	}
	b, err := textsearch.ParseVector(right)
	if err != nil {
		return dst, err
	}
	v, err := textsearch.Concat(a, b)
	return v.AppendText(dst), err
}

func toQuery(syntax string) kernel.Impl {
	return kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, func(dst, name, text []byte) ([]byte, error) {
		config, err := textsearch.ParseConfig(name)
		if err != nil {
			return dst, err
		}
		q, err := config.Parse(syntax, text)
		if err != nil {
			return dst, err
		}
		return q.AppendText(dst)
	})
}

// queryOperator returns the kernel of a function of one or two queries, and perhaps a distance.
func queryOperator(apply func(a, b *textsearch.Query, distance int64) (*textsearch.Query, error)) kernel.Impl {
	return kernel.Stateless(kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) (_ []byte, err error) {
		var operands [2]*textsearch.Query
		for k := range min(len(c.Args), len(operands)) {
			if operands[k], err = textsearch.ParseQuery(kernel.BytesArg(c, k, i)); err != nil {
				return dst, err
			}
		}
		distance := int64(1)
		if len(c.Args) > len(operands) {
			distance = kernel.IntArg(c, len(operands), i)
		}
		q, err := apply(operands[0], operands[1], distance)
		if err != nil {
			return dst, err
		}
		return q.AppendText(dst)
	}))
}

// lastQuery keeps a tsquery parsed, because it is usually the same for all rows. The zero value has the empty query.
type lastQuery struct {
	text  string
	query *textsearch.Query
}

// with returns a vector and a query, which are the arguments k and k+1.
func (l *lastQuery) with(c *kernel.Call, k, i int) (textsearch.Vector, *textsearch.Query, error) {
	if text := kernel.BytesArg(c, k+1, i); string(text) != l.text {
		q, err := textsearch.ParseQuery(text)
		if err != nil {
			return nil, nil, err
		}
		*l = lastQuery{string(text), q}
	}
	v, err := textsearch.ParseVector(kernel.BytesArg(c, k, i))
	return v, l.query, err
}

func matchVector() kernel.Func {
	var last lastQuery
	return func(c *kernel.Call) {
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			v, q, err := last.with(c, 0, i)
			if err == nil {
				c.Out.Bools[i], err = v.Match(q)
			}
			if err != nil {
				c.Fail(i, err)
			}
		}
	}
}

type ranker func(v textsearch.Vector, q *textsearch.Query, w textsearch.Weights, normalization int64) (float32, error)

// rankKernel returns the kernel of a ranking function whose argument k is the vector. The weights may precede it.
func rankKernel(rank ranker, k int) kernel.Func {
	var last lastQuery
	factors := record.NewColumn(record.Double, 0)
	rankOf := func(c *kernel.Call, i int) (float64, error) {
		v, q, err := last.with(c, k, i)
		weights, normalization := textsearch.DefaultWeights, int64(0)
		if err == nil && k > 0 {
			weights, err = rankWeights(c, &factors, i)
		}
		if err != nil {
			return 0, err
		}
		if len(c.Args) > k+2 {
			normalization = kernel.IntArg(c, k+2, i)
		}
		r, err := rank(v, q, weights, normalization)
		if err != nil {
			return 0, err
		}
		// A REAL literal is kept as its shortest decimal, and a rank must equal the literal of its own text.
		return strconv.ParseFloat(strconv.FormatFloat(float64(r), 'g', -1, 32), 64)
	}
	return func(c *kernel.Call) {
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			var err error
			if c.Out.Floats[i], err = rankOf(c, i); err != nil {
				c.Fail(i, err)
			}
		}
	}
}

var (
	errWeightDimensions = fault.SQL(fault.Invalid, "2202E", "array of weight must be one-dimensional")
	errWeightNull       = fault.SQL(fault.Invalid, "22004", "array of weight must not contain nulls")
)

func rankWeights(c *kernel.Call, factors *record.Column, i int) (w textsearch.Weights, err error) {
	if err := kernel.FlatArrayArg(c, factors, 0, i, errWeightDimensions); err != nil {
		return w, err
	}
	for j := range factors.N {
		if factors.Null(j) {
			return w, errWeightNull
		}
	}
	return textsearch.NewWeights(factors.Floats[:factors.N])
}
