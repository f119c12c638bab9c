package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/yield"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

const (
	// digestBuckets is the number of sums into which a partition's rows are divided by their keys.
	digestBuckets = 1024
	// maxDigestKeys and maxKeyText bound a digest that lists keys.
	maxDigestKeys = 1 << 14
	maxKeyText    = 120
	// digestRows is how many rows are decoded at a time.
	digestRows = 1024
)

// Digest summarizes the operator state and the rows that a snapshot has of a shard. It omits all that may differ between replicas at one tick:
// output deltas, positions, indexes, column copies, expired rows, the rows of an earlier stage, and a table's second copy.
func Digest(ctx context.Context, o Options, snap *storage.Snapshot, req *internalv1.DigestRequest) (out *internalv1.StateDigest, err error) {
	began, tick := time.Now(), ids.Tick(req.GetTick())
	out = &internalv1.StateDigest{}
	switch req.GetLevel() {
	case internalv1.DigestRequest_LEVEL_BYTES:
		out.Sums, err = o.digestBytes(ctx, snap, tick)
	case internalv1.DigestRequest_LEVEL_ROWS:
		out.Sums = make([]uint64, digestBuckets)
		err = o.eachRowHash(ctx, snap, tick, func(bucket uint32, hash uint64, _ *record.Delta, _ int) { out.Sums[bucket] += hash })
	case internalv1.DigestRequest_LEVEL_KEYS:
		err = o.eachRowHash(ctx, snap, tick, func(bucket uint32, hash uint64, d *record.Delta, i int) {
			switch {
			case out.Truncated || !slices.Contains(req.Buckets, bucket):
			case len(out.Keys) == maxDigestKeys:
				out.Keys, out.Sums, out.Truncated = nil, nil, true
			default:
				out.Keys, out.Sums = append(out.Keys, o.Codec.keyText(d, i)), append(out.Sums, hash)
			}
		})
	default:
		err = fault.New(fault.Invalid, "unknown digest level %d", req.GetLevel())
	}
	out.CostUs = time.Since(began).Microseconds()
	return out, err
}

// digestBytes returns a hash of the entries of the operator state, and one of the rows if they are stored apart.
func (o *Options) digestBytes(ctx context.Context, snap *storage.Snapshot, tick ids.Tick) ([]uint64, error) {
	lo, hi := storage.PrefixRange(o.Prefix(storage.SpaceState))
	state, err := o.hashRange(ctx, snap, lo, hi)
	if _, inState := o.Codec.inState(); err != nil || inState || !o.Last {
		return []uint64{state}, err
	}
	if lo, hi = storage.PrefixRange(o.Prefix(storage.SpaceRows)); o.Codec.layout == appended {
		lo = binary.BigEndian.AppendUint64(lo, uint64(o.Codec.firstVisible(tick)))
	}
	rows, err := o.hashRange(ctx, snap, lo, hi)
	return []uint64{state, rows}, err
}

// hashRange hashes the entries of a range. It opens a new iterator after every RestBytes, so that the store can free memory.
func (o *Options) hashRange(ctx context.Context, snap *storage.Snapshot, lo, hi []byte) (uint64, error) {
	h := xxhash.New()
	var turn yield.Turn
	defer turn.End()
	var lengths []byte
	for more := true; more; {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		it, err := snap.Iter(lo, hi)
		if err != nil {
			return 0, err
		}
		read := 0
		for more = it.First(); more && read <= o.RestBytes; more = it.Next() {
			key, value := it.Key(), it.Value()
			lengths = binary.AppendUvarint(binary.AppendUvarint(lengths[:0], uint64(len(key))), uint64(len(value)))
			for _, part := range [...][]byte{lengths, key, value} {
				_, _ = h.Write(part) // never fails
			}
			read += len(key) + len(value)
			turn.Check()
		}
		if more {
			lo = slices.Clone(it.Key())
		}
		// An unreadable value looks empty, and only Error reports it.
		failed := it.Error()
		if err := it.Close(); failed != nil || err != nil {
			return 0, cmp.Or(failed, err)
		}
	}
	return h.Sum64(), nil
}

// eachRowHash calls fn for each row of the view with the bucket of its key, and its hash times its weight. Sums of these hashes depend neither
// on the order of the rows nor on their encoding.
func (o *Options) eachRowHash(ctx context.Context, snap *storage.Snapshot, tick ids.Tick, fn func(bucket uint32, hash uint64, d *record.Delta, i int)) error {
	if !o.Last {
		return nil
	}
	scan, err := (&AsOf{o: o, tick: tick, from: snap}).Scan(Keys{})
	if err != nil {
		return err
	}
	var encoded []byte
	var turn yield.Turn
	defer turn.End()
	return scan.Drain(ctx, digestRows, func(d *record.Delta) error {
		for i := range d.N {
			encoded = record.AppendRow(encoded[:0], d, o.Codec.all, i)
			hash := xxhash.Sum64(encoded)
			keyHash := hash
			if o.Codec.layout == keyed {
				encoded = o.Codec.appendKey(encoded[:0], d, i)
				keyHash = xxhash.Sum64(encoded)
			}
			fn(uint32(keyHash%digestBuckets), hash*uint64(d.Weight(i)), d, i)
		}
		turn.Check()
		return nil
	})
}

// keyText formats the key of a row, or the whole row if the view has no key.
func (c *Codec) keyText(d *record.Delta, i int) string {
	columns := c.all
	if c.layout == keyed {
		columns = c.named
	}
	values := make([]string, len(columns))
	for k, column := range columns {
		if values[k] = "NULL"; !d.Cols[column].Null(i) {
			values[k] = string(record.AppendText(nil, &d.Cols[column], i))
		}
	}
	text := strings.Join(values, ", ")
	if len(text) > maxKeyText {
		text = text[:maxKeyText] + "..."
	}
	return "(" + strings.ToValidUTF8(text, "") + ")"
}
