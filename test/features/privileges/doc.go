// Package privileges tests the promises of docs/security.md on the built binary, through every protocol.
package privileges
