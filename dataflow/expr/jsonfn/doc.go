// Package jsonfn implements the JSON functions and evaluates SQL/JSON paths.
//
// The functions operate directly on the canonical text of JSONB, and assume that it is valid. They must therefore never
// return a JSONB value that is not canonical.
package jsonfn
