// Package typing applies PostgreSQL's type rules to bound expressions: casts, overload resolution, row types, enums, and the types of parameters.
//
// Integers are computed in 64 bits, and floating-point numbers in double precision. An expression therefore has a width besides its type: the narrower
// type, such as INTEGER, that PostgreSQL would report. A width is sure if every value fits it.
//
// The package receives operands that are already bound. It never resolves the name of a column or relation, and never reads the catalog.
package typing
