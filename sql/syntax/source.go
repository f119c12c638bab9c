package syntax

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/fault"
)

// SQLSTATEs as PostgreSQL assigns them.
const (
	StateSyntax          = "42601"
	StateNoColumn        = "42703"
	StateNoRelation      = "42P01"
	StateNoObject        = "42704" // types, options
	StateNoFunction      = "42883"
	StateAmbiguousFunc   = "42725"
	StateAmbiguous       = "42702"
	StateDuplicateAlias  = "42712"
	StateRecursion       = "42P19"
	StateDuplicateObject = "42710"
	stateNoSchema        = "3F000"
	stateDenied          = "42501"
	StateWindowing       = "42P20"
	stateRecursion       = "42P19"
	StateTiles           = "22014"
	StateNthValue        = "22016"
	StateFrameOffset     = "22013"
	StateCardinality     = "21000"
	StateSetColumns      = "42601"
	StateGrouping        = "42803"
	StateMismatch        = "42804"
	StateCannotCast      = "42846"
	StateDuplicate       = "42701"
	StateColumnRef       = "42P10"
	StateWrongObject     = "42809"
	StateIndeterminate   = "42P18"
	stateName            = "42602"
	stateNameTooLong     = "42622"
	StateReservedName    = "42939"
	StateUnsupported     = "0A000"
	StateTooLong         = "54000"
	StateTooDeep         = "54001"
	StateTooManyColumns  = "54011"
	StateParameter       = "22023"
	StateBadLimit        = "2201W"
	StateBadOffset       = "2201X"
	StateEncoding        = "22021"
	StateOutOfRange      = "22003"
	StateNoParameter     = "42P02"
	StateBadTable        = "42P16"
)

// Source is the text that Parse was given; positions are byte offsets in it.
type Source struct {
	changelogs []int // positions of the names after CHANGELOG FROM
	ignored    []ignoredClause

	Text  string
	Known func(name string) bool // Parser's; may be nil
	Names Names                  // Parser's; may be nil
	long  []longName             // those of the text, in order

	// NewSyntax names syntax in the text that the previous release cannot parse. Such a text must not be stored during an upgrade.
	NewSyntax string

	// Made has the functions that a text may call which is kept with a table; nil: Names has them.
	Made *Functions
	// Ignores reports whether a stored text must not call the function with an ID, because its calls were resolved without it. It may be nil.
	Ignores func(function uint64) bool

	database  string                     // Parser's
	tokens    []token                    // those of the text
	namings   []naming                   // by position; none without Names
	resolved  bool                       // there were Names
	functions map[string]*insertFunction // that the text has made so far, by name
	called    []string                   // the functions that the text calls, which somebody may have made
	apart     bool                       // the tree depends on more of what Known and Names say than namings has
}

// Again returns a text that may call what this one may.
func (s *Source) Again(text string) *Source {
	return &Source{Text: text, Made: s.Functions(), Ignores: s.Ignores}
}

// Functions returns those that the text may call; nil: none.
func (s *Source) Functions() *Functions {
	if s.Made == nil && s.Names != nil {
		return s.Names.Functions()
	}
	return s.Made
}

// PublicSchema is the schema that is always there.
const PublicSchema = "public"

// LineCol returns pos as line:column, both from 1, the column in characters.
func (s *Source) LineCol(pos int) string {
	pos = max(0, min(pos, len(s.Text)))
	before := s.Text[:pos]
	line := strings.Count(before, "\n") + 1
	start := strings.LastIndexByte(before, '\n') + 1
	return fmt.Sprintf("%d:%d", line, utf8.RuneCountInString(before[start:])+1)
}

// Fail returns an error at pos: what is wrong, the position, and then what to do (hint, may be empty).
func (s *Source) Fail(pos int, state, hint, format string, args ...any) error {
	if name := s.unquotedName(pos, state); name != "" {
		hint = "write " + NameText(name) + ", in double quotes"
	}
	if state == StateSyntax && s.quotesSecrets() {
		format, args = withoutQuote(format, args)
	}
	short := fmt.Sprintf(format, args...)
	msg := short + " at " + s.LineCol(pos)
	if hint != "" {
		msg += "; " + hint
	}
	e := fault.SQL(kindOfState(state), state, "%s", msg).WithReason(reasonOfState(state))
	e.Place = &fault.Place{Message: strings.TrimSuffix(short, ","), Hint: hint, Char: s.Char(pos)}
	return e
}

// Char returns pos as a number of characters, from 1.
func (s *Source) Char(pos int) int {
	return utf8.RuneCountInString(s.Text[:max(0, min(pos, len(s.Text)))]) + 1
}

// Unsupported returns the error for something that PostgreSQL has and Millrace doesn't.
func (s *Source) Unsupported(pos int, hint, format string, args ...any) error {
	return s.Fail(pos, StateUnsupported, hint, format, args...)
}

func kindOfState(state string) fault.Kind {
	switch state {
	case StateUnsupported:
		return fault.Unsupported
	case StateNoRelation, StateNoObject, stateNoSchema:
		return fault.NotFound
	case StateTooLong, StateTooDeep, StateTooManyColumns:
		return fault.TooLarge
	}
	return fault.Invalid
}

func reasonOfState(state string) string {
	switch state {
	case StateSyntax:
		return "SYNTAX_ERROR"
	case StateNoColumn:
		return "UNKNOWN_COLUMN"
	case StateNoRelation:
		return "UNKNOWN_RELATION"
	case StateNoFunction:
		return "UNKNOWN_FUNCTION"
	case StateGrouping:
		return "GROUPING_ERROR"
	case StateMismatch:
		return "TYPE_MISMATCH"
	}
	return ""
}

// LiteralError puts the position to an error of package record about a literal.
func (s *Source) LiteralError(pos int, err error) error {
	var e *fault.Error
	if !errors.As(err, &e) {
		return s.Fail(pos, StateParameter, "", "%v", err)
	}
	out := fault.SQL(e.Kind, e.GetSQLState(), "%s at %s", err.Error(), s.LineCol(pos)).WithReason(e.Reason)
	out.Place = &fault.Place{Message: err.Error(), Char: s.Char(pos)}
	return out
}
