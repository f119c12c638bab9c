package formats

import (
	"math"
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// Meta holds the fields of a batch's header that apply to its records.
type Meta struct {
	Partition  ids.PartitionID
	BaseOffset ids.Offset // of the first record; the others follow without gaps
	Tick       ids.Tick
	TimeMicros int64  // append time, microseconds since the Unix epoch
	Schema     uint32 // of the stream's schemas, the one that the records are read by
	Kafka      bool   // the records are the body of a batch from Kafka's clients; see internal/recordbatch
}

// arrival is the append time, or the tick if that is later: the primary's clock may lag, and a transaction counts at its commit.
func (m *Meta) arrival() int64 { return max(m.TimeMicros, int64(m.Tick)) }

// DeadFunc receives a record that cannot be decoded. key and value refer to the batch's memory.
type DeadFunc func(offset ids.Offset, key []byte, hasKey bool, value []byte, err error)

// Decoder turns the records of one stream into columns. One decoder reads one partition's log in order, because it
// carries the highest event time along; it is not for concurrent use.
type Decoder struct {
	// MaxEventTime is the highest event time (but see OriginalDelay), in microseconds since the Unix epoch, of the decodable records so far; NULLs don't count.
	// HasEventTime reports whether there was one. Both are kept for every stream with a watermark, whichever columns are
	// asked for, and may be set to resume in the middle of a log.
	MaxEventTime int64
	HasEventTime bool
	// AvroSource supplies the registry's schemas that the stream's definition lacks. Without it, Decode fails at a record that needs one.
	AvroSource AvroSource
	// Layouts, unless it is nil, receives those of the rows that Decode appends. The caller empties it together with the output.
	Layouts *RowLayouts

	schema record.Schema
	out    []outColumn
	cols   []declared     // those that records contain
	values []record.Value // of the current record, one for each declared column
	format recordFormat
	pins   *pinnedSchemas // of format; nil if its records name no schemas
	runs   bool           // see allowsRuns
	layout *rowLayout     // of the binary rows that it reads directly; set at the first such batch
	source *sourceRows    // for the last batch with the binary rows of a source

	inherited inheritedTime

	event int // declared column with the event time, or -1
	// stamped: the event time is what the record's producer says beside the record, TimestampColumn.
	stamped bool
	delay   int64 // microseconds
	ahead   ahead
	key     int // declared column with the key, or -1
	table   *tableKey
	checks  []rowCheck // of the table
	fits    fitter
	made    *generated // the records aren't in the log: they are made
	text    []byte
	others  schemas

	computed *computedTime // nil: records contain all columns

	unpacked []byte // of the batch of Kafka's clients that it reads
	envelope *Envelope
	headers  headerWriter
}

// recordFormat reads records of one format. read sets one value for each declared column, of its type or NULL; of
// columns that are only checked it may leave the value unset. The values are valid until the next call and may belong to value.
// An error means that the record is dead.
type recordFormat interface {
	read(value []byte, out []record.Value) error
}

// need says what is wanted of a declared column.
type need uint8

const (
	needNothing need = iota // its value may be anything
	needCheck               // it must decode
	needValue
)

// declared is a column of the stream.
type declared struct {
	record.Field
	need need
	fill *record.Value // what it is in a record that doesn't have it; nil: what the format makes of that
	// exactReals is set unless the records have Reading.ShortestReals.
	exactReals bool
}

// outColumn is a column of the decoder's output: a declared one or a hidden one.
type outColumn struct {
	declared int // index, or -1
	hidden   hiddenColumn
}

type hiddenColumn uint8

const (
	hiddenPartition hiddenColumn = iota
	hiddenOffset
	hiddenTick
	hiddenTime
	hiddenKey
	hiddenWatermark
	hiddenDeleted
	hiddenTimestamp
	hiddenHeaders
	hiddenArrival
)

// The hidden columns of every stream, by name.
var hiddenColumns = []record.Field{
	hiddenPartition: {Name: "_partition", Type: record.BigInt},
	hiddenOffset:    {Name: "_offset", Type: record.BigInt},
	hiddenTick:      {Name: "_tick", Type: record.BigInt},
	hiddenTime:      {Name: "_time", Type: record.TimestampTZ},
	hiddenKey:       {Name: "_key", Type: record.Text},
	hiddenWatermark: {Name: "_watermark", Type: record.TimestampTZ},
	hiddenDeleted:   {Name: deletedField, Type: record.Boolean}, // of tables only
	hiddenTimestamp: {Name: TimestampColumn, Type: record.TimestampTZ},
	hiddenHeaders:   {Name: "_headers", Type: record.JSONB},
	hiddenArrival:   {Name: "_arrival", Type: record.TimestampTZ},
}

// TimestampColumn is the hidden column with the time that a Kafka client gave the record. It can be the one of a stream's WATERMARK.
const TimestampColumn = "_timestamp"

// NewDecoder returns a decoder of s's records that makes the named columns, declared or hidden (_partition, _offset,
// _tick, _time, _key, _watermark, _timestamp, _headers, _arrival, and a table's _deleted), in that order. A definition that can't be, such as a protobuf message without a
// field for a column, is fault.Invalid.
func NewDecoder(s *streamv1.Stream, columns []string) (*Decoder, error) {
	return NewCheckedDecoder(s, columns, nil)
}

// NewCheckedDecoder is NewDecoder for a table whose rows have to pass checks.
func NewCheckedDecoder(s *streamv1.Stream, columns []string, checks Checks) (*Decoder, error) {
	return newDecoder(s, columns, schemas{stream: s, checks: checks})
}

func newDecoder(s *streamv1.Stream, columns []string, others schemas) (*Decoder, error) {
	cols, err := declaredColumns(s)
	if err != nil {
		return nil, err
	}
	d := &Decoder{others: others, event: -1, key: -1, delay: OriginalDelay(s), ahead: aheadOf(s), values: make([]record.Value, len(cols))}
	for i := range cols {
		cols[i].need = needCheck
		d.values[i].Type = cols[i].Type
		d.fits.add(cols, i)
	}
	find := func(name string) int {
		return slices.IndexFunc(cols, func(c declared) bool { return c.Name == name })
	}
	if s.WatermarkColumn == TimestampColumn && find(TimestampColumn) < 0 {
		d.stamped = true
	} else if s.WatermarkColumn != "" {
		if d.event = find(s.WatermarkColumn); d.event < 0 || !cols[d.event].Type.IsInstant() {
			return nil, fault.New(fault.Invalid, "stream %q: watermark column %q is not a timestamp column of the stream", s.Name, s.WatermarkColumn)
		}
		cols[d.event].need = needValue
	}
	if s.Key != "" {
		if d.key = find(s.Key); d.key < 0 {
			return nil, fault.New(fault.Invalid, "stream %q: key column %q does not exist", s.Name, s.Key)
		}
	}
	if len(s.PrimaryKey) > 0 {
		if d.table, err = newTableKey(s, cols); err != nil {
			return nil, err
		}
		if d.checks, err = newRowChecks(s, cols, others.checks); err != nil {
			return nil, err
		}
	}
	for _, name := range columns {
		if i := find(name); i >= 0 {
			cols[i].need = needValue
			d.out = append(d.out, outColumn{declared: i})
			d.schema = append(d.schema, record.Field{Name: name, Type: cols[i].Type})
			continue
		}
		h := slices.IndexFunc(hiddenColumns, func(f record.Field) bool { return f.Name == name })
		if h < 0 || hiddenColumn(h) == hiddenDeleted && d.table == nil {
			return nil, fault.New(fault.Invalid, "stream %q has no column %q", s.Name, name)
		}
		if hiddenColumn(h) == hiddenKey && d.key >= 0 {
			cols[d.key].need = needValue
		}
		d.out = append(d.out, outColumn{declared: -1, hidden: hiddenColumn(h)})
		d.schema = append(d.schema, hiddenColumns[h])
	}
	if d.table != nil && s.Format == JSON {
		cols = append(cols, declared{Field: record.Field{Name: deletedField, Type: record.Boolean}, need: needValue})
		d.values = append(d.values, record.Value{Type: record.Boolean})
		d.table.field = len(cols) - 1
	}
	if d.computed, err = newComputedTime(s, cols, others.computes); err != nil {
		return nil, err
	}
	if c := d.computed; c != nil {
		cols = slices.Concat(cols[:c.column], cols[c.column+1:])
	}
	d.cols = cols
	d.format, err = newFormat(s, cols)
	switch f := d.format.(type) {
	case *avroFormat:
		d.pins = f.pins
	case *protobufFormat:
		d.pins = f.pins
	}
	d.runs = d.allowsRuns()
	return d, err
}

// declaredColumns returns the stream's columns with their types.
func declaredColumns(s *streamv1.Stream) ([]declared, error) {
	cols := make([]declared, 0, len(s.Columns))
	seen := make(map[string]bool, len(s.Columns))
	for _, c := range s.Columns {
		t, ok := record.ParseType(c.Type)
		switch {
		case !ok:
			return nil, fault.New(fault.Invalid, "stream %q: column %q has the unknown type %q", s.Name, c.Name, c.Type)
		case seen[c.Name]:
			return nil, fault.New(fault.Invalid, "stream %q has two columns named %q", s.Name, c.Name)
		}
		seen[c.Name] = true
		limit, ok := record.ParseDeclared(c.Declared)
		if !ok || limit.Kind != record.DeclaredNothing && limit.Kind.Type() != t.Elem() || t.Elem() == record.Row && limit.Kind != record.DeclaredRow {
			return nil, fault.New(fault.Invalid, "stream %q: column %q of type %s has the unknown declaration %q", s.Name, c.Name, c.Type, c.Declared)
		}
		fill, err := fillOf(s, c, t)
		if err != nil {
			return nil, fault.Wrap(fault.Invalid, err, "stream %q: column %q", s.Name, c.Name)
		}
		cols = append(cols, declared{Field: record.Field{Name: c.Name, Type: t, Declared: limit}, fill: fill, exactReals: !s.Reading.GetShortestReals()})
	}
	return cols, nil
}

// The formats of records.
const (
	JSON     = "json"
	CSV      = "csv"
	Avro     = "avro"
	Protobuf = "protobuf"
	Raw      = "raw"
)

func newFormat(s *streamv1.Stream, cols []declared) (recordFormat, error) {
	r, err := record.ReadingOf(s)
	if err != nil {
		return nil, err
	}
	switch s.Format {
	case JSON:
		return newJSONFormat(cols, r), nil
	case CSV:
		return &csvFormat{cols: cols, reading: r, text: record.NewConverter(r)}, nil
	case Avro:
		return newAvroFormat(s, cols, r)
	case Protobuf:
		return newProtobufFormat(s, cols, r)
	case Raw:
		return newRawFormat(s, cols)
	}
	return nil, unknownFormat(s)
}

func unknownFormat(s *streamv1.Stream) error {
	return fault.New(fault.Invalid, "stream %q: unknown format %q; it must be json, csv, avro, protobuf or raw", s.Name, s.Format)
}

// Schema returns the decoder's output columns, as asked for.
func (d *Decoder) Schema() record.Schema { return d.schema }

// Decode appends the records of a batch, raw being its uncompressed Records or the body of a batch from Kafka's clients, to out, which has the columns
// of Schema. Markers of transactions hold no records. A binary row is decoded like the JSON record that it stands for.
// A record of which any declared column doesn't decode is dead, whichever columns are asked for, so that every query agrees on which
// records there are: dead, if not nil, is called for it, and it is skipped. Its offset is used up.
// Records that are read by another of the stream's schemas have that one's columns; see schemas.
// A stream that reads the records of another one has a single schema for all of them.
// The error, fault.Corrupted, says that raw itself holds no records; out then has what came before. It is fault.Unavailable for
// a schema that is newer than all of the decoder's, and for an Avro schema that AvroSource cannot supply yet.
// Text columns hold up to 2 GiB, which the caller minds by the size of its batches.
func (d *Decoder) Decode(raw []byte, m Meta, out *record.Delta, dead DeadFunc) error {
	if d.made != nil {
		return d.generate(raw, &m, out)
	}
	if d.others.stream.WatermarkMarkers && d.readMarker(raw, m.Tick) {
		return nil
	}
	if m.Schema != d.others.stream.Schema && d.others.stream.Log == 0 {
		return d.decodeOther(raw, m, out, dead)
	}
	if err := d.inherit(m.Partition); err != nil {
		return err
	}
	if m.Kafka {
		return d.decodeKafka(raw, &m, out, dead)
	}
	if HasBinaryRows(raw) {
		if d.readsLayout(raw) {
			return d.decodeBinaryRows(raw, &m, out, dead)
		}
		var err error
		if raw, err = RestoreJSON(raw); err != nil {
			return err
		}
	}
	it := NewIter(raw)
	run := d.beginRun(len(raw), &m, out, dead)
	for offset := m.BaseOffset; it.Next(); offset++ {
		if d.pins != nil {
			if err := d.pins.prepare(it.value, m.Tick, d.AvroSource); err != nil {
				run.end()
				return err
			}
		}
		if run != nil {
			run.add(&it, offset+it.erased)
		} else {
			d.add(&it, offset+it.erased, &m, out, dead)
		}
	}
	run.end()
	return it.err
}

// add appends the record that it is at to out, or tells dead of it.
func (d *Decoder) add(it *Iter, offset ids.Offset, m *Meta, out *record.Delta, dead DeadFunc) {
	if err := d.read(it, m); err != nil {
		if dead != nil {
			dead(offset, it.key, it.hasKey, it.value, err)
		}
		return
	}
	d.appendValues(it, offset, m, out)
}

// appendValues appends the current record, whose values are set and valid, to out.
func (d *Decoder) appendValues(it *Iter, offset ids.Offset, m *Meta, out *record.Delta) {
	for k := range d.out {
		c, o := &out.Cols[k], d.out[k]
		if o.declared < 0 {
			d.appendHidden(c, o.hidden, offset, m, it)
			continue
		}
		if v := &d.values[o.declared]; !v.Null && c.Type.Layout() == record.LayoutInts {
			c.AppendInt(v.Int)
		} else {
			appendDecoded(c, v)
		}
	}
	out.N++
	if out.Weights != nil {
		out.Weights = append(out.Weights, 1)
	}
	if event, ok := d.eventTime(it, m); ok {
		d.noteEventTime(event, m.Tick)
	}
}

func appendDecoded(c *record.Column, v *record.Value) {
	switch {
	case v.Null:
		c.AppendNull()
	case c.Type.Layout() == record.LayoutInts:
		c.AppendInt(v.Int)
	case c.Type == record.Text:
		c.AppendBytes(v.Bytes)
	default:
		c.AppendValue(*v)
	}
}

func (d *Decoder) noteEventTime(event int64, tick ids.Tick) {
	if at, ok := d.ahead.mark(event, tick); ok && (!d.HasEventTime || at > d.MaxEventTime) {
		d.MaxEventTime, d.HasEventTime = at, true
	}
}

// eventTime returns the time of the record that it is at, whose values are set, for the stream's WATERMARK; not ok: it has none.
func (d *Decoder) eventTime(it *Iter, m *Meta) (micros int64, ok bool) {
	switch {
	case d.stamped:
		return timestampOf(it, m), true
	case d.event < 0 || d.values[d.event].Null:
		return 0, false
	}
	return d.values[d.event].Int, true
}

// read sets the values of the record that it is at. An event time that can't be true would make all records after it late.
func (d *Decoder) read(it *Iter, m *Meta) error {
	if d.table != nil {
		if err := d.table.read(d.format, &d.fits, it, d.values); err != nil || d.table.deleted {
			return err
		}
		return d.checkRow()
	}
	if d.computed != nil {
		if err := d.computed.read(d.format, &d.fits, it.value, d.values); err != nil {
			return err
		}
		return d.checkEventTime(it, m)
	}
	if err := d.format.read(it.value, d.values); err != nil {
		return err
	}
	if err := d.checkEventTime(it, m); err != nil || len(d.fits.at) == 0 {
		return err
	}
	return d.fits.fit(d.values)
}

// checkRow applies the table's CHECK constraints to the current values.
func (d *Decoder) checkRow() error {
	for i := range d.checks {
		if err := d.checks[i].check(d.values); err != nil {
			return err
		}
	}
	return nil
}

func (d *Decoder) checkEventTime(it *Iter, m *Meta) error {
	if event, ok := d.eventTime(it, m); ok {
		return d.ahead.check(event, m.Tick)
	}
	return nil
}

// fitter makes the values of columns what their declarations say.
type fitter struct {
	cols []declared
	at   []int // the columns with a declaration that narrows their type
	buf  []byte
}

// add takes column i in, if it needs it, and marks its value as needed.
func (f *fitter) add(cols []declared, i int) {
	if cols[i].Declared.Narrows() {
		cols[i].need = needValue
		f.cols, f.at = cols, append(f.at, i)
	}
}

// fit changes a record's values, which are valid until the next call then.
func (f *fitter) fit(values []record.Value) (err error) {
	f.buf = f.buf[:0]
	for _, i := range f.at {
		if c := &f.cols[i]; c.exactReals {
			f.buf, err = c.Declared.FitExact(f.buf, &values[i])
		} else {
			f.buf, err = c.Declared.Fit(f.buf, &values[i])
		}
		if err != nil {
			return record.ColumnError(f.cols[i].Name, err)
		}
	}
	return nil
}

func (d *Decoder) appendHidden(c *record.Column, h hiddenColumn, offset ids.Offset, m *Meta, it *Iter) {
	switch h {
	case hiddenPartition:
		c.AppendInt(int64(TopicPartition(d.others.stream, m.Partition)))
	case hiddenOffset:
		c.AppendInt(int64(offset))
	case hiddenTick:
		c.AppendInt(int64(m.Tick))
	case hiddenTime:
		c.AppendInt(m.TimeMicros)
	case hiddenArrival:
		c.AppendInt(m.arrival())
	case hiddenKey:
		d.appendKey(c, it)
	case hiddenDeleted:
		c.AppendBool(d.table.deleted)
	case hiddenTimestamp:
		c.AppendInt(timestampOf(it, m))
	case hiddenHeaders:
		d.headers.append(c, it)
	case hiddenWatermark:
		d.appendWatermark(c, m.Tick)
	}
}

// appendWatermark appends the watermark that decides whether a record of the given tick is late.
func (d *Decoder) appendWatermark(c *record.Column, tick ids.Tick) {
	highest, known := d.MaxEventTime, d.HasEventTime && (d.event >= 0 || d.stamped)
	if from := &d.inherited; from.has && (!known || from.eventTime > highest) {
		highest, known = from.eventTime, true
	}
	switch floor, limited := d.ahead.rules.floor(tick); {
	case known && limited:
		c.AppendInt(max(d.watermark(highest), floor))
	case known:
		c.AppendInt(d.watermark(highest))
	case limited:
		c.AppendInt(floor)
	default:
		c.AppendNull()
	}
}

// watermark is that of records up to an event time.
func (d *Decoder) watermark(event int64) int64 {
	w := event - d.delay
	if d.delay > 0 && w > event { // below all times
		return math.MinInt64
	}
	return w
}

// appendKey appends the text of the record's key: of its key column, or else the key that its producer gave. Keys that
// can't be text, as they are not UTF-8 or have a NUL, are shown as bytea is.
func (d *Decoder) appendKey(c *record.Column, it *Iter) {
	if d.key >= 0 {
		if d.values[d.key].Null {
			c.AppendNull()
			return
		}
		if v := &d.values[d.key]; v.Type == record.BigInt {
			d.text = strconv.AppendInt(d.text[:0], v.Int, 10)
		} else {
			d.text = record.AppendKeyText(d.text[:0], *v)
		}
		c.AppendBytes(d.text)
		return
	}
	switch {
	case !it.hasKey:
		c.AppendNull()
	case record.CheckText(it.key) == nil:
		c.AppendBytes(it.key)
	default:
		d.text = record.AppendTextValue(d.text[:0], record.Value{Type: record.Bytea, Bytes: it.key})
		c.AppendBytes(d.text)
	}
}
