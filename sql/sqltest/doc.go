// Package sqltest provides an in-memory catalog and search path for tests of the SQL front end. Only tests may import it.
package sqltest
