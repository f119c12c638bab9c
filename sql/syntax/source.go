package syntax

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/token"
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
	StateInvalidName     = "42602"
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

// Source is a text of one or more statements. Positions in the syntax tree are byte offsets in it.
type Source struct {
	changelogs []int // positions of the names after CHANGELOG FROM
	ignored    []ignoredClause
	locking    []*Select // the subqueries with SKIP LOCKED or NOWAIT, inner ones first
	withNames  []string  // of the WITH queries

	Text  string
	Known func(name string) bool // see parser.Parser; may be nil
	Names Names                  // see parser.Parser; may be nil
	long  []longName             // those of the text, in order

	// Made has the functions that a text may call which is kept with a table; nil: Names has them.
	Made *Functions
	// Ignores reports whether a stored text must not call the function with an ID, because its calls were resolved without it. It may be nil.
	Ignores func(function uint64) bool

	database string        // see parser.Parser
	tokens   []token.Token // those of the text
	namings  []NameRef     // by position; none without Names
	resolved bool          // there were Names
	called   []string      // the functions that the text calls, which somebody may have made
	apart    bool          // the tree depends on more of what Known and Names say than namings has
}

// NewSource scans a text for parsing. database, known and names are the fields of parser.Parser with those names.
func NewSource(text, database string, known func(name string) bool, names Names) (*Source, error) {
	s := &Source{Text: text, Known: known, Names: names, database: database, resolved: names != nil}
	tokens, err := s.Scan()
	if err != nil {
		return nil, err
	}
	s.tokens = s.withoutDatabase(tokens, database) // before anything keeps a part of the text
	s.findLong(s.tokens)
	return s, nil
}

// Tokens returns the tokens of a source that NewSource or Rescan returned.
func (s *Source) Tokens() []token.Token { return s.tokens }

// Database returns the session's name for its database. It is empty for a stored text.
func (s *Source) Database() string { return s.database }

// Calls returns the stored names of the user-defined functions that the text may call.
func (s *Source) Calls() []string { return s.called }

// NoteCall adds a function to Calls.
func (s *Source) NoteCall(stored string) { s.called = append(s.called, stored) }

// NoteChangelog records the position of the name after CHANGELOG FROM, which cannot have an alias.
func (s *Source) NoteChangelog(pos int) { s.changelogs = append(s.changelogs, pos) }

// PreventSharing records that the tree depends on the session in a way that Means cannot check, so that Share rejects it.
func (s *Source) PreventSharing() { s.apart = true }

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
	e := fault.SQL(kindOfState(state), state, "%s", msg).WithReason(reasonOfState[state])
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

// The reasons of errors in statements.
const (
	reasonSyntax     = "SYNTAX_ERROR"
	reasonNoColumn   = "UNKNOWN_COLUMN"
	reasonNoRelation = "UNKNOWN_RELATION"
	reasonNoFunction = "UNKNOWN_FUNCTION"
	reasonGrouping   = "GROUPING_ERROR"
	reasonMismatch   = "TYPE_MISMATCH"
)

var reasonOfState = map[string]string{
	StateSyntax: reasonSyntax, StateNoColumn: reasonNoColumn, StateNoRelation: reasonNoRelation, StateNoFunction: reasonNoFunction,
	StateGrouping: reasonGrouping, StateMismatch: reasonMismatch,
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

// ParseLiteral reads a literal of a known type; errors stand at pos.
func ParseLiteral(src *Source, pos int, t record.Type, text string) (record.Value, error) {
	v, err := record.ParseText(t, text)
	if err != nil {
		return v, src.LiteralError(pos, err)
	}
	return v, nil
}

// secretAssignment finds where a text may go on with a password.
var secretAssignment = regexp.MustCompile(`(?is)\b(create|alter)(\s|/\*.*?\*/|--[^\n]*\n)+(role|user|group)\b|\b(password|passwd|identified)\b`)

// quotesSecrets tells whether what stands at the place of an error in the text may be a password.
func (s *Source) quotesSecrets() bool { return secretAssignment.MatchString(s.Text) }

// withoutQuote takes the piece of a text out of the message of a syntax error.
func withoutQuote(format string, args []any) (string, []any) {
	short, _, found := strings.Cut(format, " near %")
	if !found {
		return format, args
	}
	return short, args[:strings.Count(short, "%")]
}

// Fragment returns a source for a part of a statement that is written inside a string, such as a qualified name.
func (s *Source) Fragment(text string) *Source { return &Source{Text: text, database: s.database} }

// Span is a part of the source, in bytes.
type Span struct{ From, To int }

// Limits of a text. They stand before PostgreSQL's C parser, whose stack an attacker could overflow otherwise.
const (
	MaxTextBytes = 1 << 20 // of the text given to Parse
	MaxNesting   = 256     // levels of an expression or query: parentheses, CASE, and operators that take each other's results
	MaxColumns   = 1600    // of a stream, a select list, GROUP BY or ORDER BY
	MaxNameBytes = 63      // of the name of a table, view or column
	// MaxStreamName is the most bytes of a stream's name, which is a topic's for clients of Kafka.
	MaxStreamName = 249
)

func invalidUTF8(s string) int {
	for i, r := range s {
		if r == utf8.RuneError {
			if _, n := utf8.DecodeRuneInString(s[i:]); n == 1 {
				return i
			}
		}
	}
	return len(s)
}

// GrammarError converts an error that package pgparser returned for the bytes from..to of the text into a syntax error with a position.
func (s *Source) GrammarError(err error, from, to int) error {
	var ge *pgparser.Error
	if !errors.As(err, &ge) {
		return s.Fail(from, StateSyntax, "", "syntax error: %v", err)
	}
	pos := from
	for range max(ge.Char, 0) {
		if pos >= to {
			break
		}
		_, n := utf8.DecodeRuneInString(s.Text[pos:])
		pos += n
	}
	msg, near, hasNear := strings.Cut(ge.Message, " at or near ")
	switch {
	case msg == "syntax error at end of input", strings.HasSuffix(msg, "at end of input"):
		return s.Fail(to, StateSyntax, "", "syntax error: unexpected end of statement")
	case hasNear && msg == "syntax error":
		return s.Fail(pos, StateSyntax, otherDialect(s.Text[from:pos], near), "syntax error near %s", Shorten(near))
	case hasNear:
		return s.Fail(pos, StateSyntax, "", "syntax error: %s near %s", msg, Shorten(near))
	}
	return s.Fail(pos, StateSyntax, "", "syntax error: %s", msg)
}

// Shorten reduces a text that a message quotes to one line of about 60 bytes.
func Shorten(quoted string) string {
	quoted = strings.Join(strings.Fields(quoted), " ")
	if len(quoted) <= 60 {
		return quoted
	}
	cut := 60
	for !utf8.RuneStart(quoted[cut]) {
		cut--
	}
	return quoted[:cut] + `..."`
}

// Scan returns the tokens of the text. It rejects a text that is too long or is not valid UTF-8.
func (s *Source) Scan() ([]token.Token, error) {
	if len(s.Text) > MaxTextBytes {
		return nil, s.Fail(MaxTextBytes, StateTooLong, "send fewer or shorter statements at a time",
			"statement text of %d bytes is over the limit of %d bytes", len(s.Text), MaxTextBytes)
	}
	if !utf8.ValidString(s.Text) {
		return nil, s.Fail(invalidUTF8(s.Text), StateEncoding, "", "statement is not valid UTF-8")
	}
	if i := strings.IndexByte(s.Text, 0); i >= 0 {
		return nil, s.Fail(i, StateEncoding, "", "statement contains a zero byte")
	}
	tokens, err := token.Scan(s.Text)
	if err != nil {
		return nil, s.GrammarError(err, 0, len(s.Text))
	}
	return tokens, nil
}
