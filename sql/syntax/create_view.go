package syntax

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

	NameAt      int
	NameEnd     int
	EmitAt      int
	RetentionAt int
	StateTTLAt  int
	// PartitionsAt and PartitionsEnd delimit the value of the option partitions.
	PartitionsAt, PartitionsEnd int

	NoData  bool        // WITH NO DATA: a table is empty then; a view has its rows all the same
	Columns []ColumnRef // names given to the query's columns; none: the query's own
	Query   *Select
	// Recursive says that Query has been wrapped in the WITH clause that CREATE RECURSIVE VIEW implies.
	Recursive bool
}

var viewOptions = []string{"emit", "start", "history", OptionRetention, OptionStateTTL, OptionPartitions}

// OptionStateTTL is how long a view keeps the state of a key for which no record arrives.
const OptionStateTTL = "state_ttl"

// maxLifetime bounds retention and state_ttl, in microseconds: 1,000 years, so that adding one to a tick cannot overflow.
const maxLifetime = 1000 * 365 * 24 * 3600 * 1_000_000

// maxHistory bounds the option history, in microseconds: 30 days.
const maxHistory = 30 * 24 * 3600 * 1_000_000

// replaceView parses what stands behind CREATE OR REPLACE MATERIALIZED VIEW.
func (c *cursor) replaceView() (*CreateView, error) {
	if at := c.Pos(); c.ifNotExists() {
		return nil, c.src.Fail(at, StateSyntax, "use only one of them", "syntax error: OR REPLACE cannot be combined with IF NOT EXISTS")
	}
	v, err := c.createView()
	if err == nil {
		v.Replace = true
	}
	return v, err
}

func (c *cursor) createView() (*CreateView, error) {
	noData := c.withData() // which the text that is kept doesn't have
	v := &CreateView{Base: c.base(), IfNotExists: c.ifNotExists(), NoData: noData}
	if err := c.viewName(v, ObjectPlainView); err != nil {
		return nil, err
	}
	options, err := c.options(viewOptions)
	if err != nil {
		return nil, err
	}
	for _, o := range options {
		if err := v.setOption(o); err != nil {
			return nil, err
		}
	}
	if at := c.Pos(); c.accept("emit", "on", "window", "close") { // RisingWave takes it here, too
		v.EmitFinal, v.EmitAt = true, at
	}
	return v, c.viewQuery(v)
}

// viewName takes the name of a view or an alert, and those of its columns.
func (c *cursor) viewName(v *CreateView, what ObjectKind) (err error) {
	if v.Name, v.NameAt, err = c.newRelation("the " + string(what) + "'s name"); err != nil {
		return err
	}
	v.NameEnd = c.tokens[c.i-1].to
	if err := CheckNameWithin(c.src, v.NameAt, v.Name, MaxStoredName); err != nil {
		return err
	}
	if !c.acceptToken(tokenOpen) {
		return nil
	}
	for {
		name, pos, err := c.name("a column")
		if err != nil {
			return err
		}
		v.Columns = append(v.Columns, ColumnRef{At: At(pos), Name: name})
		if c.acceptToken(tokenClose) {
			return nil
		}
		if err := c.need(tokenComma, `"," or ")"`); err != nil {
			return err
		}
	}
}

// withData takes WITH [NO] DATA off the end.
func (c *cursor) withData() (no bool) {
	n := len(c.tokens)
	if no = c.words(n-3, []string{"with", "no", "data"}); no {
		c.tokens = c.tokens[:n-3]
	} else if c.words(n-2, []string{"with", "data"}) {
		c.tokens = c.tokens[:n-2]
	}
	return no
}

// viewQuery takes AS and the query.
func (c *cursor) viewQuery(v *CreateView) (err error) {
	if !c.accept("as") {
		return c.expect("AS and the query")
	}
	if c.done() {
		return c.expect("the query")
	}
	if i := len(c.tokens) - 1; c.word(i) == "data" && (c.word(i-1) == "with" || c.word(i-1) == "no") {
		return c.src.Unsupported(c.tokens[i].from, "use the option start = 'now' to process only new records", "WITH [NO] DATA is not supported")
	}
	end := c.end()
	for _, words := range [][]string{{"emit", "changes"}, {"emit", "on", "window", "close"}} { // ksqlDB's and RisingWave's
		if first := len(c.tokens) - len(words); first > c.i && c.words(first, words) {
			if end = c.tokens[first-1].to; len(words) == 4 {
				v.EmitFinal, v.EmitAt = true, c.tokens[first].from
			}
		}
	}
	if c.isRecursiveView() {
		return c.recursiveQuery(v, end)
	}
	v.Query, err = parseQuery(c.src, c.Pos(), end)
	return err
}

// words tells whether the tokens from i on are these words.
func (c *cursor) words(i int, words []string) bool {
	for k, w := range words {
		if c.word(i+k) != w {
			return false
		}
	}
	return true
}

func (v *CreateView) setOption(o Option) error {
	value := LowerASCII(o.Value)
	var err error
	switch {
	case o.Name == OptionPartitions:
		v.Partitions, err = v.Src.PartitionCount(o)
		v.PartitionsAt, v.PartitionsEnd = o.ValueAt, o.valueEnd
	case o.Name == OptionRetention:
		v.Retention, err = v.lifetime(o)
		v.RetentionAt = o.At
	case o.Name == OptionStateTTL:
		v.StateTTL, err = v.lifetime(o)
		v.StateTTLAt = o.At
	case o.Name == "emit" && value == "final":
		v.EmitFinal, v.EmitAt = true, o.At
	case o.Name == "emit" && value == "change":
	case o.Name == "emit":
		return v.Src.Fail(o.ValueAt, StateParameter, "use 'change' or 'final'", "invalid value %q for option emit", o.Value)
	case o.Name == "history":
		us, err := v.Src.Duration(o.ValueAt, o.Value)
		if err == nil && (us <= 0 || us > maxHistory) {
			err = v.Src.Fail(o.ValueAt, StateParameter, "it must be greater than zero and at most 30 days", "history of %q is out of range", o.Value)
		}
		v.History = us
		return err
	case value == "now":
		v.StartNow = true
	case value == "beginning":
	default:
		return v.Src.Fail(o.ValueAt, StateParameter, "use 'beginning' or 'now'", "invalid value %q for option start", o.Value)
	}
	return err
}

// lifetime reads the value of retention or state_ttl, as microseconds.
func (v *CreateView) lifetime(o Option) (int64, error) {
	us, err := v.Src.Duration(o.ValueAt, o.Value)
	if err == nil && (us == 0 || us > maxLifetime) {
		err = v.Src.Fail(o.ValueAt, StateParameter, "it must be above 0 and at most 1,000 years; omit the option for no limit", "%s of %q is out of range", o.Name, o.Value)
	}
	return us, err
}

// CreatePlainView is CREATE [OR REPLACE] VIEW name [(columns)] AS SELECT ...: a name for a query, which becomes a part of each
// statement that reads it.
type CreatePlainView struct {
	CreateView
	Barrier bool // the option security_barrier

	options Span // of WITH (...); empty before AS if there is none
}

// createPlainView parses what stands behind VIEW.
func (c *cursor) createPlainView(replace bool) (*CreatePlainView, error) {
	v := &CreatePlainView{CreateView: CreateView{Base: c.base(), Replace: replace}}
	if err := c.viewName(&v.CreateView, ObjectPlainView); err != nil {
		return nil, err
	}
	if v.options.From = c.Pos(); c.accept("with") {
		var err error
		if v.Barrier, err = c.barrierOption(); err != nil {
			return nil, err
		}
	}
	v.options.To = c.Pos()
	if i := len(c.tokens) - 1; c.word(i) == "option" && c.word(i-1) == "check" {
		return nil, c.src.Unsupported(c.tokens[i-1].from, "insert into the tables that it reads", "WITH CHECK OPTION is not supported")
	}
	err := c.viewQuery(&v.CreateView)
	if err == nil && v.EmitFinal {
		return nil, c.src.Unsupported(v.EmitAt, "use CREATE MATERIALIZED VIEW", "EMIT ON WINDOW CLOSE requires a materialized view")
	}
	return v, err
}
