// Package ddl is the hand-written grammar of CREATE, ALTER, DROP, GRANT and the other statements that change the catalog.
//
// A function that is named after a statement receives a cursor at the statement's first token, and parses all of its tokens. A small statement is parsed
// by a function. A large one has a parser type, such as tableParser, which holds the cursor and the node that it builds.
//
// The package validates what the text alone decides. It never looks at the definition of an object, and leaves queries and expressions to package
// convert.
package ddl
