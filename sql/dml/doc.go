// Package dml plans INSERT, UPDATE, DELETE and TRUNCATE as queries that return the old and new versions of rows. It also plans defaults, generated
// columns, ON CONFLICT and RETURNING, and checks the privileges on the target.
//
// The package never writes a row, assigns a sequence number or checks a constraint against data. A Change describes that work for the caller.
package dml
