// Package manual runs the examples of the documentation against real nodes, and checks its links.
//
// The info string of a fenced block decides how it runs:
//
//	sql             by millrace sql
//	sql postgresql  on a PostgreSQL server
//	sh              by bash
//	sh fails        by bash, and must exit with a status other than 0
//	sh serve        in the background, until it prints its ready line
//	output          is what the previous block eventually prints; that block is repeated, so it must only read
//
// Other blocks are not run. The default addresses and the directory /tmp are replaced with the test's own.
package manual
