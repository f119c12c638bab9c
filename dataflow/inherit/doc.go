// Package inherit lets the new plan of a materialized view continue from the state of its old plan.
//
// Compare decides which operators keep their state, and from where the others get their rows. Its result is stored with the view. A Transfer
// carries it out for one stage in one partition, from the old state at one tick. Neither does any I/O of its own. DESIGN.md has the rules.
package inherit
