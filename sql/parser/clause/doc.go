// Package clause parses the parts that several kinds of statements share: qualified names, type names, values, options and settings.
//
// A function that parses begins at the cursor's next token, and leaves the cursor after the part. After an error, the cursor's position is undefined.
// The package never parses an expression or a query.
package clause
