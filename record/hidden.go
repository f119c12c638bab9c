package record

import "strings"

// computedPrefix begins the names of columns that no statement has declared.
const computedPrefix = "_computed "

// ComputedName is the name of a column that is computed from others of its table for a purpose: an index, or to take another one's place.
func ComputedName(purpose string) string { return computedPrefix + purpose }

// ComingName is the name of such a column as long as rows may lack its values.
func ComingName(purpose string) string { return computedPrefix + "new " + purpose }

// IsComing tells whether a column has such a name.
func IsComing(column string) bool { return strings.HasPrefix(column, computedPrefix+"new ") }

// IsComputed tells whether a column is such a one, which people don't see.
func IsComputed(column string) bool { return strings.HasPrefix(column, computedPrefix) }

// Shown returns the columns that people see, and their positions in s.
func (s Schema) Shown() (shown Schema, at []int) {
	for i, f := range s {
		if !IsComputed(f.Name) {
			shown, at = append(shown, f), append(at, i)
		}
	}
	return shown, at
}
