package plan

import "github.com/millrace/millrace/record"

// Match is MATCH_RECOGNIZE with ONE ROW PER MATCH. It searches the rows of equal Keys, in Order and then in the order of
// the whole row, for sequences of consecutive rows that fit Pattern. Of the matches that start at one row it chooses the
// one that a backtracking search finds first, as SQL:2016 defines. It runs where equal keys meet, and its input is
// append-only. Output: the Keys, then the Refs that Output lists, then the results of Aggregates.
//
// In a view, a row is processed once the watermark is at or above its time plus Lag, and a match is emitted once no later
// row can change it. A row is dropped and counted as late if the operator has already advanced to its time. In an ad-hoc
// query, the end of the input ends all matches.
type Match struct {
	Keys  []int     `json:"keys"`
	Order []SortKey `json:"order"`
	// Timed says that the first of Order is an ascending time, as it must be in a view and with Within. A row whose time is
	// NULL is then dropped and counted among the errors.
	Timed  bool  `json:"timed,omitempty"`
	Lag    int64 `json:"lag,omitempty"`    // microseconds
	Within int64 `json:"within,omitempty"` // microseconds that a match's last row may be after its first; 0: any number
	// PerKey lets the keys of a partition that was idle catch up. The operator follows the slowest active partition even if that
	// is behind the watermark, and keeps each key's progress until the horizon passes it. A row above the horizon is then late
	// only if its own key has advanced to its time.
	PerKey bool `json:"per_key,omitempty"`

	Pattern   Pattern         `json:"pattern"`
	Variables []MatchVariable `json:"variables"`
	Skip      MatchSkip       `json:"skip"`
	SkipTo    VariableSet     `json:"skip_to,omitempty"` // for SkipToFirst and SkipToLast

	Refs   []MatchRef `json:"refs,omitempty"`
	Output []int      `json:"output,omitempty"` // indices into Refs
	// Aggregates is a stage that computes the aggregates of MEASURES; nil: there are none. Its first operator reads the
	// rows of matches: the input columns AggregateColumns, then three BigInts, which are a number for the match, the
	// VariableSet of the row's variable, and the row's position. A match of no rows has one row of NULLs with an empty
	// set. The stage's output is the match's number, then the results.
	Aggregates       []Op  `json:"aggregates,omitempty"`
	AggregateColumns []int `json:"aggregate_columns,omitempty"`
}

// Limits of a Match. A view or query that exceeds the last two fails.
const (
	MaxMatchVariables = 63        // so that a VariableSet is a positive BigInt
	MaxPatternSize    = 2000      // see Pattern.Size
	MaxMatchOffset    = 1000      // of FIRST, LAST and PREV
	MaxPartialMatches = 10_000    // of one key
	MaxMatchRows      = 1_000_000 // that the partial matches of one key span
)

// VariableSet has bit i set for variable i of a Match.
type VariableSet uint64

// AllVariables stands for all rows of a match.
const AllVariables VariableSet = 1<<MaxMatchVariables - 1

// Has reports whether a variable is in the set.
func (s VariableSet) Has(variable int) bool { return s>>variable&1 != 0 }

// MatchVariable is a pattern variable. Without Define and Column, every row can be mapped to it.
type MatchVariable struct {
	Name string `json:"name"`
	// Define is a condition whose columns are the Match's Refs, with the row that is tested mapped to the variable.
	Define *Expr `json:"define,omitempty"`
	// Column, if not 0, is one more than the input column (Boolean) that has the condition's value for each row.
	Column int `json:"column,omitempty"`
}

// MatchSkip says where the search resumes after a match. It always advances by at least one row.
type MatchSkip string

const (
	SkipPastLastRow MatchSkip = "past last row"
	SkipToNextRow   MatchSkip = "to next row" // the row after the match's first
	// SkipToFirst and SkipToLast resume at a row of the variables SkipTo. If there is none, or it is the match's first
	// row, that is a failed call, and a view resumes as with SkipToNextRow.
	SkipToFirst MatchSkip = "to first"
	SkipToLast  MatchSkip = "to last"
)

// RefKind says what a MatchRef is.
type RefKind string

const (
	RefFirst      RefKind = "first"      // Col of the row that is Offset after the first of Variables
	RefLast       RefKind = "last"       // Col of the row that is Offset before the last of Variables
	RefClassifier RefKind = "classifier" // the name of the last row's variable
	RefFold       RefKind = "fold"       // NULL at first, and Step after each row that is mapped to one of Variables
)

// MatchRef is a value that depends on the rows of a match so far. It is NULL if its row does not exist.
type MatchRef struct {
	Kind      RefKind     `json:"kind"`
	Type      record.Type `json:"type"`
	Variables VariableSet `json:"variables"`
	Offset    int         `json:"offset,omitempty"` // counts only rows of Variables
	Prev      int         `json:"prev,omitempty"`   // then so many rows of the key back, also before the match
	Col       int         `json:"col"`              // input column, or -1 for the constant true
	Step      *Expr       `json:"step,omitempty"`   // over the Refs, in which folds have their previous values
}

// Current reports whether the reference in a variable's condition depends only on the position of the row that is tested.
func (r *MatchRef) Current(variable int) bool {
	return r.Kind == RefClassifier || r.Kind == RefLast && r.Offset == 0 && r.Variables.Has(variable)
}

// PatternKind says what a Pattern is.
type PatternKind string

const (
	PatternVariable PatternKind = "variable" // one row that meets the condition of Variable
	PatternSequence PatternKind = "sequence" // all Items, one after the other
	PatternChoice   PatternKind = "choice"   // one of Items, preferably an earlier one
	PatternRepeat   PatternKind = "repeat"   // the only item Min to Max times, preferably more often unless Reluctant
)

// Pattern is a regular expression over rows.
type Pattern struct {
	Kind      PatternKind `json:"kind"`
	Variable  int         `json:"variable,omitempty"`
	Items     []Pattern   `json:"items,omitempty"`
	Min       int         `json:"min,omitempty"`
	Max       int         `json:"max,omitempty"` // -1: no limit
	Reluctant bool        `json:"reluctant,omitempty"`
}

// Size returns the number of the pattern's elements when its counted repetitions are written out, or any number above
// MaxPatternSize.
func (p *Pattern) Size() int {
	size := 0
	for i := range p.Items {
		size += p.Items[i].Size()
	}
	if p.Kind == PatternRepeat {
		size *= min(max(p.Min, p.Max, 1), MaxPatternSize)
	}
	return min(size+1, MaxPatternSize+1)
}

// exprs returns the expressions outside Aggregates.
func (m *Match) exprs() (out []*Expr) {
	for _, v := range m.Variables {
		out = append(out, v.Define)
	}
	for _, r := range m.Refs {
		out = append(out, r.Step)
	}
	return out
}

// nested returns the stage that the operator runs as a part of itself, if it has one.
func (op *Op) nested() []Op {
	switch {
	case op.Recursive != nil:
		return op.Recursive.Ops
	case op.Match != nil:
		return op.Match.Aggregates
	}
	return nil
}
