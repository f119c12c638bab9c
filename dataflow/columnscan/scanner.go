package columnscan

import (
	"bytes"
	"io"
	"slices"
	"sort"
	"sync"

	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/columnar"
	"github.com/millrace/millrace/record/formats"
)

// emitRows is how many rows a Scanner emits at a time. It is a multiple of 8.
const emitRows = 1024

// Outcome says whether a file was read, or else which kind of index excluded it. Nodes exchange these numbers.
type Outcome uint8

const (
	Read Outcome = iota
	ByRange
	ByBloomFilter
	ByWords
	ByDictionary
	Outcomes // their number
)

var (
	errMissingColumn = fault.New(fault.Corrupted, "a column file lacks a column of its schema")
	errOtherFile     = fault.New(fault.Corrupted, "a column file is not the expected one")
)

// Config describes a scan.
type Config struct {
	Stream    *streamv1.Stream
	Partition ids.PartitionID
	// Decoder is the scan's decoder for batches. The scanner returns the same columns. If _watermark is among them, the scanner
	// advances the decoder's highest event time.
	Decoder *formats.Decoder
	// Stage, if not nil, is the ad hoc stage whose first operator is the scan. Now is its statement's tick.
	Stage *plan.Stage
	Now   ids.Tick
	// Cutoff, if not nil, is dataflow.Fragment.Cutoff for the stage.
	Cutoff func() *record.Delta
	// Coefficients, if not nil, is dataflow.Fragment.Coefficients for the scan. The other NUMERIC columns are always emitted as text.
	Coefficients []bool
	// Step, if not nil, is called between pieces of work. Its error ends the scan.
	Step func() error

	eventTimes bool // advance the highest event time even without _watermark
}

// The columns that a scanner reads for itself.
const (
	visibleOffsets = iota
	ticks
	eventTimes
	otherVectors
)

// workspace is the memory of a scan.
type workspace struct {
	file    columnar.Reader
	vectors []columnar.Vector // by output column
	other   [otherVectors]columnar.Vector
	out     []record.Column // gathered values, by output column
	codings []record.Coding // by output column
	coded   [][]int32       // the codes of selected rows, by output column
	part    record.Column
	rows    []int32
	codes   []int32
	passed  []bool
}

var workspaces = sync.Pool{New: func() any { return new(workspace) }}

// maxPooledBytes bounds the text that a workspace in the pool may hold.
const maxPooledBytes = 8 << 20

// Scanner reads the files of one log. For each file, the caller calls Open, Load and Emit. Only Emit has an effect, so after an earlier
// error the caller can decode the batches instead. A Scanner is not safe for concurrent use, and must be closed.
type Scanner struct {
	Config
	*workspace
	schema     record.Schema
	watermark  int // the output column, or -1
	conditions []*condition
	excludes   test       // nil: no index applies
	keys       [][]string // by output column, the only JSON keys that the stage reads; nil: all
	schemas    map[uint32]*schemaInfo

	// These describe the open file.
	current  Range
	sources  []formats.Source
	loaded   []bool // by output column
	lo, hi   int    // the rows in the range of Load
	selected []int32
	all      bool // every row of the file is selected, and selected is unset
	delta    record.Delta

	series *seriesRows // of the last series file
}

type schemaInfo struct {
	signature uint64
	sources   []formats.Source
}

// NewScanner returns a scanner for a stream to which column files apply.
func NewScanner(cfg Config) *Scanner {
	return newScanner(cfg, cfg.Decoder.Schema(), cfg.Decoder.Schema().Index(plan.ColWatermark))
}

// NewRowScanner returns a scanner for files of rows that belong to no stream. They have the columns of a schema under other names. cfg
// needs only the fields that describe the stage. The caller calls LoadRows and EmitRows for each file.
func NewRowScanner(cfg Config, schema record.Schema, names []string) *Scanner {
	s := newScanner(cfg, schema, -1)
	for _, name := range names {
		s.sources = append(s.sources, formats.Source{Name: name})
	}
	return s
}

// LoadRows is Open and Load for all rows of a file, which must have the given metadata.
func (s *Scanner) LoadRows(file io.ReaderAt, size int64, metadata []byte) (Outcome, error) {
	if err := s.file.Open(file, size); err != nil {
		return Read, err
	}
	if !bytes.Equal(s.file.Metadata, metadata) {
		return Read, errOtherFile
	}
	s.newDictionaries()
	return s.Load(0, 0)
}

// EmitRows is Emit for the loaded rows among the file's from the lo-th up to the hi-th.
func (s *Scanner) EmitRows(lo, hi int, emit func(*record.Delta) error) error {
	if !s.all {
		lo, _ = slices.BinarySearch(s.selected, int32(lo))
		hi, _ = slices.BinarySearch(s.selected, int32(hi))
	}
	return s.emitSelected(lo, hi, emit)
}

func newScanner(cfg Config, schema record.Schema, watermark int) *Scanner {
	s := &Scanner{Config: cfg, workspace: workspaces.Get().(*workspace), schema: schema, watermark: watermark, schemas: map[uint32]*schemaInfo{}}
	n := len(s.schema)
	s.vectors, s.out = buffer.Extend(s.vectors, max(n, len(s.vectors))), buffer.Extend(s.out, max(n, len(s.out)))
	s.codings, s.coded = buffer.Extend(s.codings, max(n, len(s.codings))), buffer.Extend(s.coded, max(n, len(s.coded)))
	s.loaded, s.keys, s.delta.Cols = make([]bool, n), make([][]string, n), make([]record.Column, n)
	if cfg.Stage != nil && isChain(cfg.Stage) {
		s.analyzeFilters()
		s.analyzeSort()
		for c, f := range s.schema {
			if f.Type == record.JSONB {
				s.keys[c] = keysRead(cfg.Stage, c)
			}
		}
	}
	return s
}

// Close frees the scanner's memory.
func (s *Scanner) Close() {
	s.file.Close()
	size := 0
	for i := range s.vectors {
		size += cap(s.vectors[i].Values.Bytes) + cap(s.out[i].Bytes) + 8*cap(s.vectors[i].Values.Ints)
	}
	if size <= maxPooledBytes {
		workspaces.Put(s.workspace)
	}
	s.workspace = nil
}

// Open reads a file's directory. If current is false, the stream's definition has changed, and the file must not be loaded.
// The file must stay readable until Load has returned. Errors: as columnar.Reader.Open.
func (s *Scanner) Open(file io.ReaderAt, size int64) (r Range, current bool, err error) {
	if err := s.file.Open(file, size); err != nil {
		return r, false, err
	}
	r, ok := decodeRange(s.file.Metadata)
	if !ok || !r.hasSchemaOf(s.Stream) {
		return r, false, nil
	}
	info := s.schemas[r.schema]
	if info == nil {
		info = &schemaInfo{signature: signature(s.Stream, r.schema)}
		if info.sources, err = s.Decoder.Sources(r.schema); err != nil {
			return r, false, err
		}
		s.schemas[r.schema] = info
	}
	s.current, s.sources = r, info.sources
	converts := slices.ContainsFunc(info.sources, func(s formats.Source) bool { return s.Conversion != nil }) // only a decoder does that
	return r, r.signature == info.signature && !converts, nil
}

// BytesRead returns how much of the open file has been read.
func (s *Scanner) BytesRead() int64 { return s.file.BytesRead }

// Records returns the number of rows in the range of the last Load, before the filters.
func (s *Scanner) Records() int { return s.hi - s.lo }

// Load decodes what the scan needs of the rows that become visible from `from` up to `to`.
func (s *Scanner) Load(from, to ids.Offset) (Outcome, error) {
	clear(s.loaded)
	s.lo, s.hi, s.all, s.selected = 0, 0, false, nil
	if s.file.Rows == 0 {
		return Read, nil
	}
	if err := s.locate(from, to); err != nil {
		return Read, err
	}
	if s.watermark >= 0 || s.eventTimes {
		if err := s.loadEventTimes(); err != nil {
			return Read, err
		}
	}
	if s.excludes != nil {
		if outcome, err := s.excludes(s); outcome != Read || err != nil {
			return outcome, err
		}
	}
	if s.all = s.Records() == s.file.Rows; !s.all {
		s.selected = s.everyRow()
	}
	if outcome, err := s.filter(); outcome != Read || err != nil {
		return outcome, err
	}
	for c := 0; c < len(s.schema) && (s.all || len(s.selected) > 0); c++ {
		if err := s.load(c); err != nil {
			return Read, err
		}
	}
	return Read, nil
}

// everyRow lists the rows in the range.
func (s *Scanner) everyRow() []int32 {
	s.rows = buffer.Resize(s.rows, s.Records())
	for i := range s.rows {
		s.rows[i] = int32(s.lo + i)
	}
	return s.rows
}

func (s *Scanner) locate(from, to ids.Offset) error {
	if s.hi = s.file.Rows; from <= s.current.From && to >= s.current.End {
		return nil
	}
	if err := s.readNumbers(visibleColumn, &s.other[visibleOffsets]); err != nil {
		return err
	}
	visible := s.other[visibleOffsets].Values.Ints
	s.lo = sort.Search(len(visible), func(i int) bool { return ids.Offset(visible[i]) >= from })
	s.hi = max(s.lo, sort.Search(len(visible), func(i int) bool { return ids.Offset(visible[i]) >= to }))
	return nil
}

// stored returns the file's column with a name, or nil.
func (s *Scanner) stored(name string) *columnar.Column {
	c := s.file.Column(name)
	if c == nil && defaultsToTime(name) {
		return s.file.Column(plan.ColTime)
	}
	return c
}

// storedFor returns the file's column for an output column, or nil if the values are computed.
func (s *Scanner) storedFor(c int) *columnar.Column {
	if name := s.sources[c].Name; name != "" {
		if stored := s.stored(name); stored != nil && stored.Type == s.schema[c].Type {
			return stored
		}
	}
	return nil
}

// readNumbers reads a column of offsets, ticks or times. These have no dictionary.
func (s *Scanner) readNumbers(name string, out *columnar.Vector) error {
	c := s.stored(name)
	if c == nil || c.Type.Layout() != record.LayoutInts || c.Dictionary > 0 {
		return errMissingColumn
	}
	return s.file.Read(c, nil, out)
}

// loadEventTimes reads the ticks and event times into s.other.
func (s *Scanner) loadEventTimes() error {
	if err := s.readNumbers(plan.ColTick, &s.other[ticks]); err != nil || s.Stream.WatermarkColumn == "" {
		return err
	}
	return s.readNumbers(s.Stream.WatermarkColumn, &s.other[eventTimes])
}

// load decodes an output column for the selected rows, unless that has been done. The selection may only shrink afterward.
func (s *Scanner) load(c int) error {
	if s.loaded[c] || c == s.watermark {
		return nil
	}
	s.loaded[c] = true
	out, rows := &s.vectors[c], s.selected
	switch source, stored := s.sources[c], s.storedFor(c); {
	case stored != nil && s.keys[c] != nil:
		return s.file.ReadKeys(stored, s.keys[c], rows, out)
	case stored != nil:
		return s.file.ReadSelected(stored, rows, out)
	case source.Name == "":
		out.Fill(source.Fill, s.file.Rows)
	case source.Name == plan.ColPartition:
		out.Fill(record.Value{Type: record.BigInt, Int: int64(formats.TopicPartition(s.Stream, s.Partition))}, s.file.Rows)
	case source.Name == plan.ColKey && s.Stream.Key != "":
		return s.loadKeys(out)
	default:
		return errMissingColumn
	}
	return nil
}

// loadKeys computes _key from the stream's key column.
func (s *Scanner) loadKeys(out *columnar.Vector) error {
	stored := s.file.Column(s.Stream.Key)
	if stored == nil {
		return errMissingColumn
	}
	if err := s.file.Read(stored, nil, out); err != nil {
		return err
	}
	keys := record.NewColumn(record.Text, out.Values.N)
	var text []byte
	for i := range out.Values.N {
		if out.Values.Null(i) {
			keys.AppendNull()
			continue
		}
		text = record.AppendKeyText(text[:0], out.Values.Value(i))
		keys.AppendBytes(text)
	}
	out.Values = keys
	return nil
}

// Emit passes the loaded rows to emit, which must not keep them.
func (s *Scanner) Emit(emit func(*record.Delta) error) error {
	if err := s.replay(); err != nil {
		return err
	}
	n := len(s.selected)
	if s.all {
		n = s.file.Rows
	}
	s.newDictionaries()
	return s.emitSelected(0, n, emit)
}

// newDictionaries tells the operators that the codes of the next rows refer to other dictionaries.
func (s *Scanner) newDictionaries() {
	for c := range s.delta.Cols {
		s.codings[c].Version++
	}
}

// emitSelected emits the selected rows from the lo-th up to the end-th.
func (s *Scanner) emitSelected(lo, end int, emit func(*record.Delta) error) error {
	for hi := 0; lo < end; lo = hi {
		hi = min(lo&^7+emitRows, end)
		for c := range s.delta.Cols {
			v := &s.vectors[c]
			if s.needsText(c) {
				coefs := s.values(v, lo, hi, &s.part)
				number.FromCoefficients(&coefs, &s.out[c])
				s.delta.Cols[c] = s.out[c]
				continue
			}
			if len(v.Codes) == 0 {
				s.delta.Cols[c] = s.values(v, lo, hi, &s.out[c])
				continue
			}
			coding := &s.codings[c]
			coding.Codes, coding.Entries = s.codesOf(v, lo, hi, &s.coded[c]), v.Values.N
			s.out[c].Gather(&v.Values, coding.Codes)
			s.delta.Cols[c] = s.out[c]
			s.delta.Cols[c].SetCoding(coding)
		}
		s.delta.N = hi - lo
		if err := emit(&s.delta); err != nil {
			return err
		}
	}
	return nil
}

// needsText reports whether an output column was read as coefficients, which the stage does not accept for it.
func (s *Scanner) needsText(c int) bool {
	return s.schema[c].Type == record.Numeric && s.vectors[c].Values.Type == record.BigInt && (s.Coefficients == nil || !s.Coefficients[c])
}

// replay advances the decoder's highest event time over all rows in the range, and computes _watermark.
func (s *Scanner) replay() error {
	if s.watermark < 0 && !s.eventTimes || s.Records() == 0 {
		return nil
	}
	var events, watermarks *record.Column
	if s.Stream.WatermarkColumn != "" {
		events = &s.other[eventTimes].Values
	}
	if s.watermark >= 0 {
		v := &s.vectors[s.watermark]
		v.Codes, v.Values.Type, watermarks = v.Codes[:0], record.TimestampTZ, &v.Values
		watermarks.Reset()
		watermarks.Resize(s.lo)
	}
	return s.Decoder.Replay(s.Partition, events, s.other[ticks].Values.Ints, s.lo, s.hi, watermarks)
}

// values returns the values of the selected rows from the lo-th up to the hi-th. They may be in spare's memory.
func (s *Scanner) values(v *columnar.Vector, lo, hi int, spare *record.Column) record.Column {
	switch {
	case len(v.Codes) > 0:
		spare.Gather(&v.Values, s.codesOf(v, lo, hi, &s.codes))
	case s.all && (lo%8 == 0 || v.Values.Validity == nil):
		return v.Values.Slice(lo, hi)
	case s.all: // the bitmap cannot be cut there
		s.codes = buffer.Resize(s.codes, hi-lo)
		for i := range s.codes {
			s.codes[i] = int32(lo + i)
		}
		spare.Gather(&v.Values, s.codes)
	default:
		spare.Gather(&v.Values, s.selected[lo:hi])
	}
	return *spare
}

// codesOf is like values, for the codes of a vector that has them.
func (s *Scanner) codesOf(v *columnar.Vector, lo, hi int, spare *[]int32) []int32 {
	if s.all {
		return v.Codes[lo:hi]
	}
	*spare = record.GatherSlice(*spare, v.Codes, s.selected[lo:hi])
	return *spare
}
