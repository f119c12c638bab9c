package rowtree

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// Tree is a B+ tree of weighted rows, whose nodes are state entries. It accesses one partition at a time.
//
// State: (op, partition key) is the root, and the keys of other nodes append an 8-byte number. A node begins with a version,
// its height (0 for a leaf) and, in the root, the highest node number. A leaf then has each row's weight and Key. An inner
// node has each child's number, lower bound and length-prefixed summary.
type Tree struct {
	op     byte
	state  opstate.State
	limit  int        // see MaxNodeBytes
	sums   Summarizer // nil: nodes have no summaries
	key    []byte     // of the root
	root   *treeNode
	next   uint64 // the highest number so far
	stored uint64 // next as it is stored
	room   []byte
	value  []byte
	free   []*treeNode // for nodes to come
}

// Summarizer computes the summary that a node stores for each of its children. A summary must begin with the number of
// rows as a uvarint.
type Summarizer interface {
	// SummarizeLeaf summarizes encoded rows; see Tree.ReadRow.
	SummarizeLeaf(t *Tree, rows []byte) ([]byte, error)
	// SummarizeChildren combines the summaries of adjacent subtrees.
	SummarizeChildren(children []Child) ([]byte, error)
}

// New returns the tree of the operator with index op. Call Open before using it.
func New(state opstate.State, op byte) Tree {
	return Tree{op: op, state: state, limit: MaxNodeBytes}
}

// SetSummarizer makes the tree maintain summaries. Every user of a stored tree must set an equivalent Summarizer.
func (t *Tree) SetSummarizer(s Summarizer) { t.sums = s }

// SetNodeBytes replaces MaxNodeBytes for this tree. Tests use it to build tall trees from few rows.
func (t *Tree) SetNodeBytes(n int) { t.limit = n }

// Empty reports whether the open partition has no rows.
func (t *Tree) Empty() bool { return len(t.root.rows) == 0 && len(t.root.kids) == 0 }

// ExtraKey returns a state key of the open partition that no node uses. It is valid until the next call on the tree.
func (t *Tree) ExtraKey() []byte { return t.nodeKey(math.MaxUint64) }

const (
	rowTreeVersion = 1
	maxFreeNodes   = 256
)

// treeNode is a node in memory. Its bytes stay as they are until the next partition is opened.
type treeNode struct {
	number uint64 // 0: the root
	height int
	rows   []byte // of a leaf
	kids   []Child
	data   []byte // what was read
	dirty  bool
}

// Child is an inner node's reference to a subtree.
type Child struct {
	number uint64
	from   Key // nothing says it of a node's first one: that has all that is below the second
	sum    []byte
	node   *treeNode // nil: not read
}

// Summary returns the encoded summary of the rows below the child.
func (k *Child) Summary() []byte { return k.sum }

// Key is the position of a row in its partition.
type Key struct {
	// Order is the order-preserving encoding of the sort columns.
	Order []byte
	// Row is the encoded row, which breaks ties.
	Row []byte
}

// Compare returns -1, 0 or 1 if k is before, equal to or after o.
func (k Key) Compare(o Key) int {
	if c := bytes.Compare(k.Order, o.Order); c != 0 {
		return c
	}
	return bytes.Compare(k.Row, o.Row)
}

// Append appends the lengths of both parts, and then the parts.
func (k Key) Append(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(k.Order)))
	dst = binary.AppendUvarint(dst, uint64(len(k.Row)))
	return append(append(dst, k.Order...), k.Row...)
}

// ReadKey decodes the result of Key.Append. The key refers to src.
func ReadKey(src []byte) (k Key, rest []byte, ok bool) {
	n, src, ok := opstate.ReadUint(src)
	if !ok {
		return k, nil, false
	}
	m, src, ok := opstate.ReadUint(src)
	if size := uint64(len(src)); !ok || n > size || m > size-n {
		return k, nil, false
	}
	return Key{src[:n:n], src[n : n+m : n+m]}, src[n+m:], true
}

// Open switches to the partition whose root has the key (op, prefix).
func (t *Tree) Open(prefix []byte) error {
	t.Close()
	t.key = append(append(t.key[:0], t.op), prefix...)
	t.next = 0
	var err error
	if t.root, err = t.read(0); err != nil {
		return err
	}
	t.stored = t.next
	return nil
}

// Close discards the cached nodes.
func (t *Tree) Close() {
	if t.root != nil {
		t.drop(t.root)
		t.root = nil
	}
	if cap(t.value) > buffer.KeptBytes {
		t.value = nil
	}
}

// drop keeps the room of n and the nodes below for others.
func (t *Tree) drop(n *treeNode) {
	for i := range n.kids {
		if kid := n.kids[i].node; kid != nil {
			t.drop(kid)
		}
	}
	clear(n.kids)
	n.rows = nil
	if cap(n.data) <= 4*MaxNodeBytes && len(t.free) < maxFreeNodes {
		t.free = append(t.free, n)
	}
}

func (t *Tree) newNode(number uint64, height int) *treeNode {
	n := &treeNode{}
	if last := len(t.free) - 1; last >= 0 {
		n, t.free = t.free[last], t.free[:last]
	}
	*n = treeNode{number: number, height: height, kids: n.kids[:0], data: n.data[:0]}
	return n
}

func (t *Tree) nodeKey(number uint64) []byte {
	t.room = append(t.room[:0], t.key...)
	if number > 0 {
		t.room = binary.BigEndian.AppendUint64(t.room, number)
	}
	return t.room
}

// read reads a node. There needn't be a root: then the partition has no rows.
func (t *Tree) read(number uint64) (*treeNode, error) {
	v, ok, err := t.state.Get(t.nodeKey(number))
	if err != nil {
		return nil, err
	}
	n := t.newNode(number, 0)
	if !ok && number == 0 {
		return n, nil
	}
	n.data = append(n.data, v...)
	if !ok || !t.decode(n) {
		return nil, opstate.Corrupted("the rows of a partition of operator %d cannot be decoded", t.op)
	}
	return n, nil
}

func (t *Tree) decode(n *treeNode) (ok bool) {
	src := n.data
	if len(src) < 2 || src[0] != rowTreeVersion {
		return false
	}
	n.height, src = int(src[1]), src[2:]
	if n.number == 0 {
		if t.next, src, ok = opstate.ReadUint(src); !ok {
			return false
		}
	}
	if n.height == 0 {
		n.rows = src
		return true
	}
	for len(src) > 0 {
		var kid Child
		if kid.number, src, ok = opstate.ReadUint(src); !ok || kid.number == 0 {
			return false
		}
		if kid.from, src, ok = ReadKey(src); !ok {
			return false
		}
		if kid.sum, src, ok = opstate.ReadBytes(src); !ok {
			return false
		}
		n.kids = append(n.kids, kid)
	}
	return len(n.kids) > 0
}

// kid returns the i-th node below n.
func (t *Tree) kid(n *treeNode, i int) (*treeNode, error) {
	k := &n.kids[i]
	if k.node == nil {
		node, err := t.read(k.number)
		if err != nil {
			return nil, err
		}
		if node.height != n.height-1 {
			return nil, opstate.Corrupted("a node of operator %d is at height %d below one at %d", t.op, node.height, n.height)
		}
		k.node = node
	}
	return k.node, nil
}

// Path leads from the root to a leaf. It is empty if the root is a leaf.
type Path []Step

// Step is the choice of a child in one inner node.
type Step struct {
	node *treeNode
	at   int
}

// Before returns the children to the left of the one that the path follows.
func (s Step) Before() []Child { return s.node.kids[:s.at] }

// PathAfter returns a path that has all of the given children before it. It leads to no leaf.
func PathAfter(children []Child) Path {
	return Path{{node: &treeNode{kids: children}, at: len(children)}}
}

// Equal reports whether both paths lead to the same leaf.
func (p Path) Equal(o Path) bool { return slices.Equal(p, o) }

// IsFirst reports whether p leads to the first leaf.
func (p Path) IsFirst() bool {
	return !slices.ContainsFunc(p, func(s Step) bool { return s.at > 0 })
}

// IsLast reports whether p leads to the last leaf.
func (p Path) IsLast() bool {
	return !slices.ContainsFunc(p, func(s Step) bool { return s.at < len(s.node.kids)-1 })
}

// LowerBound returns the leaf's inclusive lower bound, or false for the first leaf.
func (p Path) LowerBound() (Key, bool) {
	for d := len(p) - 1; d >= 0; d-- {
		if s := p[d]; s.at > 0 {
			return s.node.kids[s.at].from, true
		}
	}
	return Key{}, false
}

// UpperBound returns the leaf's exclusive upper bound, or false for the last leaf.
func (p Path) UpperBound() (Key, bool) {
	for d := len(p) - 1; d >= 0; d-- {
		if s := p[d]; s.at < len(s.node.kids)-1 {
			return s.node.kids[s.at+1].from, true
		}
	}
	return Key{}, false
}

// kidOf returns which node below n has the rows at k.
func (n *treeNode) kidOf(k Key) int {
	i, found := slices.BinarySearchFunc(n.kids[1:], k, func(kid Child, k Key) int { return kid.from.Compare(k) })
	if found {
		return i + 1
	}
	return i
}

// Find returns the path to the leaf where k is or would be.
func (t *Tree) Find(k Key) (Path, error) {
	return t.descend(nil, func(n *treeNode) int { return n.kidOf(k) })
}

// End returns the path to the first leaf, or to the last one.
func (t *Tree) End(last bool) (Path, error) { return t.descend(nil, endOf(last)) }

func endOf(last bool) func(n *treeNode) int {
	return func(n *treeNode) int {
		if last {
			return len(n.kids) - 1
		}
		return 0
	}
}

// descend makes a path that ends above a leaf, or before, one to a leaf.
func (t *Tree) descend(p Path, choose func(n *treeNode) int) (Path, error) {
	n := t.root
	for {
		if len(p) > 0 {
			s := p[len(p)-1]
			if s.node.height == 1 {
				return p, nil
			}
			var err error
			if n, err = t.kid(s.node, s.at); err != nil {
				return nil, err
			}
		}
		if n.height == 0 {
			return p, nil
		}
		p = append(p, Step{n, choose(n)})
	}
}

// Move advances p in place to the next or the previous leaf, which must exist.
func (t *Tree) Move(p Path, back bool) (Path, error) {
	step := 1
	if back {
		step = -1
	}
	for d := len(p) - 1; d >= 0; d-- {
		if at := p[d].at + step; at >= 0 && at < len(p[d].node.kids) {
			p[d].at = at
			return t.descend(p[:d+1], endOf(back))
		}
	}
	return nil, operator.Defect("no leaf beyond the end of a partition")
}

// leaf returns the leaf that p leads to.
func (t *Tree) leaf(p Path) (*treeNode, error) {
	if len(p) == 0 {
		return t.root, nil
	}
	s := p[len(p)-1]
	return t.kid(s.node, s.at)
}

// LeafRows returns the encoded rows of the leaf that p leads to; see ReadRow.
func (t *Tree) LeafRows(p Path) ([]byte, error) {
	leaf, err := t.leaf(p)
	if err != nil {
		return nil, err
	}
	return leaf.rows, nil
}

// Release drops the leaf that p leads to from the cache, unless it was modified.
func (t *Tree) Release(p Path) {
	if len(p) == 0 {
		return
	}
	s := p[len(p)-1]
	if kid := &s.node.kids[s.at]; kid.node != nil && !kid.node.dirty {
		t.drop(kid.node)
		kid.node = nil
	}
}

// Entry is a row in a leaf.
type Entry struct {
	Key
	// Weight is the sum of the row's changes.
	Weight int64
}

// ReadRow decodes the first of a leaf's encoded rows.
func (t *Tree) ReadRow(src []byte) (r Entry, rest []byte, err error) {
	var ok bool
	if r.Weight, rest, ok = opstate.ReadInt(src); ok {
		r.Key, rest, ok = ReadKey(rest)
	}
	if !ok {
		err = opstate.Corrupted("a row of operator %d cannot be decoded", t.op)
	}
	return r, rest, err
}

// Merge calls fn in order for each row in a leaf or in changes, with its weight before and after them. at is the index of
// the row's change, or -1.
func (t *Tree) Merge(rows []byte, changes []Change, fn func(k Key, at int, before, after int64) error) error {
	next := 0
	for len(rows) > 0 {
		r, rest, err := t.ReadRow(rows)
		if err != nil {
			return err
		}
		rows = rest
		at, change := -1, int64(0)
		// Changes that sort before the row are rows that come; one at the row's own place changes its weight.
		for next < len(changes) {
			c := &changes[next]
			order := c.Key().Compare(r.Key)
			if order > 0 {
				break
			}
			next++
			if order == 0 {
				at, change = next-1, c.Weight
				break
			}
			if err := fn(c.Key(), next-1, 0, c.Weight); err != nil {
				return err
			}
		}
		if err := fn(r.Key, at, r.Weight, r.Weight+change); err != nil {
			return err
		}
	}
	for ; next < len(changes); next++ {
		if err := fn(changes[next].Key(), next, 0, changes[next].Weight); err != nil {
			return err
		}
	}
	return nil
}

// Nth decodes the row at a position into columns cols of d. Positions start at 0 and count duplicates. It requires a
// Summarizer.
func (t *Tree) Nth(place int64, d *record.Delta, cols []int) error {
	var fail error
	// The nodes tell how many rows lie below each of their children, so that only one leaf is read.
	p, err := t.descend(nil, func(n *treeNode) int {
		for i := range n.kids {
			rows, _, ok := opstate.ReadUint(n.kids[i].sum)
			if !ok {
				fail = opstate.Corrupted("a tree node of operator %d has no row counts", t.op)
			}
			if !ok || place < int64(rows) || i == len(n.kids)-1 {
				return i
			}
			place -= int64(rows)
		}
		return 0
	})
	if err == nil {
		err = fail
	}
	if err != nil {
		return err
	}
	leaf, err := t.leaf(p)
	if err != nil {
		return err
	}
	for rows := leaf.rows; len(rows) > 0; {
		var r Entry
		if r, rows, err = t.ReadRow(rows); err != nil {
			return err
		}
		if place -= Copies(r.Weight); place < 0 {
			return record.DecodeRow(r.Row, d, cols)
		}
	}
	return opstate.Corrupted("a partition of operator %d has fewer rows than its tree nodes record", t.op)
}
