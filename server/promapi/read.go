package promapi

import (
	"cmp"
	"context"
	"encoding/binary"

	"github.com/klauspost/compress/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/formats"
)

const readPath = "/api/v1/read"

const (
	// frameBytes is the size at which a frame of a streamed response ends.
	frameBytes = 1 << 20
	// readSampleBytes is the memory of a sample in a response that is not streamed: as a struct, encoded and compressed.
	readSampleBytes = 96
)

// remoteRead answers in the first form that the client accepts: whole, or as a stream of chunks.
func remoteRead(ctx context.Context, r *request) error {
	var req prompb.ReadRequest
	if size, _ := snappy.DecodedLen(r.body); size > maxRequestBytes {
		return fault.New(fault.TooLarge, "the request exceeds %d bytes", maxRequestBytes)
	}
	body, err := snappy.Decode(nil, r.body)
	if err := cmp.Or(err, req.Unmarshal(body)); err != nil {
		return fault.Wrap(fault.Invalid, err, "the body is not a remote read request that is compressed with snappy")
	}
	sets := make([]storage.SeriesSet, len(req.Queries))
	for i, q := range req.Queries {
		if sets[i], err = r.selectFor(ctx, q); err != nil {
			return err
		}
	}
	if types := req.AcceptedResponseTypes; len(types) > 0 && types[0] == prompb.ReadRequest_STREAMED_XOR_CHUNKS {
		return r.sendChunks(ctx, sets)
	}
	return r.sendSamples(sets)
}

func (r *request) selectFor(ctx context.Context, q *prompb.Query) (storage.SeriesSet, error) {
	var matchers []*labels.Matcher
	for _, m := range q.Matchers {
		matcher, err := labels.NewMatcher(labels.MatchType(m.Type), m.Name, m.Value) // the types have the same numbers
		if err != nil || m.Type < prompb.LabelMatcher_EQ || m.Type > prompb.LabelMatcher_NRE {
			return nil, fault.New(fault.Invalid, "the matcher of label %q is invalid", m.Name)
		}
		matchers = append(matchers, matcher)
	}
	querier, err := r.reader.Querier(q.StartTimestampMs, q.EndTimestampMs)
	if err != nil {
		return nil, err
	}
	set := querier.Select(ctx, true, nil, matchers...)
	return set, set.Err()
}

func (r *request) sendSamples(sets []storage.SeriesSet) error {
	var resp prompb.ReadResponse
	var it chunkenc.Iterator
	for _, set := range sets {
		result := &prompb.QueryResult{}
		for resp.Results = append(resp.Results, result); set.Next(); {
			out := &prompb.TimeSeries{Labels: prompb.FromLabels(set.At().Labels(), nil)}
			it = set.At().Iterator(it)
			if err := r.copySamples(out, it); err != nil {
				return err
			}
			if len(out.Samples)+len(out.Histograms) > 0 {
				result.Timeseries = append(result.Timeseries, out)
			}
		}
	}
	encoded, err := resp.Marshal()
	if err != nil {
		return err
	}
	r.out.Header().Set("Content-Type", "application/x-protobuf")
	r.out.Header().Set("Content-Encoding", "snappy")
	_, err = r.out.Write(snappy.Encode(nil, encoded))
	return err
}

func (r *request) copySamples(to *prompb.TimeSeries, it chunkenc.Iterator) (err error) {
	for kind := it.Next(); kind != chunkenc.ValNone && err == nil; kind = it.Next() {
		if kind == chunkenc.ValFloat {
			at, v := it.At()
			to.Samples, err = append(to.Samples, prompb.Sample{Timestamp: at, Value: v}), r.reader.Reserve(readSampleBytes)
		} else {
			h := prompb.FromFloatHistogram(it.AtFloatHistogram(nil))
			to.Histograms, err = append(to.Histograms, h), r.reader.Reserve(3*(readSampleBytes+h.Size()))
		}
	}
	return cmp.Or(err, it.Err())
}

func (r *request) sendChunks(ctx context.Context, sets []storage.SeriesSet) error {
	r.out.Header().Set("Content-Type", "application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse")
	for query, set := range sets {
		for set.Next() {
			out, size := &prompb.ChunkedSeries{Labels: prompb.FromLabels(set.At().Labels(), nil)}, 0
			chunks := storage.NewSeriesToChunkEncoder(set.At()).Iterator(nil)
			for more := chunks.Next(); more; {
				c := chunks.At()
				out.Chunks = append(out.Chunks, prompb.Chunk{MinTimeMs: c.MinTime, MaxTimeMs: c.MaxTime, Type: prompb.Chunk_Encoding(c.Chunk.Encoding()), Data: c.Chunk.Bytes()})
				if size, more = size+len(c.Chunk.Bytes()), chunks.Next(); !more || size >= frameBytes {
					r.out.frame(&prompb.ChunkedReadResponse{ChunkedSeries: []*prompb.ChunkedSeries{out}, QueryIndex: int64(query)})
					out.Chunks, size = nil, 0
				}
			}
			if err := cmp.Or(chunks.Err(), r.out.err, ctx.Err()); err != nil {
				return err
			}
		}
	}
	r.out.flush()
	return r.out.err
}

// frame writes a message with its length and its CRC-32C.
func (o *response) frame(message *prompb.ChunkedReadResponse) {
	encoded, err := message.Marshal()
	o.buf = binary.BigEndian.AppendUint32(binary.AppendUvarint(o.buf, uint64(len(encoded))), formats.Checksum(encoded))
	if o.buf, o.err = append(o.buf, encoded...), cmp.Or(o.err, err); len(o.buf) >= flushBytes {
		o.flush()
	}
}
