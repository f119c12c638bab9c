// Package trace tests and measures TRACE on real nodes. The differential tests also compare it with PostgreSQL, with the flag -trace.
package trace
