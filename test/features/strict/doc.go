// Package strict tests SET consistency = 'strict' on real processes, and measures what it costs.
package strict
