// Package convert parses queries, expressions and DML with PostgreSQL's parser, and converts the result to the tree of package syntax.
//
// Syntax that PostgreSQL lacks, such as AS OF and MATCH_RECOGNIZE, is replaced with blanks first, and is recovered by its position. The caller must have
// checked the size and the nesting of the text.
//
// The converter must never drop a part of PostgreSQL's tree silently: it rejects an unsupported feature by name, with SQLSTATE 0A000.
package convert
