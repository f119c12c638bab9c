package sorting

import "github.com/millrace/millrace/record"

// Forget implements operator.Forgetter.
func (t *topN) Forget(keys *record.Delta) error {
	own := t.keyCols
	t.keyCols = keys
	defer func() { t.keyCols = own }()
	t.emitter.Begin()
	for i := range keys.N {
		t.arena, t.old, t.merged = t.arena[:0], t.old[:0], t.merged[:0]
		t.key = append(t.key[:0], t.index, rankHeads)
		for c := range keys.Cols {
			t.key = record.AppendOrdered(t.key, &keys.Cols[c], i)
		}
		if _, err := t.load(); err != nil {
			return err
		}
		if err := t.emit(i); err != nil {
			return err
		}
		if err := t.state.Delete(t.key); err != nil {
			return err
		}
	}
	return t.emitter.Finish()
}

// ExpirableKeys implements operator.Forgetter.
func (t *topN) ExpirableKeys() []int {
	if !t.appendOnly || t.expire != nil {
		return nil
	}
	return t.keys
}
