package files

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go"
	"github.com/twmb/murmur3"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// partitionField is a field of a partition spec in the table's metadata.
type partitionField struct {
	Source    int    `json:"source-id"`
	ID        int    `json:"field-id"`
	Name      string `json:"name"`
	Transform string `json:"transform"`
}

// firstPartitionID is the ID of a table's first partition field.
const firstPartitionID = 1000

// transform computes one value of a row's partition.
type transform struct {
	source *shape
	name   string // such as identity, day or bucket
	width  int64  // of bucket and truncate
}

// String returns the name in a partition spec.
func (t transform) String() string {
	if t.width > 0 {
		return fmt.Sprintf("%s[%d]", t.name, t.width)
	}
	return t.name
}

func (t transform) validate() error {
	kinds, known := map[string][]shapeKind{
		"identity": {kindBool, kindInt, kindLong, kindDecimal, kindText, kindBytes, kindDate, kindTime},
		"bucket":   {kindInt, kindLong, kindDecimal, kindText, kindBytes, kindDate, kindTime},
		"truncate": {kindInt, kindLong, kindDecimal, kindText, kindBytes},
		"year":     {kindDate, kindTime}, "month": {kindDate, kindTime}, "day": {kindDate, kindTime}, "hour": {kindTime},
		"void": {t.source.kind},
	}[t.name]
	switch sized := t.name == "bucket" || t.name == "truncate"; {
	case !known || !sized && t.width != 0:
		return fmt.Errorf("%s is not a partition transform", t)
	case sized && (t.width < 1 || t.width > math.MaxInt32):
		return fmt.Errorf("%s requires a number from 1 to %d", t.name, math.MaxInt32)
	case !slices.Contains(kinds, t.source.kind):
		return fmt.Errorf("the partition transform %s does not support column %q of type %s", t.name, t.source.field.Name, t.source.field.TypeName())
	}
	return nil
}

var sizedArgument = regexp.MustCompile(`^(?:(\d+),(.+)|(.+),(\d+))$`)

// parseTransforms parses the option partition_by, which has been split at every comma.
func parseTransforms(parts []string, shapes []*shape) ([]transform, error) {
	wrong := func(format string, args ...any) error {
		return &connect.OptionError{Option: "partition_by", Message: fmt.Sprintf(format, args...),
			Hint: "write columns or their year, month, day, hour, bucket or truncate: 'region, day(at), bucket(16, id)'"}
	}
	var out []transform
	for i := 0; i < len(parts); i++ {
		t, column := transform{name: "identity"}, parts[i]
		if strings.Contains(column, "(") && !strings.Contains(column, ")") && i+1 < len(parts) {
			i++
			column += "," + parts[i]
		}
		if call := partitionCall.FindStringSubmatch(column); call != nil {
			t.name, column = strings.TrimSuffix(strings.ToLower(call[1]), "s"), call[2] // Spark writes days(at)
			if m := sizedArgument.FindStringSubmatch(column); m != nil {
				t.width, _ = strconv.ParseInt(m[1]+m[4], 10, 64) // an overflow fails the validation
				column = m[2] + m[3]
			}
		}
		if t.source = shapeNamed(shapes, column); t.source == nil {
			return nil, wrong("column %q does not exist", column)
		}
		if err := t.validate(); err != nil {
			return nil, wrong("%v", err)
		}
		if t.name != "identity" && shapeNamed(shapes, t.fieldName()) != nil {
			return nil, wrong("the partition field would be named %s, like another column", t.fieldName())
		}
		if slices.ContainsFunc(out, func(o transform) bool {
			return o.source == t.source && (o.name == t.name || timeParts[o.name] != "" && timeParts[t.name] != "")
		}) {
			return nil, wrong("column %q has redundant transforms", column)
		}
		out = append(out, t)
	}
	return out, nil
}

func shapeNamed(shapes []*shape, name string) *shape {
	if i := slices.IndexFunc(shapes, func(s *shape) bool { return s.field.Name == name }); i >= 0 {
		return shapes[i]
	}
	return nil
}

func (t transform) fieldName() string {
	if t.name == "identity" {
		return t.source.field.Name
	}
	return t.source.field.Name + "_" + t.name
}

// newSpec returns the partition spec of a new table.
func newSpec(transforms []transform) partitionSpec {
	spec := partitionSpec{Fields: []partitionField{}}
	for i, t := range transforms {
		spec.Fields = append(spec.Fields, partitionField{Source: t.source.id, ID: firstPartitionID + i, Name: t.fieldName(), Transform: t.String()})
	}
	return spec
}

// partitioner assigns rows to the partitions of one spec.
type partitioner struct {
	transforms []transform
	typ        *partitionType
}

func newPartitioner(spec partitionSpec, shapes []*shape) (*partitioner, error) {
	p, fields, leaves := &partitioner{}, []any{}, leavesOf(shapes)
	for _, f := range spec.Fields {
		i := slices.IndexFunc(leaves, func(s *shape) bool { return s.id == f.Source && s.repeated == 0 })
		if i < 0 {
			return nil, fmt.Errorf("partition field %q depends on a column that the sink does not write", f.Name)
		}
		name, width, _ := strings.Cut(strings.TrimSuffix(f.Transform, "]"), "[")
		t := transform{source: leaves[i], name: name}
		t.width, _ = strconv.ParseInt(width, 10, 64) // most transforms have none
		if err := t.validate(); err != nil {
			return nil, err
		}
		p.transforms = append(p.transforms, t)
		fields = append(fields, map[string]any{"name": avroName(f.Name), "type": []any{"null", t.avroType(f.ID)}, "default": nil, "field-id": f.ID})
	}
	schema, err := json.Marshal(map[string]any{"type": "record", "name": "r102", "fields": fields})
	if err == nil {
		p.typ, err = newPartitionType(spec.ID, schema)
	}
	return p, err
}

var notInAvroNames = regexp.MustCompile(`^\d|\W`)

// avroName escapes a field's name. Readers find the field by its ID.
func avroName(name string) string {
	return notInAvroNames.ReplaceAllStringFunc(name, func(c string) string { return fmt.Sprintf("_x%X", c) })
}

func (t transform) avroType(id int) any {
	switch d := t.source.field.Declared; {
	case t.name == "day" || t.source.kind == kindDate && (t.name == "identity" || t.name == "void"):
		return map[string]any{"type": "int", "logicalType": "date"}
	case t.name == "bucket" || timeParts[t.name] != "":
		return "int"
	case t.source.kind == kindTime:
		return map[string]any{"type": "long", "logicalType": "timestamp-micros", "adjust-to-utc": t.source.field.Type == record.TimestampTZ}
	case t.source.kind == kindDecimal:
		return map[string]any{"type": "fixed", "name": fmt.Sprint("decimal_", id), "size": decimalBytes(int(d.Size)), "logicalType": "decimal", "precision": d.Size, "scale": d.Scale}
	case t.source.kind == kindBytes:
		return "bytes"
	}
	return t.source.icebergType()
}

// appendTuple appends the partition values of a row, which is given by leaf.
func (p *partitioner) appendTuple(tuple []any, leaves [][]parquet.Value) ([]any, error) {
	for _, t := range p.transforms {
		value, fits := t.apply(leaves[t.source.leaf][0])
		if !fits {
			return nil, &unfitError{fmt.Sprintf("column %s: the result of the partition transform %s is out of range", t.source.field.Name, t)}
		}
		tuple = append(tuple, value)
	}
	return tuple, nil
}

func floorMod(a, b int64) int64 { return (a%b + b) % b }

// apply returns the partition value as Avro stores it.
func (t transform) apply(v parquet.Value) (value any, fits bool) {
	kind := t.source.kind
	switch {
	case v.IsNull() || t.name == "void":
		return nil, true
	case t.name == "bucket":
		b := appendBinary(nil, kind, v)
		if kind == kindInt || kind == kindDate {
			b = binary.LittleEndian.AppendUint64(b[:0], uint64(integerOf(v)))
		}
		return int32(int64(murmur3.Sum32(b)&math.MaxInt32) % t.width), true
	case timeParts[t.name] != "":
		n := t.sinceEpoch(integerOf(v))
		return int32(n), n == int64(int32(n))
	case kind == kindBool:
		return v.Boolean(), true
	case kind == kindText:
		return string(t.prefix(v.ByteArray())), true
	case kind == kindBytes:
		return append([]byte{}, t.prefix(v.ByteArray())...), true
	case kind == kindDecimal:
		return t.truncateDecimal(appendBinary(nil, kind, v))
	}
	n := integerOf(v) - floorMod(integerOf(v), max(t.width, 1))
	if kind == kindInt || kind == kindDate {
		return int32(n), n >= math.MinInt32
	}
	return n, n <= integerOf(v)
}

// sinceEpoch converts a date or a timestamp into the transform's unit, rounding down.
func (t transform) sinceEpoch(n int64) int64 {
	const hour, day = 3600, 24 * 3600
	at := time.UnixMicro(n).UTC()
	if t.source.kind == kindDate {
		at = time.Unix(n*day, 0).UTC()
	}
	switch years, seconds := int64(at.Year()-1970), at.Unix(); t.name {
	case "year":
		return years
	case "month":
		return 12*years + int64(at.Month()-1)
	case "day":
		return (seconds - floorMod(seconds, day)) / day
	default:
		return (seconds - floorMod(seconds, hour)) / hour
	}
}

// prefix truncates text to a number of characters, and binary data to a number of bytes.
func (t transform) prefix(b []byte) []byte {
	if t.width == 0 || int64(len(b)) <= t.width {
		return b
	}
	if t.source.kind == kindBytes {
		return b[:t.width]
	}
	end := 0
	for range t.width {
		_, size := utf8.DecodeRune(b[end:])
		end += size
	}
	return b[:end]
}

func (t transform) truncateDecimal(b []byte) ([]byte, bool) {
	n, precision := new(big.Int).SetBytes(b), int(t.source.field.Declared.Size)
	if signByte(b) != 0 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
	}
	n.Sub(n, new(big.Int).Mod(n, big.NewInt(max(t.width, 1))))
	if len(bytes.TrimPrefix(n.Append(nil, 10), []byte("-"))) > precision {
		return nil, false
	}
	return twosComplement(n, decimalBytes(precision)), true
}
