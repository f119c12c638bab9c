package plan

import (
	"math"

	"github.com/millrace/millrace/record"
)

// Operators that keep rows until event time has passed them use two marks of a tick, both functions of the logs up to
// it. The watermark says that windows which end at or below it are over, partitions that are idle left out. The
// horizon says that every later row of any source that would be at or below it is late by its own partition's
// watermark, and will have been dropped: what only such rows could still change may be forgotten. The horizon is never
// above the watermark, and is missing while some partition has no record at all.

// Expire says when an operator may forget a row or group: once the horizon is at or above column Col plus Delay.
type Expire struct {
	Col   int   `json:"col"`   // a time; of the operator's input, of an Aggregate's output
	Delay int64 `json:"delay"` // microseconds
	// Retained is for an Aggregate whose input may have rows behind the horizon. The time up to which the stage's Retain has
	// removed rows takes the horizon's place.
	Retained bool `json:"retained,omitempty"`
}

// Hold is subtracted from the marks that an operator receives, because its input can emit rows that far behind them. It is in microseconds. Package
// timing derives it from the plans, and it is not stored.
type Hold struct {
	Watermark int64
	Horizon   int64 // at least Watermark
}

// Forever is the hold of a mark that the operator must never act on.
const Forever = math.MaxInt64

// MaxWindowsPerRow bounds Size / Slide of hopping and growing windows: without panes a row is repeated that often.
const MaxWindowsPerRow = 100_000

// Hop appends window_start and window_end (of the time's type) and repeats the row for each window [start, end) that holds its
// time. Windows end at every multiple of Slide since the Unix epoch, plus Offset, and are Size long; with Cumulate they begin at
// multiples of Size (plus Offset) and grow by Slide (a divisor of Size) up to Size. A row is dropped from each window whose end is at
// or below its watermark, and counted late once if it was dropped from any. A NULL time is an error, as in Tumble.
//
// With Pane it appends instead, once for each row, the pane [start, end) that holds its time (panes are the greatest
// common divisor of Size and Slide long, so that every window is whole panes; window_start stands for the pane's
// start) and, as window_end, the end of the first window that holds the row and isn't over at its watermark: all later
// windows that hold the pane hold the row. An Aggregate of phase partial over keys and these two, and one of phase final with Panes,
// then aggregate each row once, however many windows it is in.
type Hop struct {
	Time      int   `json:"time"`      // input column
	Watermark int   `json:"watermark"` // input column with ColWatermark, or -1: nothing is late
	Size      int64 `json:"size"`      // microseconds
	Slide     int64 `json:"slide"`     // microseconds
	Offset    int64 `json:"offset"`    // microseconds
	Cumulate  bool  `json:"cumulate,omitempty"`
	Pane      bool  `json:"pane,omitempty"`
}

// Panes makes windows of panes: Size, Slide, Offset and Cumulate are Hop's. The input has a pane's start and the end of its
// first window where the output has window_start and window_end (the last two key columns). With Final a window's rows
// come out once, when the watermark reaches its end, and changes to it after that at once. Without, a change of a pane is
// a change of each window that holds it.
type Panes struct {
	Size     int64 `json:"size"`
	Slide    int64 `json:"slide"`
	Offset   int64 `json:"offset"`
	Cumulate bool  `json:"cumulate,omitempty"`
	Final    bool  `json:"final,omitempty"`
}

// DropLate drops and counts late the rows whose time is at or below their watermark. A NULL time is kept.
type DropLate struct {
	Time      int `json:"time"`      // input column
	Watermark int `json:"watermark"` // input column with ColWatermark, or -1: nothing is late
	// Event, if not 0, is one more than the input column with the event time that Time is computed from: a row without it is
	// dropped and counted among the errors, as in Tumble, and one without Time, whose error the computation has counted, is dropped.
	Event int `json:"event,omitempty"`
	// Ties keeps the rows whose time equals their watermark.
	Ties bool `json:"ties,omitempty"`
}

// Recursive gives the rows of its first input, and then those of its rounds, until one has none. A round is a stage of Ops: OpInput with Stage 0 has the
// rows of the round before, at first those of the first input, and with Stage i all rows of input i. Without All a row that came before doesn't come
// again.
type Recursive struct {
	Ops []Op `json:"ops"`
	All bool `json:"all,omitempty"`
	// Incremental is set in a view, where the inputs may change and retract rows. The operator then runs in partition 0.
	// The rows that Ops reads as Stage 0 have one more column, a BigInt rank, and so has its output: each output row must
	// be derived from rows of one rank, and repeat it. Without All, what Ops derives from a row must not depend on the
	// other rows of Stage 0.
	Incremental bool `json:"incremental,omitempty"`
}

// MaxRounds bounds those of a Recursive.
const MaxRounds = 1_000_000

// LateOf says which operator's late rows a Late lets through.
type LateOf string

const (
	LateOfTumble   LateOf = "tumble"    // Size and Offset are Tumble's
	LateOfHop      LateOf = "hop"       // Size, Slide, Offset and Cumulate are Hop's
	LateOfSession  LateOf = "session"   // Size is Session's Gap
	LateOfDropLate LateOf = "drop_late" // there are no windows
)

// Late lets exactly those rows through that the operator with the same input and parameters drops and counts late; it counts nothing
// itself, and rows whose time is NULL or out of range are not late. It appends window_start and window_end (of the time's type): of the
// window that the row missed (Tumble); from the start of the first to the end of the last window that it missed (Hop); of the
// session that it would be alone (Session). With LateOfDropLate it appends nothing.
type Late struct {
	Of        LateOf `json:"of"`
	Time      int    `json:"time"`             // input column
	Watermark int    `json:"watermark"`        // input column with ColWatermark
	Size      int64  `json:"size,omitempty"`   // microseconds
	Slide     int64  `json:"slide,omitempty"`  // microseconds
	Offset    int64  `json:"offset,omitempty"` // microseconds
	Cumulate  bool   `json:"cumulate,omitempty"`
	Ties      bool   `json:"ties,omitempty"` // as in DropLate
}

// Session appends window_start and window_end of the row's session: rows of equal Keys of which each is less than Gap
// after the one before belong to one; it begins with its first row and ends Gap after its last. A row is late when its
// time plus Gap is at or below its watermark. When rows come or go, sessions merge, grow, shrink and split, and the
// rows of a session that changed are taken back and come again. It runs where equal keys meet.
// In phase partial of a grouping it is left out in favour of SessionKeys.
type Session struct {
	Keys      []int   `json:"keys"` // input columns
	Time      int     `json:"time"`
	Watermark int     `json:"watermark"` // or -1
	Gap       int64   `json:"gap"`       // microseconds
	Expire    *Expire `json:"expire,omitempty"`
}

// SessionKeys groups by sessions: the last two key columns of the input are, in phase partial, a row's time and time plus
// Gap (sql projects them, and drops late rows by the latter), and in phase final those of the rows that phase partial
// found to be within one session; the output has the session's window_start and window_end there. Phase partial merges
// what it can of a tick, phase final all. Only append-only inputs can be grouped so; others go through Session. A row
// that isn't late may still join a session that ended before the watermark: the session that was emitted is taken
// back then, and comes again when it ends.
type SessionKeys struct {
	Gap int64 `json:"gap"` // microseconds
	// Final (phase final) holds a session back until the watermark reaches its end.
	Final bool `json:"final,omitempty"`
}

// JoinKind says which rows a Join gives.
type JoinKind string

const (
	JoinInner JoinKind = "inner"
	JoinLeft  JoinKind = "left"
	JoinRight JoinKind = "right"
	JoinFull  JoinKind = "full"
	JoinSemi  JoinKind = "semi" // left rows with a match, once; left columns only
	JoinAnti  JoinKind = "anti" // left rows without a match; left columns only
	// JoinNotIn is anti with the NULL rules of NOT IN over the single key column: a left row with a NULL key, or any
	// left row while the right side has a NULL key, is kept only while the right side is empty (as it is under Residual).
	// Both sides are in one place (or the right one is broadcast).
	JoinNotIn JoinKind = "not_in"
)

// Join joins its two inputs on equality of LeftKeys and RightKeys (same types; NULL equals nothing, unless NullsEqual) and
// Residual, an expression over the left columns and then the right ones. No keys: every pair. It runs where equal keys meet. Output: the left
// columns, then the right ones, those of the side without a match NULL (semi, anti, not_in: the left columns only).
type Join struct {
	Kind       JoinKind `json:"kind"`
	LeftKeys   []int    `json:"left_keys"`
	RightKeys  []int    `json:"right_keys"`
	NullsEqual bool     `json:"nulls_equal,omitempty"`
	Residual   *Expr    `json:"residual,omitempty"`
	// LeftExpire and RightExpire let a side's rows be forgotten: no later row of the other side can match them. Columns are of that side's input.
	LeftExpire  *Expire `json:"left_expire,omitempty"`
	RightExpire *Expire `json:"right_expire,omitempty"`
	// Chained says that an input is itself an interval join, whose distance is not part of these delays. The join is then correct only with its
	// Hold, so a release without holds must not run it.
	Chained bool `json:"chained,omitempty"`
	// LeftLate and RightLate are for append-only sides whose late rows cannot be dropped earlier, because the rows of a view have no watermark of
	// their own. A row is dropped and counted late if it has expired in this sense when it arrives, since its matches may have been forgotten. The
	// join then applies the horizon only in ticks in which it receives rows, and at the end of a backfill.
	LeftLate  *Expire `json:"left_late,omitempty"`
	RightLate *Expire `json:"right_late,omitempty"`
	// LeftAppendOnly and RightAppendOnly promise that no row of that side has a negative weight. LeftUnique and RightUnique promise that
	// no two rows of that side have equal keys at the end of a tick.
	LeftAppendOnly  bool `json:"left_append_only,omitempty"`
	RightAppendOnly bool `json:"right_append_only,omitempty"`
	LeftUnique      bool `json:"left_unique,omitempty"`
	RightUnique     bool `json:"right_unique,omitempty"`
	// LeftWhile and RightWhile (inner joins only) are conditions over the columns of both sides, as Residual is: a row of that side for which it
	// is false with the other side's row of its key matches no later row of that key either, and needn't be kept. The other
	// side is unique then, and its rows are only ever taken back in a tick that brings the next one of their key.
	LeftWhile  *Expr `json:"left_while,omitempty"`
	RightWhile *Expr `json:"right_while,omitempty"`
	// Dense stores keys and rows in the encodings of package dense. It must not be set for JoinNotIn.
	Dense bool `json:"dense,omitempty"`
}

// TemporalJoin gives each row of the append-only left input with the right rows that match it then, and never changes it
// afterwards: right rows as they are at the end of the left row's tick or, with LeftTime and RightTime, the right
// versions that were valid at the left row's event time (the row with the highest RightTime at or below it; left rows wait until the watermark
// has passed their time, then their result is final). Right rows are unique by RightKeys, with RightTime by both. Expire is about right
// rows: one may be forgotten then and, with RightTime, only once a later one of its key may be, too.
type TemporalJoin struct {
	LeftKeys  []int   `json:"left_keys"`
	RightKeys []int   `json:"right_keys"`
	Outer     bool    `json:"outer,omitempty"` // left rows without a match are kept, with NULLs
	Residual  *Expr   `json:"residual,omitempty"`
	LeftTime  int     `json:"left_time"`        // input column, or -1
	RightTime int     `json:"right_time"`       // input column, or -1
	Expire    *Expire `json:"expire,omitempty"` // of the right input
	// Until, if not 0, is one more than the left column with the later one of a row's time and its own watermark. The row waits
	// until the stage's watermark passes that. If the version that was valid then is newer than the row, the row's own version
	// may have expired, so the row is dropped and counted late.
	Until int `json:"until,omitempty"`
	// Appended says that a view of its rows is stored as one whose rows only come, which they do. Plans of older builds lack it,
	// and their views are stored otherwise.
	Appended bool `json:"appended,omitempty"`
}

// SetOp computes INTERSECT or EXCEPT over whole rows; NULLs are equal. It runs where equal rows meet.
type SetOp struct {
	Except bool `json:"except"` // else INTERSECT
	All    bool `json:"all"`    // with ALL a row's weight counts: the lesser one, or the difference if positive; else each row once
}

// RankFunc is how TopN counts places.
type RankFunc string

const (
	RankRowNumber RankFunc = "row_number"
	RankRank      RankFunc = "rank"
	RankDense     RankFunc = "dense_rank"
)

// TopN keeps, in each group of equal Keys (none: one group, in partition 0), the rows whose place in Order is above Offset and at most
// Offset plus Limit (-1: no limit). Ties are broken by the whole row for row_number, so that the choice is a function of the rows alone. With
// Place it appends the place (BigInt). It runs where equal keys meet.
type TopN struct {
	Func   RankFunc  `json:"func"`
	Keys   []int     `json:"keys"`
	Order  []SortKey `json:"order"`
	Limit  int64     `json:"limit"`
	Offset int64     `json:"offset"`
	Place  bool      `json:"place,omitempty"`
	// AppendOnly promises that no input row has a negative weight: rows that fell off are then forgotten.
	AppendOnly bool    `json:"append_only,omitempty"`
	Expire     *Expire `json:"expire,omitempty"`
	// Rows says that a view whose rows are those of the operator may read them from its state, instead of storing them once more.
	// Plans of older builds lack it, and their views have rows of their own.
	Rows bool `json:"rows,omitempty"`
}

// Window appends one column per function of Funcs over the rows of equal Keys in Order; ties are broken by the whole row (but are
// peers for rank, dense_rank, percent_rank, cume_dist and RANGE frames). It runs where equal keys meet.
type Window struct {
	Keys   []int        `json:"keys"`
	Order  []SortKey    `json:"order"`
	Funcs  []WindowFunc `json:"funcs"`
	Expire *Expire      `json:"expire,omitempty"`
	// Final emits each row once: when the watermark has reached its time, which is the first column of Order, and all rows that
	// its functions read are known. The input is append-only. A row that would change an emitted result is dropped and counted late.
	Final bool `json:"final,omitempty"`
	// Lag and PerKey apply with Final, and mean the same as in Match.
	Lag    int64 `json:"lag,omitempty"`
	PerKey bool  `json:"per_key,omitempty"`
	// Trim applies without Final. Its column is the first of Order, and the rows that it would expire no longer change. They are
	// discarded, except for those that Lookback requires.
	Trim *Expire `json:"trim,omitempty"`
}

// WindowFunc is one function of a Window: row_number, rank, dense_rank, percent_rank, cume_dist, ntile, lag, lead, first_value,
// last_value, nth_value, or an aggregate (Agg) over the frame.
type WindowFunc struct {
	Name  string         `json:"name"`
	Args  []int          `json:"args,omitempty"`  // input columns: the value, then lag's and lead's default, if given
	Const []record.Value `json:"const,omitempty"` // lag's and lead's distance, ntile's and nth_value's number
	Agg   *Agg           `json:"agg,omitempty"`   // Name is "agg"
	Type  record.Type    `json:"type"`            // of the result
	Frame Frame          `json:"frame"`
	// Number is one more than the BigInt column with the number that Const would have, which differs by rows; 0: it is a constant.
	Number int `json:"number,omitempty"`
	// IgnoreNulls passes over rows whose value is NULL: in lag, lead, first_value, last_value, nth_value.
	IgnoreNulls bool `json:"ignore_nulls,omitempty"`
}

// Reach is which rows' results a row can change that comes to a partition of a Window or goes.
type Reach int

const (
	ReachNear  Reach = iota // those in whose frames it is, or that look at it
	ReachAfter              // all rows after it
	ReachAll                // all rows of the partition
)

// Reach returns the reach of a function of w.
func (w *Window) Reach(f *WindowFunc) Reach {
	if f.Number > 0 || f.IgnoreNulls { // how far it looks depends on what the rows have
		return ReachAll
	}
	switch f.Name {
	case "lag", "lead":
		return ReachNear
	case "row_number", "rank", "dense_rank":
		return ReachAfter
	case "percent_rank", "cume_dist", "ntile":
		return ReachAll
	}
	start, end := f.Frame.Start.Unbounded, f.Frame.End.Unbounded
	switch {
	case len(w.Order) == 0 && f.Frame.Mode != "rows": // all rows are peers
		return ReachAll
	case f.Frame.Exclude != "" && (start || end): // a summary of the preceding rows would include excluded ones
		return ReachAll
	case start && f.Name == "last_value" && !end, end && f.Name == "first_value" && !start:
		return ReachNear
	case end:
		return ReachAll
	case !start:
		return ReachNear
	case f.Agg != nil && (f.Agg.KeepsValues() || f.Agg.Func == AggApproxCountDistinct || f.Agg.Func == AggApproxPercentile):
		return ReachAll // what it keeps of all rows before one is too much to be kept more than once
	}
	return ReachAfter
}

// FrameBound is one end of a frame.
type FrameBound struct {
	// Unbounded, else Offset rows (ROWS), groups of peers (GROUPS) or distance in the order column (RANGE; Interval for times) from the current row: negative
	// is preceding, 0 the current row.
	Unbounded bool            `json:"unbounded,omitempty"`
	Offset    int64           `json:"offset,omitempty"`
	Interval  record.Interval `json:"interval,omitzero"`
	// Distance replaces Offset if the order column is a Numeric or a Double. It is the text of a value of that type, other than zero and NaN.
	Distance string `json:"distance,omitempty"`
}

// Exclusion names the rows that EXCLUDE removes from a frame.
type Exclusion string

// The exclusions. The empty one removes nothing.
const (
	ExcludeRow   Exclusion = "current row"
	ExcludeGroup Exclusion = "group" // the current row and its peers
	ExcludeTies  Exclusion = "ties"  // the peers, but not the current row
)

// Frame is a window function's frame, PostgreSQL's. The zero value isn't the default: sql writes what holds.
type Frame struct {
	Mode  string     `json:"mode"` // rows, range, groups
	Start FrameBound `json:"start"`
	End   FrameBound `json:"end"`
	// Zone is the time zone in which the days and months of the bounds are counted. It is empty for UTC, and always in a view.
	Zone    string    `json:"zone,omitempty"`
	Exclude Exclusion `json:"exclude,omitempty"`

	outdated bool // see legacy.go
}

// FollowsCalendar reports whether a bound can be earlier than that of a preceding row: one month after January 30 at 23:00 is later than one month
// after January 31 at 01:00. As in PostgreSQL, the bound then stays where it was.
func (f *Frame) FollowsCalendar() bool {
	return f.Start.Interval.Months|f.End.Interval.Months != 0 || f.Zone != ""
}

// Unnest appends, for each row, the elements of a set-returning function of its columns: Func is "unnest" (one array; the element),
// "generate_series" (start, stop, step), "jsonb_array_elements", "jsonb_array_elements_text", "jsonb_each", "jsonb_each_text",
// "jsonb_object_keys", "regexp_matches", "regexp_split_to_table", "string_to_table", "jsonb_path_query", "jsonb_path_query_tz".
// With Ordinality a BigInt from 1 follows. With Outer a row without elements is kept once, with NULLs.
// RowsFrom is several functions side by side, those of Parts: the n-th elements of all are one row, NULL where a function has fewer.
type Unnest struct {
	Func       string       `json:"func"`
	Args       []Expr       `json:"args"`
	Parts      []UnnestPart `json:"parts,omitempty"`
	Outer      bool         `json:"outer,omitempty"`
	Ordinality bool         `json:"ordinality,omitempty"`
	// Locale is how the functions themselves tell times; their arguments have their own.
	Locale *record.Locale `json:"locale,omitempty"`

	missing marks // see legacy.go
}

// Series is generate_series(Start, now(), Step) in a view: a TimestampTZ, and with Ordinality a BigInt from 1. Each element appears
// in partition 0 at the first tick at which now() has reached it. Months and days are added in UTC.
type Series struct {
	Start      int64           `json:"start"` // microseconds
	Step       record.Interval `json:"step"`
	Ordinality bool            `json:"ordinality,omitempty"`
}

// RowsFrom is the Func of an Unnest with Parts.
const RowsFrom = "rows_from"

// UnnestPart is one function of RowsFrom; its arguments are the next Args of the Unnest's.
type UnnestPart struct {
	Func string `json:"func"`
	Args int    `json:"args"`
}

// Expand repeats each row for each of Sets: key columns (of Keys) that aren't in the set become NULL, and a BigInt column follows with
// GROUPING's bits: for each of Keys, in order, a 1 if it isn't in the set, the last key's being the lowest bit; equal sets are
// told apart by bits above those.
type Expand struct {
	Keys []int   `json:"keys"`
	Sets [][]int `json:"sets"` // indices into Keys
}

// Upsert turns the records of a table's log, in the order of their offsets, into changes of the table's rows: the last record of a
// key is its row. Input: the row's columns, then Deleted and Offset. Output: the row's columns. It runs where equal keys meet, and all records of a key
// come from one partition's log.
type Upsert struct {
	Keys    []int `json:"keys"`    // input columns of the primary key
	Deleted int   `json:"deleted"` // input column (Boolean): the record is a tombstone
	Offset  int   `json:"offset"`  // input column (BigInt)
}
