package series

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/record/sample"
)

// A chunk is full at either limit. Reading a sample decodes the earlier ones of its chunk.
const (
	maxSamples        = 256
	maxHistogramBytes = 64 << 10
)

// Chunk is encoded samples of one series, in the order of the log. Its bytes are immutable.
type Chunk struct {
	Count int
	Skip  int   // the first samples, which retention has removed
	Start int64 // see sample.Key

	Times      []byte // empty in a chunk of a Head, whose Values have the times too
	Values     []byte
	Histograms []byte // empty unless the samples are native histograms
}

// Bytes returns the size of the encoded samples.
func (c *Chunk) Bytes() int { return len(c.Times) + len(c.Values) + len(c.Histograms) }

// Samples is decoded samples.
type Samples struct {
	Times      []int64 // microseconds since 1970
	Values     []float64
	Histograms [][]byte // empty, or a sample.Point.Histogram for each
}

// Decode replaces the contents of out with all Count samples. The histograms remain valid after out is reused. Errors: Corrupted.
func (c *Chunk) Decode(out *Samples) (err error) {
	if c.Count > maxSamples || c.Skip > c.Count {
		return errDamaged
	}
	out.Times, out.Values = slices.Grow(out.Times[:0], maxSamples)[:c.Count], slices.Grow(out.Values[:0], maxSamples)[:c.Count]
	histograms := input{rest: c.Histograms}
	if len(c.Times) == 0 {
		err = readOpenChunk(c.Values, out)
	} else if err = cmp.Or(readFloats(c.Values, out.Values, out.Times), readInts(c.Times, out.Times)); err == nil && len(c.Histograms) > 0 {
		histograms.rest, err = decompress(c.Histograms)
	}
	for out.Histograms = out.Histograms[:0]; len(c.Histograms) > 0 && len(out.Histograms) < c.Count; {
		out.Histograms = append(out.Histograms, histograms.bytes())
	}
	return cmp.Or(err, histograms.err())
}

// Filter returns a chunk with the samples for which keep is true. Errors: as Decode.
func (c *Chunk) Filter(keep func(sample.Point) bool) (Chunk, error) {
	var all Samples
	var kept openChunk
	var histograms []byte
	err := c.Decode(&all)
	for i := c.Skip; i < c.Count && err == nil; i++ {
		p := sample.Point{Time: all.Times[i], Value: all.Values[i]}
		if len(all.Histograms) > 0 {
			p.Histogram = all.Histograms[i]
		}
		if !keep(p) {
			continue
		}
		if kept.add(p); len(all.Histograms) > 0 {
			histograms = appendBytes(histograms, p.Histogram)
		}
	}
	return Chunk{Count: int(kept.count), Start: c.Start, Values: kept.data, Histograms: histograms}, err
}

// openChunk encodes samples as they arrive. Each has a varint with the change of its value and these flags, and then what the flags announce.
type openChunk struct {
	data       []byte
	time, step int64
	digits     int64
	count      uint16
	scale      uint8
}

const (
	newStep  = 1 << iota // the change of the time's step follows
	newScale             // the varint has a scale instead, and the value follows
	flagBits = iota
)

func (c *openChunk) add(p sample.Point) {
	digits, scale := toDecimal(p.Value, int(c.scale))
	token := zigzag(digits-c.digits) << flagBits
	if scale != int(c.scale) {
		token = uint64(scale)<<flagBits | newScale
	}
	change := p.Time - c.time - c.step
	if change != 0 {
		token |= newStep
	}
	if c.data = binary.AppendUvarint(c.data, token); change != 0 {
		c.data = binary.AppendVarint(c.data, change)
	}
	if token&newScale != 0 {
		c.data = binary.AppendVarint(c.data, digits)
	}
	if scale != asBits {
		c.digits, c.scale = digits, uint8(scale)
	}
	c.time, c.step = p.Time, c.step+change
	c.count++
}

func readOpenChunk(data []byte, out *Samples) error {
	in := input{rest: data}
	var time, step, digits int64
	scale := 0
	for i := range out.Times {
		token := in.uvarint()
		if token&newStep != 0 {
			step += in.varint()
		}
		time += step
		switch out.Times[i] = time; {
		case token&newScale == 0:
			digits += unzigzag(token >> flagBits)
		case token>>flagBits < uint64(asBits):
			scale, digits = int(token>>flagBits), in.varint()
		default:
			out.Values[i] = fromDecimal(in.varint(), asBits)
			continue
		}
		out.Values[i] = fromDecimal(digits, scale)
	}
	return in.err()
}
