// Package verify tests, on the built binary, that verification finds wrong views and never reports correct ones.
package verify
