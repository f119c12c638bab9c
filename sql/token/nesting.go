package token

import pgquery "github.com/pganalyze/pg_query_go/v6"

// frame is one open parenthesis, bracket or CASE, with upper bounds of the depth of the tree that stands in it.
type frame struct {
	closer   pgquery.Token
	between  int // BETWEENs whose AND is yet to come
	sets     int // UNIONs, JOINs: each nests all before it
	segment  int // operators since the last thing that starts an expression of its own
	children int // deepest child of the segment
	deepest  int // of the segments before
}

func (f *frame) depth() int { return 1 + f.sets + max(f.deepest, f.segment+f.children) }

func (f *frame) next() {
	f.deepest, f.segment, f.children = max(f.deepest, f.segment+f.children), 0, 0
}

// ExceedsNesting reports whether the tree of one statement may be more than limit levels deep, and at which byte it first is. It runs in linear time.
// Each operator of an expression counts as a level, because a + b + c is a tree that leans to the left. AND and OR do not count, because their chains
// are flat.
func ExceedsNesting(tokens []Token, limit int) (pos int, exceeded bool) {
	stack := []frame{{}}
	for i, t := range tokens {
		f := &stack[len(stack)-1]
		if i > 0 && tokens[i-1].Kind == Dot {
			continue // a.b, whatever keyword b is
		}
		if c := closerOf(t.Kind); c != 0 {
			stack = append(stack, frame{closer: c})
			f = &stack[len(stack)-1]
		} else if len(stack) > 1 && t.Kind == f.closer {
			d := f.depth()
			stack = stack[:len(stack)-1]
			f = &stack[len(stack)-1]
			f.children = max(f.children, d)
		} else {
			f.count(t.Kind)
		}
		if len(stack)+f.depth()-1 > limit {
			return t.From, true
		}
	}
	return 0, false
}

func closerOf(t pgquery.Token) pgquery.Token {
	switch t {
	case Open:
		return Close
	case pgquery.Token_ASCII_91: // [
		return pgquery.Token_ASCII_93
	case pgquery.Token_CASE:
		return pgquery.Token_END_P
	}
	return 0
}

func (f *frame) count(t pgquery.Token) {
	switch t {
	case Comma, pgquery.Token_OR, pgquery.Token_SELECT, pgquery.Token_WHERE, pgquery.Token_HAVING,
		pgquery.Token_WHEN, pgquery.Token_THEN, pgquery.Token_ELSE:
		f.next()
	case pgquery.Token_AND:
		if f.between > 0 {
			f.between--
		} else {
			f.next()
		}
	case pgquery.Token_BETWEEN:
		f.between++
		f.segment++
	case pgquery.Token_UNION, pgquery.Token_INTERSECT, pgquery.Token_EXCEPT, pgquery.Token_JOIN, pgquery.Token_EXPLAIN:
		f.sets++
	case pgquery.Token_Op, pgquery.Token_TYPECAST, pgquery.Token_LESS_EQUALS, pgquery.Token_GREATER_EQUALS,
		pgquery.Token_NOT_EQUALS, pgquery.Token_NOT, pgquery.Token_NOT_LA, pgquery.Token_IS, pgquery.Token_ISNULL, pgquery.Token_NOTNULL,
		pgquery.Token_LIKE, pgquery.Token_ILIKE, pgquery.Token_SIMILAR, pgquery.Token_IN_P, pgquery.Token_COLLATE,
		pgquery.Token_AT, pgquery.Token_OPERATOR, pgquery.Token_OVERLAPS,
		pgquery.Token_ASCII_37, pgquery.Token_ASCII_42, pgquery.Token_ASCII_43, pgquery.Token_ASCII_45,
		pgquery.Token_ASCII_47, pgquery.Token_ASCII_60, pgquery.Token_ASCII_61, pgquery.Token_ASCII_62, pgquery.Token_ASCII_94:
		f.segment++
	}
}
