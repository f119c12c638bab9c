package kernel

// Relation is a comparison operator.
type Relation uint8

// The comparison operators.
const (
	Equal Relation = iota
	NotEqual
	Less
	LessOrEqual
	Greater
	GreaterOrEqual
)

// holds tells for a comparison that gave -1, 0 or 1 (plus 1) whether the relation holds.
var holds = [...][3]bool{
	Equal:          {false, true, false},
	NotEqual:       {true, false, true},
	Less:           {true, false, false},
	LessOrEqual:    {true, true, false},
	Greater:        {false, false, true},
	GreaterOrEqual: {false, true, true},
}

var relationNames = [...]string{Equal: "eq", NotEqual: "ne", Less: "lt", LessOrEqual: "le", Greater: "gt", GreaterOrEqual: "ge"}

// Relations returns all comparison operators.
func Relations() []Relation {
	return []Relation{Equal, NotEqual, Less, LessOrEqual, Greater, GreaterOrEqual}
}

// String returns the name of the operator's function in a plan.
func (r Relation) String() string { return relationNames[r] }

// Outcomes returns whether the relation holds if the left operand is less than, equal to and greater than the right one.
func (r Relation) Outcomes() [3]bool { return holds[r] }
