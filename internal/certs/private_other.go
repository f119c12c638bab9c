//go:build !unix

package certs

// checkPrivate checks nothing: files have no such modes here.
func checkPrivate(string) error { return nil }
