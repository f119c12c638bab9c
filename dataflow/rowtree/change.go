package rowtree

import (
	"bytes"
	"encoding/binary"

	"github.com/millrace/millrace/dataflow/opstate"
)

// MaxNodeBytes is the size at which a node is split, unless it has a single row. Larger nodes make each change more
// expensive, and smaller ones make the tree taller.
const MaxNodeBytes = 2 << 10

// Apply applies sorted changes and stores the modified nodes.
func (t *Tree) Apply(changes []Change) error {
	had := len(t.root.rows) > 0 || len(t.root.kids) > 0
	level, err := t.changeNode(t.root, changes, true)
	if err != nil {
		return err
	}
	// The root is always entry 0: where it was cut, nodes are put above until there is one, and one with a single child gives way to that.
	for len(level) > 1 {
		n := t.newNode(0, level[0].node.height+1)
		n.kids, n.dirty = append(n.kids, level...), true
		if level, err = t.split(n, true); err != nil {
			return err
		}
	}
	if len(level) == 0 {
		t.root = t.newNode(0, 0)
		if had {
			return t.state.Delete(t.nodeKey(0))
		}
		return nil
	}
	root := level[0].node
	for root.height > 0 && len(root.kids) == 1 {
		kid, err := t.kid(root, 0)
		if err != nil {
			return err
		}
		if err := t.remove(kid); err != nil {
			return err
		}
		root = kid
		root.number, root.dirty = 0, true
	}
	t.root = root
	return t.save(root)
}

// changeNode brings a node up to date and returns what stands for it now: itself and, if it has become too large, others
// after it; nothing if it has no rows any more. Last: no row of the partition comes after it.
func (t *Tree) changeNode(n *treeNode, changes []Change, last bool) ([]Child, error) {
	if n.height == 0 {
		return t.changeLeaf(n, changes, last)
	}
	kids := make([]Child, 0, len(n.kids)+2)
	for i := range n.kids {
		mine := changes
		if i+1 < len(n.kids) {
			mine = changes[:ChangesBelow(changes, n.kids[i+1].from)]
		}
		changes = changes[len(mine):]
		if len(mine) == 0 {
			kids = append(kids, n.kids[i])
			continue
		}
		kid, err := t.kid(n, i)
		if err != nil {
			return nil, err
		}
		before := kid.size()
		now, err := t.changeNode(kid, mine, last && i == len(n.kids)-1)
		if err != nil {
			return nil, err
		}
		if len(now) == 0 {
			if err := t.remove(kid); err != nil {
				return nil, err
			}
			n.dirty = true
			continue
		}
		n.dirty = n.dirty || len(now) > 1 || !bytes.Equal(now[0].sum, n.kids[i].sum)
		now[0].from = n.kids[i].from
		kids = append(kids, now...)
		// Only a kid that has shrunk is joined: trying it with every small one would read a neighbour for nothing each time.
		if size := now[0].node.size(); len(now) == 1 && size < before && size < t.limit/4 {
			had := len(kids)
			if kids, err = t.join(kids); err != nil {
				return nil, err
			}
			n.dirty = n.dirty || len(kids) < had
		}
	}
	n.kids = kids
	if len(kids) == 0 {
		return nil, nil
	}
	return t.split(n, last)
}

// ChangesBelow returns how many of the sorted changes are before k.
func ChangesBelow(changes []Change, k Key) int {
	lo, hi := 0, len(changes)
	for lo < hi {
		if mid := (lo + hi) / 2; changes[mid].Key().Compare(k) < 0 {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// join puts the last one of kids, which has become small, and the one before it into one, if there is room.
func (t *Tree) join(kids []Child) ([]Child, error) {
	if len(kids) < 2 {
		return kids, nil
	}
	a, b := &kids[len(kids)-2], &kids[len(kids)-1]
	if a.node == nil {
		node, err := t.read(a.number)
		if err != nil {
			return nil, err
		}
		if node.height != b.node.height {
			return nil, opstate.Corrupted("sibling tree nodes of operator %d have different heights", t.op)
		}
		a.node = node
	}
	// Not filled up: the next row would split the node again.
	if a.node.size()+b.node.size() > t.limit*3/4 {
		return kids, nil
	}
	if a.node.height == 0 {
		a.node.rows = append(a.node.rows[:len(a.node.rows):len(a.node.rows)], b.node.rows...)
	} else {
		b.node.kids[0].from = b.from
		a.node.kids = append(a.node.kids[:len(a.node.kids):len(a.node.kids)], b.node.kids...)
	}
	a.node.dirty = true
	if err := t.remove(b.node); err != nil {
		return nil, err
	}
	kids = kids[:len(kids)-1]
	var err error
	kids[len(kids)-1].sum, err = t.sum(a.node)
	return kids, err
}

// remove deletes what is stored of a node that has no rows any more.
func (t *Tree) remove(n *treeNode) error {
	if n.number == 0 {
		return nil
	}
	return t.state.Delete(t.nodeKey(n.number))
}

// size is about what a node takes in the state.
func (n *treeNode) size() int {
	size := len(n.rows)
	for i := range n.kids {
		size += n.kids[i].size()
	}
	return size
}

func (k *Child) size() int { return 8 + len(k.from.Order) + len(k.from.Row) + len(k.sum) }

// changeLeaf merges changes into a leaf and cuts it where it has become too large.
func (t *Tree) changeLeaf(n *treeNode, changes []Change, last bool) ([]Child, error) {
	size := len(n.rows)
	for i := range changes {
		size += len(changes[i].Bytes) + 3*binary.MaxVarintLen32
	}
	rows := make([]byte, 0, size)
	ends := make([]int, 0, 2*len(changes)+64) // of the rows
	err := t.Merge(n.rows, changes, func(k Key, _ int, _, after int64) error {
		if after != 0 {
			rows = k.Append(binary.AppendVarint(rows, after))
			ends = append(ends, len(rows))
		}
		return nil
	})
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	var out []Child
	cut := cutter{limit: t.limit, total: len(rows), full: last}
	from, at := 0, 0 // where the current node and the current row begin
	for _, end := range ends {
		if cut.before(end - at) {
			if out, err = t.addLeaf(out, n, rows[from:at:at]); err != nil {
				return nil, err
			}
			from = at
		}
		at = end
	}
	return t.addLeaf(out, n, rows[from:])
}

// addLeaf adds a leaf with rows to those that stand for n now.
func (t *Tree) addLeaf(out []Child, n *treeNode, rows []byte) ([]Child, error) {
	var from Key
	if len(out) > 0 {
		first, _, err := t.ReadRow(rows)
		if err != nil {
			return nil, err
		}
		before, err := t.lastRow(out[len(out)-1].node.rows)
		if err != nil {
			return nil, err
		}
		from = separator(before, first.Key)
		n = t.newNode(0, 0)
	}
	n.rows, n.dirty = rows, true
	return t.addKid(out, n, from)
}

// lastRow returns the last one of rows.
func (t *Tree) lastRow(rows []byte) (Key, error) {
	var r Entry
	for len(rows) > 0 {
		var err error
		if r, rows, err = t.ReadRow(rows); err != nil {
			return Key{}, err
		}
	}
	return r.Key, nil
}

// separator returns a short key above a and not above b, which is above a.
func separator(a, b Key) Key {
	if n := common(a.Order, b.Order); n < len(b.Order) {
		return Key{Order: b.Order[:n+1]}
	}
	return Key{b.Order, b.Row[:min(common(a.Row, b.Row)+1, len(b.Row))]}
}

// common returns how many bytes a and b begin with alike.
func common(a, b []byte) int {
	n := 0
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

// addKid adds a node to those that stand for one that was changed: all but the first are new.
func (t *Tree) addKid(out []Child, n *treeNode, from Key) ([]Child, error) {
	sum, err := t.sum(n)
	return append(out, Child{from: from, sum: sum, node: n}), err
}

// sum returns the encoded prefix of a node's rows.
func (t *Tree) sum(n *treeNode) ([]byte, error) {
	switch {
	case t.sums == nil:
		return nil, nil
	case n.height == 0:
		return t.sums.SummarizeLeaf(t, n.rows)
	}
	return t.sums.SummarizeChildren(n.kids)
}

// split cuts a node that isn't a leaf where it has become too large.
func (t *Tree) split(n *treeNode, last bool) ([]Child, error) {
	kids, total := n.kids, n.size()
	cut := cutter{limit: t.limit, total: total, full: last, least: 4} // else the tree might have no top
	var out []Child
	var err error
	from := 0
	for i := 0; i <= len(kids); i++ {
		if i < len(kids) && !cut.before(kids[i].size()) {
			continue
		}
		part, lower := n, Key{}
		if len(out) > 0 {
			part, lower = t.newNode(0, n.height), kids[from].from
			part.dirty, n.dirty = true, true
		}
		part.kids = kids[from:i:i]
		if out, err = t.addKid(out, part, lower); err != nil {
			return nil, err
		}
		from = i
	}
	return out, nil
}

// cutter says where to cut a list that is too long for one node: in parts of about one size or, where more will likely
// come at the end, in full ones.
type cutter struct {
	limit  int // bytes of a node
	total  int // bytes
	full   bool
	least  int // elements of a part
	at     int // bytes before the next element
	part   int
	size   int // of the part so far, in bytes
	inPart int // elements
}

// before tells whether to cut before the next element, which has so many bytes.
func (c *cutter) before(size int) (cut bool) {
	if c.inPart > 0 && c.inPart >= c.least {
		if c.full {
			cut = c.size+size > c.limit
		} else {
			parts := (c.total + c.limit - 1) / c.limit
			part := int(int64(c.at) * int64(parts) / int64(c.total))
			cut = part != c.part
			c.part = part
		}
	}
	if cut {
		c.size, c.inPart = 0, 0
	}
	c.at += size
	c.size += size
	c.inPart++
	return cut
}

// save writes the nodes that changed, those below before n, which tells their numbers.
func (t *Tree) save(n *treeNode) error {
	for i := range n.kids {
		k := &n.kids[i]
		if k.node == nil {
			continue
		}
		if k.node.number == 0 {
			t.next++
			k.node.number = t.next
		}
		k.number = k.node.number
		if err := t.save(k.node); err != nil {
			return err
		}
	}
	// The root also holds the last number given out: were it not written, the next tick would give a number twice.
	if !n.dirty && (n != t.root || t.next == t.stored) {
		return nil
	}
	v := append(t.value[:0], rowTreeVersion, byte(n.height))
	if n == t.root {
		v = binary.AppendUvarint(v, t.next)
		t.stored = t.next
	}
	v = append(v, n.rows...)
	for i := range n.kids {
		k := &n.kids[i]
		v = k.from.Append(binary.AppendUvarint(v, k.number))
		v = append(binary.AppendUvarint(v, uint64(len(k.sum))), k.sum...)
	}
	n.dirty, t.value = false, v
	return t.state.Set(t.nodeKey(n.number), v)
}

// Change adds a weight to one row.
type Change struct {
	// Bytes is the concatenation of the partition key, Key.Order and Key.Row.
	Bytes []byte
	// PartitionEnd is the offset in Bytes at which the partition key ends.
	PartitionEnd int
	// OrderEnd is the offset in Bytes at which Key.Order ends.
	OrderEnd int
	// Weight is negative for a retraction.
	Weight int64
}

// Key returns the row's position in its partition.
func (c *Change) Key() Key { return Key{c.Bytes[c.PartitionEnd:c.OrderEnd], c.Bytes[c.OrderEnd:]} }

// Copies returns how often a row with this weight appears. A row that was retracted before its insertion does not appear.
func Copies(weight int64) int64 { return max(weight, 0) }
