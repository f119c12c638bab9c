// Package deparse writes the objects of the catalog as the SQL that creates them, for SHOW CREATE and PostgreSQL's system catalog.
//
// A definition must parse, and recreate the object as it is now. The package never binds a statement or checks a privilege.
package deparse
