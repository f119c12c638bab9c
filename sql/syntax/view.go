package syntax

import "strings"

// CreateView is CREATE [OR REPLACE] MATERIALIZED VIEW [IF NOT EXISTS] name [(columns)] [WITH (emit=, start=, history=, retention=, state_ttl=, partitions=)] AS SELECT ...
type CreateView struct {
	Base
	Name        string
	IfNotExists bool
	Replace     bool
	History     int64 // how far back rows can be read, in microseconds; 0: as the node says
	EmitFinal   bool  // emit = 'final': a windowed row is held back until its window closes
	Retention   int64 // how long a final row is kept, in microseconds; 0: permanently
	StateTTL    int64 // how long the state of an idle key is kept, in microseconds; 0: permanently
	StartNow    bool  // start = 'now': only records appended later; otherwise from the stream's beginning
	Partitions  int   // 0: not given
	// Stamps is not part of the text. It asks for a plan.Plan.Stamped plan if the view is append-only.
	Stamps bool
	// SeparateAggregates and FilterAfterGrouping are not part of the text either; see tree.ViewOptions.
	SeparateAggregates, FilterAfterGrouping bool
	// AllowLoss is the option allow_data_loss. It applies to one statement, so Definition omits the text in AllowLossAt.
	AllowLoss   bool
	AllowLossAt Span

	NameAt      int
	NameEnd     int
	EmitAt      int
	RetentionAt int
	StateTTLAt  int
	// PartitionsAt and PartitionsEnd delimit the value of the option partitions.
	PartitionsAt, PartitionsEnd int
	// Options is the list after WITH of a materialized view. The clause begins at OptionsFrom, and the token after it at OptionsTo.
	Options                []Option
	OptionsFrom, OptionsTo int
	QueryAt                int // after AS

	NoData  bool        // WITH NO DATA: a table is empty then; a view has its rows all the same
	Columns []ColumnRef // names given to the query's columns; none: the query's own
	Query   *Select
	// Recursive says that Query has been wrapped in the WITH clause that CREATE RECURSIVE VIEW implies.
	Recursive bool
	// Metric says that a plain view is defined with CREATE METRIC.
	Metric bool
}

// Definition returns the text that is stored for a materialized view or an alert.
func (v *CreateView) Definition() string {
	if v.AllowLossAt == (Span{}) {
		return v.Text()
	}
	return v.Src.Stored(v.From, v.AllowLossAt.From) + v.Src.Stored(v.AllowLossAt.To, v.To)
}

// OptionAllowDataLoss permits a change of a view to discard results that cannot be computed again.
const OptionAllowDataLoss = "allow_data_loss"

// OptionStateTTL is how long a view keeps the state of a key for which no record arrives.
const OptionStateTTL = "state_ttl"

// IsOfMessage reports whether an option selects a protobuf message.
func (o Option) IsOfMessage() bool {
	return o.Name == OptionProto || o.Name == OptionDescriptor || o.Name == OptionMessage
}

// ViewOptions are the options of a plain view.
type ViewOptions struct {
	Barrier bool // security_barrier
	Invoker bool // security_invoker
}

// List returns the options that are set, as pg_class.reloptions has them.
func (o ViewOptions) List() (out []string) {
	if o.Barrier {
		out = append(out, "security_barrier=true")
	}
	if o.Invoker {
		out = append(out, "security_invoker=true")
	}
	return out
}

// CreatePlainView is CREATE [OR REPLACE] VIEW name [(columns)] AS SELECT ...: a name for a query, which becomes a part of each
// statement that reads it.
type CreatePlainView struct {
	CreateView
	ViewOptions

	OptionsAt Span // of WITH (...); empty before AS if there is none
}

// QueryText returns the view's query as a statement that can run by itself, also after the view was renamed.
func (v *CreateView) QueryText() string {
	text := strings.TrimSpace(v.Query.Text())
	if !v.Recursive {
		return text
	}
	self := v.Query.With[0]
	columns := make([]string, len(self.Columns))
	for i, name := range self.Columns {
		columns[i] = NameText(name)
	}
	return "WITH RECURSIVE " + NameText(self.Name) + " (" + strings.Join(columns, ", ") + ") AS (" + text + ") SELECT * FROM " + NameText(self.Name)
}
