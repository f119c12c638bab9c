package window

import (
	"bytes"
	"encoding/binary"

	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtree"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// prefixes is what the functions of a window whose frames have no start need of all rows before a place: nodes of a rowtree.Tree
// keep it of their rows, so that it can be had of any prefix without reading its rows.
//
// It is the number of rows (varint); if ranked the number of their groups of peers, the rows in the last group, and the
// order's bytes of the first and of the last row, each after its length; then for each of the running aggregates its group
// entry, after its length.
type prefixes struct {
	op      byte
	ranked  bool
	running []*windowFunc
	cols    []int
	rows    record.Delta
	slots   []int32
}

// newPrefixes returns nil if no function needs it. It numbers the running aggregates.
func newPrefixes(op byte, funcs []windowFunc, cols []int, s record.Schema) *prefixes {
	p := &prefixes{op: op, cols: cols, rows: *record.NewDelta(s, 0)}
	any := false
	for i := range funcs {
		f := &funcs[i]
		any = any || f.after
		p.ranked = p.ranked || f.plan.Name == "rank" || f.plan.Name == "dense_rank"
		if f.after && f.agg != nil {
			f.running = len(p.running)
			p.running = append(p.running, f)
		}
	}
	if !any {
		return nil
	}
	p.rows.Weights = []int64{}
	return p
}

// prefix is the running aggregates over adjacent rows: the first ones of a partition, or those of a node.
type prefix struct {
	rows, groups, tail int64
	first, last        []byte
	sums               [][]byte
}

func (p *prefix) append(dst []byte, ranked bool) []byte {
	dst = binary.AppendUvarint(dst, uint64(p.rows))
	if ranked {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(p.groups)), uint64(p.tail))
		dst = append(binary.AppendUvarint(dst, uint64(len(p.first))), p.first...)
		dst = append(binary.AppendUvarint(dst, uint64(len(p.last))), p.last...)
	}
	for _, s := range p.sums {
		dst = append(binary.AppendUvarint(dst, uint64(len(s))), s...)
	}
	return dst
}

// read reads what append wrote.
func (p *prefixes) read(src []byte) (out prefix, err error) {
	number := func() int64 {
		n, rest, ok := opstate.ReadUint(src)
		if !ok || n > 1<<62 {
			err = opstate.Corrupted("a tree node of operator %d has no aggregate for its rows", p.op)
			return 0
		}
		src = rest
		return int64(n)
	}
	part := func() []byte {
		v, rest, ok := opstate.ReadBytes(src)
		if !ok {
			err = opstate.Corrupted("a tree node of operator %d has no aggregate for its rows", p.op)
			return nil
		}
		src = rest
		return v
	}
	out.rows = number()
	if p.ranked {
		out.groups, out.tail, out.first, out.last = number(), number(), part(), part()
	}
	for range p.running {
		out.sums = append(out.sums, part())
	}
	return out, err
}

// SummarizeLeaf returns the encoded prefix of a leaf's rows.
func (p *prefixes) SummarizeLeaf(t *rowtree.Tree, rows []byte) ([]byte, error) {
	var out prefix
	p.rows.Reset()
	p.rows.Weights = p.rows.Weights[:0]
	for len(rows) > 0 {
		r, rest, err := t.ReadRow(rows)
		if err != nil {
			return nil, err
		}
		rows = rest
		n := rowtree.Copies(r.Weight)
		if n == 0 {
			continue
		}
		// rank() needs the size of the last group of peers, dense_rank() how many there are.
		if p.ranked {
			if out.rows == 0 {
				out.first = r.Order
			}
			if out.rows == 0 || !bytes.Equal(out.last, r.Order) {
				out.groups, out.tail, out.last = out.groups+1, 0, r.Order
			}
			out.tail += n
		}
		out.rows += n
		if len(p.running) > 0 {
			if err := record.DecodeRow(r.Row, &p.rows, p.cols); err != nil {
				return nil, err
			}
			p.rows.Weights = append(p.rows.Weights, n)
			p.rows.N++
		}
	}
	// All rows belong to one group, slot 0: the aggregates run over the leaf at once.
	p.slots = buffer.Extend(p.slots, max(p.rows.N, len(p.slots)))
	for _, f := range p.running {
		f.agg.Clear(0, 1)
		if err := f.agg.Update(&p.rows, p.slots[:p.rows.N]); err != nil {
			return nil, err
		}
		out.sums = append(out.sums, f.agg.Encode(nil, 0))
		f.agg.Reset()
	}
	return out.append(nil, p.ranked), nil
}

// SummarizeChildren returns the encoded prefix of the rows of some nodes.
func (p *prefixes) SummarizeChildren(kids []rowtree.Child) ([]byte, error) {
	out, err := p.add(rowtree.PathAfter(kids))
	if err != nil {
		return nil, err
	}
	return out.append(nil, p.ranked), nil
}

// add returns the aggregates over all rows in front of path's leaf.
func (p *prefixes) add(path rowtree.Path) (out prefix, err error) {
	for _, f := range p.running {
		f.agg.Clear(0, 2)
		f.agg.Clear(1, 2)
	}
	for _, step := range path {
		before := step.Before()
		for i := range before {
			kid, err := p.read(before[i].Summary())
			if err != nil {
				return out, err
			}
			if kid.rows == 0 {
				continue
			}
			if p.ranked && out.rows > 0 && bytes.Equal(out.last, kid.first) { // a group of peers that goes on in the next node
				out.groups--
				if kid.groups == 1 {
					kid.tail += out.tail
				}
			}
			if out.rows == 0 {
				out.first = kid.first
			}
			out.rows, out.groups, out.tail, out.last = out.rows+kid.rows, out.groups+kid.groups, kid.tail, kid.last
			for k, f := range p.running {
				if rest, ok := f.agg.Decode(1, kid.sums[k]); !ok || len(rest) > 0 {
					return out, opstate.Corrupted("a sum of operator %d cannot be decoded", p.op)
				}
				f.agg.Merge(0, 1)
			}
		}
	}
	for _, f := range p.running {
		out.sums = append(out.sums, f.agg.Encode(nil, 0))
		f.agg.Reset()
	}
	return out, nil
}
