// Package upgrade tests that the current binary opens the data directories of earlier releases. Each archive in testdata is named after the release that wrote it.
package upgrade
