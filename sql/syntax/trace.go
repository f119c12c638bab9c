package syntax

// Trace is TRACE relation [AS OF ...] [WHERE condition] [TO view] [LIMIT n]. Without TO, it returns the records behind the selected rows of a view.
// With TO, it reports what has become of the selected records in that view.
type Trace struct {
	Base
	Rows *Select // a constant from the relation, with the condition and the limit
	View string  // after TO; empty without it
	// ViewAt is the position of View.
	ViewAt int
}

// Relation returns the relation whose rows the condition selects.
func (t *Trace) Relation() *FromItem { return t.Rows.From[0] }
