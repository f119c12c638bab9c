package token

import (
	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/pgparser"
)

// Token is a word, literal, operator or punctuation mark of a text.
type Token struct {
	Kind     pgquery.Token
	keyword  pgquery.KeywordKind
	From, To int // bytes of the source
}

// The kinds of tokens that the grammar uses most. Package pg_query has all of them.
const (
	Semicolon = pgquery.Token_ASCII_59
	Open      = pgquery.Token_ASCII_40
	Close     = pgquery.Token_ASCII_41

	OpenBracket, CloseBracket = pgquery.Token_ASCII_91, pgquery.Token_ASCII_93

	Comma   = pgquery.Token_ASCII_44
	Dot     = pgquery.Token_ASCII_46
	Equals  = pgquery.Token_ASCII_61
	Minus   = pgquery.Token_ASCII_45
	Star    = pgquery.Token_ASCII_42
	Less    = pgquery.Token_ASCII_60
	Greater = pgquery.Token_ASCII_62
	Cast    = pgquery.Token_TYPECAST // ::

	Name    = pgquery.Token_IDENT // an identifier, with or without quotes
	String  = pgquery.Token_SCONST
	Integer = pgquery.Token_ICONST
	Float   = pgquery.Token_FCONST // also an integer that exceeds 32 bits
	Param   = pgquery.Token_PARAM  // $1
)

// Depth returns 1 for an opening parenthesis or bracket, -1 for a closing one, and otherwise 0.
func (t Token) Depth() int {
	switch t.Kind {
	case Open, OpenBracket:
		return 1
	case Close, CloseBracket:
		return -1
	}
	return 0
}

// Scan returns the tokens of a text, without its comments. The text must be valid UTF-8 without zero bytes. An error is a *pgparser.Error.
func Scan(text string) ([]Token, error) {
	r, err := pgparser.Scan(text)
	if err != nil {
		return nil, err
	}
	tokens := make([]Token, 0, len(r.Tokens))
	for _, t := range r.Tokens {
		if t.Token == pgquery.Token_SQL_COMMENT || t.Token == pgquery.Token_C_COMMENT {
			continue
		}
		k := Token{Kind: t.Token, keyword: t.KeywordKind, From: int(t.Start), To: int(t.End)}
		tokens = append(tokens, k)
	}
	return tokens, nil
}

// IsKeyword reports whether the token is one of PostgreSQL's keywords, reserved or not.
func (t Token) IsKeyword() bool { return t.keyword != pgquery.KeywordKind_NO_KEYWORD }

// IsName reports whether the token can name a relation or column: it is an identifier, or a keyword that is not reserved.
func (t Token) IsName() bool {
	return t.Kind == Name || t.keyword == pgquery.KeywordKind_UNRESERVED_KEYWORD || t.keyword == pgquery.KeywordKind_COL_NAME_KEYWORD
}
