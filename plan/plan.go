// Package plan is the immutable plan of a view or query: stages, operators, expressions; and its wire codec.
//
// A plan is cut into stages at exchanges. A stage that begins with a scan reads one stream or view and keeps no state
// between ticks; any other stage reads the outputs of earlier stages and may keep state. A stage runs in every
// partition; the last stage of an ad-hoc query runs once, at the node that was asked. sql makes plans and dataflow runs
// them: this package is all that they share, so it says exactly what each operator means. It depends on nothing but
// record.
package plan

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/version"
	"github.com/millrace/millrace/record"
)

// Version is the version of the encoding, and Unmarshal rejects higher ones. It does not change when an operator or a function is added, because the
// cluster version covers those; see Plan.NewFeature. Stored plans of earlier releases have versions from 1 up.
const Version = 15

// MaxViewStages bounds the stages of a view. The keys of their state have one byte for the stage.
const MaxViewStages = 200

// AdHocVersion takes the place of Version in the plans of ad-hoc queries and of conditions.
const AdHocVersion = 2

func anyExpr(stages []Stage, is func(Expr) bool) bool {
	return slices.ContainsFunc(stages, func(s Stage) bool {
		return slices.ContainsFunc(s.Ops, func(op Op) bool { return slices.ContainsFunc(op.exprs(), func(e *Expr) bool { return is(*e) }) })
	})
}

// exprs returns the operator's expressions.
func (op *Op) exprs() []*Expr { return op.appendExprs(nil) }

func (op *Op) appendExprs(out []*Expr) []*Expr {
	all := func(list []Expr) {
		for i := range list {
			out = append(out, &list[i])
		}
	}
	switch {
	case op.Filter != nil:
		out = append(out, &op.Filter.Pred)
	case op.Project != nil:
		all(op.Project.Exprs)
	case op.Values != nil:
		for _, row := range op.Values.Rows {
			all(row)
		}
	case op.Join != nil:
		out = append(out, op.Join.Residual, op.Join.LeftWhile, op.Join.RightWhile)
	case op.TemporalJoin != nil:
		out = append(out, op.TemporalJoin.Residual)
	case op.Unnest != nil:
		all(op.Unnest.Args)
	case op.Match != nil:
		out = append(out, op.Match.exprs()...)
	case op.Aggregate != nil && !op.Aggregate.WritesPartials(): // those phases share the final phase's folds, and do not evaluate them
		for _, a := range op.Aggregate.Aggs {
			out = append(out, a.Fold.exprs()...)
		}
	case op.Window != nil:
		for _, f := range op.Window.Funcs {
			if f.Agg != nil {
				out = append(out, f.Agg.Fold.exprs()...)
			}
		}
	}
	for i := range op.nested() {
		out = append(out, op.nested()[i].exprs()...)
	}
	return slices.DeleteFunc(out, func(e *Expr) bool { return e == nil })
}

// SetLenient sets Op.Lenient in all operators of an ad hoc plan, so that it holds however the plan is divided among nodes.
func (p *Plan) SetLenient() {
	for _, s := range p.Stages {
		setLenient(s.Ops)
	}
}

func setLenient(ops []Op) {
	for i := range ops {
		ops[i].Lenient = true
		setLenient(ops[i].nested())
	}
}

// Plan is what a statement means. Nobody changes it once it is made.
type Plan struct {
	Version int     `json:"version"`
	Stages  []Stage `json:"stages"` // stage i reads only scans and stages before it
	// Revision identifies the planner that made the plan of a view; see legacy.go. It does not change how the plan runs.
	Revision int `json:"revision,omitempty"`
	// Output is the columns of the last stage, with the names that the user sees.
	Output record.Schema `json:"output"`
	// Reported has, for each output column of a view, the declaration that clients see instead of the stored one, or the zero value. For example, a
	// sum of integers is stored as NUMERIC and reported as BIGINT. It is nil if no column has one.
	Reported []record.Declared `json:"reported,omitempty" upgrade:"optional"`
	// Key is the output columns that identify a row, when every row has weight 1 at all times (a grouped view); else nil.
	Key []int `json:"key,omitempty"`
	// Placed says where a view's rows are; nil: nothing is known.
	Placed *Placed `json:"placed,omitempty"`
	// Times is the output columns of a view that tell event time.
	Times []EventTime `json:"times,omitempty"`
	// Retention is how long a view keeps a row after it became final, in microseconds; 0: permanently. Unless the plan ends
	// with a Retain, it promises that the output is append-only, and it has no Key.
	Retention int64 `json:"retention,omitempty"`
	// Joins is empty if the joins of a view were planned without costs, as in all releases up to 0.4.0.
	Joins []JoinChoice `json:"joins,omitempty"`
	// JoinCost estimates the work of those joins, in stored rows. It is known only right after planning.
	JoinCost float64 `json:"-"`
	// NewestWindow says that the query of an alert was restricted to its newest window.
	NewestWindow bool `json:"newest_window,omitempty" upgrade:"optional"`
	// SharedLabels says that the labels of an alert do not identify the rows of its query, so the plan keeps one row for each instance.
	SharedLabels bool `json:"shared_labels,omitempty" upgrade:"optional"`
	// FiltersAfterGrouping says that conditions on a grouping's keys were kept above it, so the view also stores the groups that they exclude.
	FiltersAfterGrouping bool `json:"filters_after_grouping,omitempty" upgrade:"optional"`
	// Notes is what the planner did to the query and why, for EXPLAIN.
	Notes []string `json:"notes,omitempty"`
	// Order is by which columns of the last stage the node that was asked puts a small result of an ad-hoc query in order that has no ORDER BY, as
	// people expect the rows that they have written; nil: it comes as it comes. Columns behind those of Output are there for that alone.
	Order []int `json:"-"`
	// Unmatched is the output columns that are NULL where an outer join finds no match. It is known of what EXPLAIN (FORMAT JSON) explains alone.
	Unmatched []int `json:"-"`
	// Origins says of which columns of which objects those of an ad-hoc query's Output are, as they stand there; nil: nothing is known.
	Origins []Origin `json:"-"`
}

// Origin is a column of an object; the zero value is none: the column is computed.
type Origin struct {
	Object uint64
	Column int // from 1
}

// Placed says that a view's rows are where an Exchange by Cols, in this order, would bring them: without Cols all in
// partition 0. Each of Cols is the output columns, equal in every row, that may stand for it. What reads the view may
// rely on it, so the plan of a view or table that exists keeps it for good.
type Placed struct {
	Cols [][]int `json:"cols"`
}

// EventTime says what an output column (TimestampTZ or Timestamp) has to do with event time, so that windows, emit = 'final' and joins
// over the view work as they do over the streams that it reads.
type EventTime struct {
	Col int `json:"col"`
	// Lag, in microseconds: once the watermark of these streams is at or above the column plus Lag, no row in time changes rows
	// with that value any more.
	Lag int64 `json:"lag,omitempty"`
	// Ties says that the watermark has no delay, so rows that arrive in order can still have the watermark's own time.
	Ties bool `json:"ties,omitempty"`
	// Bounded promises that whatever row of the view still changes has the column plus Slack (microseconds) above the horizon.
	Bounded bool  `json:"bounded,omitempty"`
	Slack   int64 `json:"slack,omitempty"`
	// Window is set for the bound of a window.
	Window *WindowBound `json:"window,omitempty"`
}

// WindowBound says that a column is the bound of a window: Size, Slide and Offset are Hop's, 0 where they differ.
type WindowBound struct {
	End    bool  `json:"end,omitempty"` // else its start
	Size   int64 `json:"size,omitempty"`
	Slide  int64 `json:"slide,omitempty"`
	Offset int64 `json:"offset,omitempty"`
	// Twin is one more than the output column with the other bound; 0: there is none.
	Twin int `json:"twin,omitempty"`
	// Closes says that the start tells the end: windows of every kind but CUMULATE.
	Closes bool `json:"closes,omitempty"`
}

// Stage is a chain or tree of operators that runs without moving rows between partitions.
type Stage struct {
	Ops []Op `json:"ops"` // an operator reads only operators before it; the last one's output leaves the stage
	// Exchange says how the output reaches the next stage; the last stage has none.
	Exchange *Exchange `json:"exchange,omitempty"`
	// Relay says that the stage keeps nothing and has one input, of a stage that keeps state and whose rows stay in their partition: it
	// runs where they are read, and nothing of it is stored.
	Relay bool `json:"relay,omitempty"`
}

// Exchange moves a stage's output to the stages that read it: to the partition of the hash of the rows' key columns
// (none: all to partition 0), unless one of the flags says otherwise. Equal keys of two exchanges over columns of the
// same types meet in one partition.
type Exchange struct {
	Key []int `json:"key"` // output columns of the stage
	// Gather sends all rows to the node that was asked (the last stage of an ad-hoc query).
	Gather bool `json:"gather,omitempty"`
	// Broadcast sends all rows to every partition: the small side of a join.
	Broadcast bool `json:"broadcast,omitempty"`
	// Local leaves rows in their partition: they are where the next stage needs them. Key, if there is any, says by the hash of
	// which columns they are there already (for EXPLAIN).
	Local bool `json:"local,omitempty"`
}

// OpKind says which of Op's parts is set.
type OpKind string

const (
	OpScan      OpKind = "scan"       // rows of a stream or view
	OpInput     OpKind = "input"      // rows of an earlier stage, after its exchange
	OpFilter    OpKind = "filter"     // rows for which Pred is true
	OpProject   OpKind = "project"    // one column per expression
	OpTumble    OpKind = "tumble"     // input columns, then window_start and window_end; drops and counts late rows
	OpAggregate OpKind = "aggregate"  // group by
	OpEmitFinal OpKind = "emit_final" // holds rows back until the watermark reaches their window's end
	OpReached   OpKind = "reached"    // input columns, then whether now() has come to a time
	OpDistinct  OpKind = "distinct"   // each row once
	OpSort      OpKind = "sort"       // order, offset, limit (ad-hoc only; a view's LIMIT is a top_n)
	OpValues    OpKind = "values"     // constant rows (SELECT without FROM); of a stage's rows in partition 0 only

	OpDeduplicate OpKind = "deduplicate" // the first row of each key, by arrival
	OpRetain      OpKind = "retain"      // removes final rows after the view's retention

	OpHop          OpKind = "hop"           // input columns, then window_start and window_end, once for each window
	OpDropLate     OpKind = "drop_late"     // drops and counts rows at or below the watermark
	OpLate         OpKind = "late"          // the rows that a windowed operator drops as late
	OpSession      OpKind = "session"       // input columns, then window_start and window_end of the row's session
	OpJoin         OpKind = "join"          // of two inputs
	OpMultiJoin    OpKind = "multi_join"    // of several inputs, without intermediate results
	OpTemporalJoin OpKind = "temporal_join" // each left row with the right row as it is at the left row's tick
	OpUnion        OpKind = "union"         // all rows of all inputs
	OpSetOp        OpKind = "set_op"        // INTERSECT, EXCEPT [ALL] of two inputs
	OpTopN         OpKind = "top_n"         // the first rows of each group in an order
	OpWindow       OpKind = "window"        // window functions: OVER (PARTITION BY ... ORDER BY ...)
	OpSeries       OpKind = "series"        // no input: the elements of a series up to now()
	OpUnnest       OpKind = "unnest"        // input columns, then the elements of a set-returning function
	OpExpand       OpKind = "expand"        // GROUPING SETS: each row once for each set
	OpUpsert       OpKind = "upsert"        // the changes of a table's log as changes of its rows
	OpAlert        OpKind = "alert"         // the instances of an alert, with their states
	OpRecursive    OpKind = "recursive"     // WITH RECURSIVE
	OpMatch        OpKind = "match"         // MATCH_RECOGNIZE: a row for each match of a pattern
	OpAsOfJoin     OpKind = "asof_join"     // each left row with the nearest right row
)

// Op is one operator; exactly the part that Kind names is set.
type Op struct {
	Kind   OpKind        `json:"kind"`
	Inputs []int         `json:"inputs,omitempty"` // indices into Stage.Ops
	Schema record.Schema `json:"schema"`           // of the output

	// TTL is set where state_ttl applies to the operator, and for every Deduplicate.
	TTL TTL `json:"ttl,omitzero"`
	// ByTick says that the operator's times derive from ColArrival. Its watermark and horizon are now(), not those of event time.
	ByTick bool `json:"by_tick,omitempty"`
	// Auxiliary marks a DISTINCT or join that only finds the pairs of a spatial join. Its state is reported as part of that join's.
	Auxiliary bool `json:"auxiliary,omitempty" upgrade:"optional"`
	// Lenient makes the failed calls of an ad hoc stage evaluate to NULL, as in a view. It applies to the whole stage if any operator has it.
	Lenient bool `json:"lenient,omitempty"`
	// Probe lets a Join or a TemporalJoin look up its right rows instead of storing them. Both inputs are of kind OpInput, and the right one only
	// filters and projects a table or view. Probe has the left columns that equal the Key of that relation.
	Probe []int `json:"probe,omitempty"`
	// ProbeIndex makes Probe refer to the leading columns of an index instead. It has their positions in the Columns of the right scan.
	ProbeIndex []int `json:"probe_index,omitempty"`

	Deduplicate *Deduplicate `json:"deduplicate,omitempty"`
	Retain      *Retain      `json:"retain,omitempty"`

	Scan      *Scan      `json:"scan,omitempty"`
	Input     *Input     `json:"input,omitempty"`
	Filter    *Filter    `json:"filter,omitempty"`
	Project   *Project   `json:"project,omitempty"`
	Tumble    *Tumble    `json:"tumble,omitempty"`
	Aggregate *Aggregate `json:"aggregate,omitempty"`
	EmitFinal *EmitFinal `json:"emit_final,omitempty"`
	Reached   *Reached   `json:"reached,omitempty"`
	Sort      *Sort      `json:"sort,omitempty"`
	Values    *Values    `json:"values,omitempty"`

	Hop          *Hop          `json:"hop,omitempty"`
	DropLate     *DropLate     `json:"drop_late,omitempty"`
	Late         *Late         `json:"late,omitempty"`
	Session      *Session      `json:"session,omitempty"`
	Join         *Join         `json:"join,omitempty"`
	TemporalJoin *TemporalJoin `json:"temporal_join,omitempty"`
	SetOp        *SetOp        `json:"set_op,omitempty"`
	TopN         *TopN         `json:"top_n,omitempty"`
	Window       *Window       `json:"window,omitempty"`
	Series       *Series       `json:"series,omitempty"`
	Unnest       *Unnest       `json:"unnest,omitempty"`
	Expand       *Expand       `json:"expand,omitempty"`
	Upsert       *Upsert       `json:"upsert,omitempty"`
	Alert        *Alert        `json:"alert,omitempty"`
	Recursive    *Recursive    `json:"recursive,omitempty"`
	Match        *Match        `json:"match,omitempty"`
	MultiJoin    *MultiJoin    `json:"multi_join,omitempty"`
	AsOfJoin     *AsOfJoin     `json:"asof_join,omitempty"`
}

// ScanKind is the kind of thing that a Scan reads.
type ScanKind string

const (
	ScanStream ScanKind = "stream"
	ScanView   ScanKind = "view"
	// ScanDead reads dead_letters('stream'): the records that don't decode. Object is the stream's; Columns are among
	// DeadPartition, DeadOffset, DeadError and DeadRaw.
	ScanDead ScanKind = "dead"
	// ScanSystem reads a relation of PostgreSQL's catalog: rows in memory at the node that was asked, in an ad-hoc query's last stage. Name is its
	// own, with the schema.
	ScanSystem ScanKind = "system"
)

// Columns of a ScanDead.
const (
	DeadPartition = "partition" // BigInt
	DeadOffset    = "offset"    // BigInt
	DeadError     = "error"     // Text: why the record doesn't decode
	DeadRaw       = "raw"       // Text: the record's value; bytes that are not UTF-8, and zero bytes, as \xNN
)

// Scan reads a stream's or a view's rows. Op.Schema holds the columns read, in the order of Columns.
type Scan struct {
	Kind    ScanKind `json:"kind"`
	Object  uint64   `json:"object"`  // catalog id
	Name    string   `json:"name"`    // as the user wrote it, for EXPLAIN
	Columns []string `json:"columns"` // needed columns by name, hidden ones (_partition, _offset, _tick, _time, _key, _watermark) too
	// KeyPrefix is a view's leading Key columns that the query fixes by equality, in order: a point or prefix read.
	// The filter above the scan checks the same columns again, so a reader may ignore it.
	KeyPrefix []record.Value `json:"key_prefix,omitempty"`
	// KeyLow and KeyHigh, if any, bound the Key column behind KeyPrefix; both are within reach (ad-hoc only). They are checked above, too.
	KeyLow  *record.Value `json:"key_low,omitempty"`
	KeyHigh *record.Value `json:"key_high,omitempty"`
	// KeyAmong, if any, is values of which the query wants the Key column behind KeyPrefix to be one, where that is the last (ad-hoc
	// only). It is checked above, too.
	KeyAmong []record.Value `json:"key_among,omitempty"`
	// Keys, if any, are the whole keys of the only rows that are wanted of a view (ad-hoc only). Nothing above the scan
	// checks that; a reader may hand over more rows, and whoever made the plan drops them.
	Keys []KeyRead `json:"keys,omitempty"`
	// Index is a way to the rows by an index of the view; the filter above the scan checks the same again, so a reader may
	// ignore it.
	Index *IndexRead `json:"index,omitempty"`
	// AsOf, if not 0, is the tick as of which rows are read, whatever the statement's is (ad-hoc only).
	AsOf uint64 `json:"as_of,omitempty"`
	// Arrivals adds two BIGINT columns after Columns, which order the rows of an append-only view: the tick at which a row appeared, and its place among the
	// rows of all partitions (ad-hoc only).
	Arrivals bool `json:"arrivals,omitempty"`
	// Aborted makes a scan of a log read the records of aborted transactions instead of the others (ad-hoc only).
	Aborted bool `json:"aborted,omitempty"`
	// ErasedSince, if not 0, makes a scan of a log read only the records that are being erased, and that a view with this ID has read (ad-hoc only).
	ErasedSince uint64 `json:"erased_since,omitempty"`
	// Table says that Object is a table's: its rows, or its log. For EXPLAIN.
	Table bool `json:"table,omitempty"`
	// Growth describes the rows of a view that another view reads. For EXPLAIN.
	Growth Growth `json:"growth,omitempty" upgrade:"optional"`
	// JoinFilters are added while an ad hoc query runs. A reader must drop every row that fails one.
	JoinFilters []JoinFilter `json:"join_filters,omitempty"`
}

// JoinFilter has the values of a scanned column that a join can match; see package joinfilter. Without Bitmap and Bloom it has none.
type JoinFilter struct {
	Column int `json:"column"`
	// Min and Max bound the values of an integer column, and the hashes of the values of another one.
	Min    int64  `json:"min"`
	Max    int64  `json:"max"`
	Bitmap []byte `json:"bitmap,omitempty"` // has a bit for each number from Min on
	Bloom  []byte `json:"bloom,omitempty"`
}

// KeyRead is the key of a row that is wanted, and the partition that the row is in, if it is there.
type KeyRead struct {
	Partition uint32         `json:"partition"`
	Key       []record.Value `json:"key"` // in the order of the view's Key
}

// IndexRead narrows a scan to the rows of a view whose indexed columns begin with the values of Equal, and of which the
// next one, where Low or High is set, is not below Low and not above High, both within reach.
type IndexRead struct {
	ID      uint64         `json:"id"`      // of the index in the catalog
	Name    string         `json:"name"`    // for EXPLAIN
	Columns []string       `json:"columns"` // that are indexed, in order
	Equal   []record.Value `json:"equal,omitempty"`
	Low     *record.Value  `json:"low,omitempty"`
	High    *record.Value  `json:"high,omitempty"`
	// Among, if any, is values of the first AmongColumns columns, in their ordered encoding, of which the rows have one (ad-hoc only). Nothing above
	// the scan checks that; a reader may hand over more rows, and whoever made the plan drops them.
	Among        [][]byte `json:"among,omitempty"`
	AmongColumns int      `json:"among_columns,omitempty"`
}

// Hidden columns of every stream. They are columns of a scan when named.
const (
	ColPartition = "_partition" // BigInt
	ColOffset    = "_offset"    // BigInt
	ColTick      = "_tick"      // BigInt
	ColTime      = "_time"      // TimestampTZ, append time
	ColKey       = "_key"       // Text, NULL without a key
	ColTimestamp = "_timestamp" // TimestampTZ, of the record as Kafka's clients give it; else the append time
	ColHeaders   = "_headers"   // JSONB, an object of the record's headers; NULL without any
	// ColWatermark is for windowed operators only, not for users: TimestampTZ, the watermark of the records before this one
	// in its own partition's log (highest event time so far less the stream's delay), NULL while there is none.
	ColWatermark = "_watermark"
)

// Arrival is the hidden columns that order a stream's records as they came.
var Arrival = []string{ColTick, ColPartition, ColOffset}

// Input reads what an earlier stage sends.
type Input struct {
	Stage int `json:"stage"`
	// Exchange takes the place of the stage's in an ad hoc query that runs on all nodes; see package spread. It routes rows to nodes.
	Exchange *Exchange `json:"exchange,omitempty"`
	// Columns, if not nil, selects the stage's output columns that the Exchange sends.
	Columns []int `json:"columns,omitempty"`
}

// Filter keeps the rows for which Pred is true (neither false nor NULL).
type Filter struct {
	Pred Expr `json:"pred"`
}

// Project computes one column per expression.
type Project struct {
	Exprs []Expr `json:"exprs"`
}

// Tumble appends window_start and window_end (of the time's type) of the window [start, end) that holds the row's time.
// Windows are aligned with the Unix epoch plus Offset. A row whose time is NULL is dropped and counted among the
// errors; a row whose window_end is at or below its watermark is dropped and counted late.
type Tumble struct {
	Time      int   `json:"time"`      // input column
	Watermark int   `json:"watermark"` // input column with ColWatermark, or -1: nothing is late
	Size      int64 `json:"size"`      // microseconds
	Offset    int64 `json:"offset"`    // microseconds
}

// AggPhase says what an Aggregate reads and writes.
type AggPhase string

const (
	// AggSingle reads rows, keeps state, writes keys and results.
	AggSingle AggPhase = "single"
	// AggPartial reads the rows of one tick, keeps no state between ticks, and writes keys and the partial columns of
	// each aggregate (see Agg.PartialTypes) with weight +1.
	AggPartial AggPhase = "partial"
	// AggFinal reads keys and partial columns, keeps state, writes keys and results.
	AggFinal AggPhase = "final"
	// AggDedup runs between the other two phases of a split grouping; see Aggregate.Buckets. It reads keys, of which the last is the bucket, and
	// partial columns. It stores only the values of the aggregates with Split. It writes the keys and the partial columns of Agg.Deduplicated,
	// which cover the values that have appeared or disappeared. The partials of other aggregates pass through.
	AggDedup AggPhase = "dedup"
)

// ReadsPartials reports whether the input of a phase has partial columns instead of rows.
func (p AggPhase) ReadsPartials() bool { return p == AggFinal || p == AggDedup }

// Aggregate groups by Keys. Single and Final emit, at the end of a tick, -1 for a changed group's old row and +1 for
// its new one; a group whose number of rows falls to zero disappears. Without Keys there is one group that always
// exists, even with no input (count 0, other results NULL), in partition 0 only.
type Aggregate struct {
	Phase AggPhase `json:"phase"`
	Keys  []int    `json:"keys"` // input columns; in phase final the first len(Keys) columns
	Aggs  []Agg    `json:"aggs"`
	// AppendOnly promises that no input row has a negative weight: min and max then need no index of values.
	AppendOnly bool `json:"append_only"`
	// Panes (phase final only): the last two key columns are a pane, not a window; see Panes.
	Panes *Panes `json:"panes,omitempty"`
	// Session: the last two key columns are a row's or fragment's session; see SessionKeys.
	Session *SessionKeys `json:"session,omitempty"`
	// Expire, if set, lets a group be forgotten by one of its keys; see Expire. The input is append-only then. With Panes a
	// pane is forgotten once all of its windows are at or below the horizon, whatever Delay is, and with Session a session
	// once the horizon is at or above its end plus the larger one of Gap and Delay.
	Expire *Expire `json:"expire,omitempty"`
	// Rows says that the view's rows are read from the groups, see Plan.GroupRows: so none is forgotten, whatever Expire says. Plans of older
	// builds lack it, and their views have rows of their own.
	Rows bool `json:"rows,omitempty"`
	// Packed says that both phases have few distinct integers of a group as a packed list; and with Panes and Expire, that the state has panes by their time.
	// Plans of older builds lack it.
	Packed bool `json:"packed,omitempty"`
	// Buckets is set in the phases partial and dedup of a split grouping. Phase partial then divides the values of the aggregates with Split among
	// this many buckets, and writes a group as one row for each. The bucket is a BIGINT column after the keys.
	Buckets int `json:"buckets,omitempty"`
}

// AggFunc is an aggregate function.
type AggFunc string

const (
	AggCountStar AggFunc = "count(*)"
	AggCount     AggFunc = "count"
	AggSum       AggFunc = "sum" // of bigint and numeric: numeric; of double precision: double precision; of interval: interval
	AggMin       AggFunc = "min"
	AggMax       AggFunc = "max"
	AggAvg       AggFunc = "avg" // of bigint and numeric: numeric; of double precision: double precision; of interval: interval

	AggBoolAnd AggFunc = "bool_and" // sql writes every so
	AggBoolOr  AggFunc = "bool_or"
	AggBitAnd  AggFunc = "bit_and"
	AggBitOr   AggFunc = "bit_or"
	AggBitXor  AggFunc = "bit_xor"

	AggStddevPop  AggFunc = "stddev_pop" // these four: of bigint and numeric: numeric; of double precision: double precision
	AggStddevSamp AggFunc = "stddev_samp"
	AggVarPop     AggFunc = "var_pop"
	AggVarSamp    AggFunc = "var_samp"

	AggCovarPop      AggFunc = "covar_pop" // these: of Arg (y) and More[0] (x), both double precision
	AggCovarSamp     AggFunc = "covar_samp"
	AggCorr          AggFunc = "corr"
	AggRegrAvgX      AggFunc = "regr_avgx"
	AggRegrAvgY      AggFunc = "regr_avgy"
	AggRegrCount     AggFunc = "regr_count"
	AggRegrIntercept AggFunc = "regr_intercept"
	AggRegrR2        AggFunc = "regr_r2"
	AggRegrSlope     AggFunc = "regr_slope"
	AggRegrSXX       AggFunc = "regr_sxx"
	AggRegrSXY       AggFunc = "regr_sxy"
	AggRegrSYY       AggFunc = "regr_syy"

	AggPercentileCont AggFunc = "percentile_cont" // of double precision and interval; median is percentile_cont(0.5)
	AggPercentileDisc AggFunc = "percentile_disc" // of any ordered type
	AggMode           AggFunc = "mode"
	AggFirst          AggFunc = "first" // of the first row in Order; min_by(x, y) is first(x ORDER BY y) FILTER (WHERE y IS NOT NULL)
	AggLast           AggFunc = "last"  // of the last row in Order
	AggStringAgg      AggFunc = "string_agg"
	AggJSONBAgg       AggFunc = "jsonb_agg"
	AggArrayAgg       AggFunc = "array_agg"        // an array of the argument's type, of one dimension more if that is an array
	AggJSONBObjectAgg AggFunc = "jsonb_object_agg" // of Arg (text, the key) and More[0] (any type, the value); of a key's values the last in Order

	// AggApproxCountDistinct estimates with HyperLogLog (2^14 registers, a standard error of 0.8 %); over rows that may be
	// taken back it counts exactly.
	AggApproxCountDistinct AggFunc = "approx_count_distinct"
	// AggApproxPercentile is within 1 % of the value at the fraction Const[0] (DDSketch).
	AggApproxPercentile AggFunc = "approx_percentile"
)

// Agg is one aggregate over input column Arg (-1 for count(*)). Phase final finds its partial columns by PartialTypes,
// in the order of Aggs; there Arg, More, Filter and Order are left as phase partial has them.
type Agg struct {
	Func    AggFunc     `json:"func"`
	Arg     int         `json:"arg"`
	ArgType record.Type `json:"arg_type"`
	Type    record.Type `json:"type"` // of the result
	// More is the columns of further arguments, and MoreTypes their types: b of count(DISTINCT a, b), x of corr(y, x).
	More      []int         `json:"more,omitempty"`
	MoreTypes []record.Type `json:"more_types,omitempty"`
	// Distinct counts each value of the argument (or arguments) once. Aggregates over one argument with DISTINCT share
	// what is kept, whatever their Filter.
	Distinct bool `json:"distinct,omitempty"`
	// Split says that phase dedup removes the duplicates of a DISTINCT aggregate. All phases have it, but phase final lacks Distinct.
	Split bool `json:"split,omitempty"`
	// Filter, if not 0, is one more than the input column (Boolean) that is true for the rows that count.
	Filter int `json:"filter,omitempty"`
	// Order is the order of the rows for jsonb_agg, jsonb_object_agg, array_agg, string_agg, first and last; then (or without
	// it) by the argument's value. OrderTypes are its columns' types. With DISTINCT it may only name arguments, as in PostgreSQL.
	Order      []SortKey     `json:"order,omitempty"`
	OrderTypes []record.Type `json:"order_types,omitempty"`
	// Const is further constant arguments: string_agg's separator, a percentile's fraction (Double).
	Const []record.Value `json:"const,omitempty"`
	// Retract is for min and max in two phases over rows that may be taken back.
	Retract bool `json:"retract,omitempty"`
	// Advances is for min and max over rows that may be taken back: it promises that a value is taken back only in a tick that brings
	// its group one which is the same or goes before it. So the group's first value only ever gives way to a better one, and it alone is kept.
	Advances bool `json:"advances,omitempty"`
	// Runs promises that no row is retracted, that no two rows tie in Order, and that the rows which differ only in its last column arrive
	// together and in order. Such rows can be stored as one value.
	Runs bool `json:"runs,omitempty" upgrade:"optional"`
	// Fold is the definition of an AggUser.
	Fold *Fold `json:"fold,omitempty"`
	// Cohort is above 0 for an aggregate that was added to a running view, and may therefore cover other rows than the group's other aggregates.
	// Aggregates share state only within their cohort. Both phases have the same value.
	Cohort int `json:"cohort,omitempty"`
	// NullUntilRow makes the result NULL in a group that has received no row since the aggregate was added.
	NullUntilRow bool `json:"null_until_row,omitempty"`
}

// EmitFinal holds each row back until the stage's watermark is at or above its window's end, then emits it.
// A change to a window that was emitted already is emitted at once.
type EmitFinal struct {
	WindowEnd int `json:"window_end"` // input column
}

// Reached appends whether now() is at or above a time of the row (BOOLEAN, NULL where the time is). When now() comes to it, the
// row is taken back and comes anew. Views alone have it: in an ad-hoc query now() doesn't move.
type Reached struct {
	Time int `json:"time"` // input column: a TimestampTZ or Timestamp
	// AppendOnly promises that no input row has a negative weight.
	AppendOnly bool `json:"append_only,omitempty"`
}

// NowStep is how far now() moves at a time in a view, in microseconds: rows change in few ticks that way, and not each in its own.
const NowStep = 10_000

// NowAt is now() in a view at a tick, in microseconds since the epoch.
func NowAt(tick int64) int64 {
	rest := tick % NowStep
	if rest < 0 {
		rest += NowStep
	}
	return tick - rest
}

// Sort orders by Keys, then drops Offset rows and keeps Limit (-1: all). Ties are broken by the whole row.
type Sort struct {
	Keys   []SortKey `json:"keys"`
	Limit  int64     `json:"limit"`
	Offset int64     `json:"offset"`
}

// SortKey is one column of an ORDER BY.
type SortKey struct {
	Col        int  `json:"col"`
	Desc       bool `json:"desc"`
	NullsFirst bool `json:"nulls_first"`
}

// Values is constant rows.
type Values struct {
	Rows [][]Expr `json:"rows"`
}

// Marshal encodes p.
func Marshal(p *Plan) ([]byte, error) { return json.Marshal(p) }

// Unmarshal decodes a plan of this version.
func Unmarshal(b []byte) (*Plan, error) {
	p := &Plan{}
	if err := json.Unmarshal(b, p); err != nil {
		return nil, fmt.Errorf("plan: %w", err)
	}
	if p.Version > Version {
		return nil, version.Newer("a plan", p.Version, Version)
	}
	if p.Version < 1 {
		return nil, errors.New("plan: the version is missing")
	}
	p.readNotes()
	return p, nil
}
