// Package upgrade tests the current binary against earlier releases.
//
// testdata has a directory per release with what that release's binary wrote, and the SQL scripts from which TestWriteFixtures made it. The tests that
// open these fixtures need no earlier binary and are part of make test-long. The tests with the build tag upgrade need the previous release, and
// make test-upgrade builds it from git.
package upgrade
