package rowtree

import "sort"

// Cursor searches a Tree. It keeps the last leaf that it read in decoded form, so that a series of searches for
// ascending keys decodes each leaf once. It skips rows whose weight is not positive. The rows that it returns are valid
// until the tree is opened again.
type Cursor struct {
	tree  *Tree
	path  Path
	rows  []Entry // of the leaf that path leads to
	valid bool
}

// Cursor returns a new cursor over the tree.
func (t *Tree) Cursor() Cursor { return Cursor{tree: t} }

// Reset must be called after the tree was opened or changed.
func (c *Cursor) Reset() { c.valid = false }

func (c *Cursor) load(path Path, err error) error {
	if err != nil {
		return err
	}
	leaf, err := c.tree.leaf(path)
	if err != nil {
		return err
	}
	c.path, c.rows, c.valid = path, c.rows[:0], true
	for rest := leaf.rows; len(rest) > 0; {
		var r Entry
		if r, rest, err = c.tree.ReadRow(rest); err != nil {
			return err
		}
		if r.Weight > 0 {
			c.rows = append(c.rows, r)
		}
	}
	return nil
}

// covers reports whether k belongs in the current leaf.
func (c *Cursor) covers(k Key) bool {
	if !c.valid {
		return false
	}
	if from, ok := c.path.LowerBound(); ok && k.Compare(from) < 0 {
		return false
	}
	to, ok := c.path.UpperBound()
	return !ok || k.Compare(to) < 0
}

// seek loads the leaf in which k belongs, and returns the number of its rows at or below k.
func (c *Cursor) seek(k Key) (int, error) {
	if !c.covers(k) {
		if err := c.load(c.tree.Find(k)); err != nil {
			return 0, err
		}
	}
	return sort.Search(len(c.rows), func(i int) bool { return c.rows[i].Compare(k) > 0 }), nil
}

// Floor returns the last row at or below k. Its weight is 0 if there is none.
func (c *Cursor) Floor(k Key) (Entry, error) {
	n, err := c.seek(k)
	for err == nil && n == 0 && !c.path.IsFirst() {
		err = c.load(c.tree.Move(c.path, true))
		n = len(c.rows)
	}
	if err != nil || n == 0 {
		return Entry{}, err
	}
	return c.rows[n-1], nil
}

// Above calls fn for the rows above k in order, until fn returns false. fn must not use the cursor.
func (c *Cursor) Above(k Key, fn func(Entry) (bool, error)) error {
	n, err := c.seek(k)
	for ; err == nil; n = 0 {
		for _, r := range c.rows[n:] {
			if more, err := fn(r); err != nil || !more {
				return err
			}
		}
		if c.path.IsLast() {
			return nil
		}
		err = c.load(c.tree.Move(c.path, false))
	}
	return err
}
