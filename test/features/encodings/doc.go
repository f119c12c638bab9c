// Package encodings tests on the real binary that a value is stored in the same way whichever protocol, format and encoding has delivered it.
package encodings
