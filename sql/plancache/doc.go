// Package plancache caches parsed statements and their plans for all sessions of a node. It also shares one plan template among statements that differ
// only in their literals or parameter values.
//
// An entry records every answer of syntax.Names and sql.Catalog that it depends on, including privilege checks, and is reused only for a session that
// gets the same answers. The cache therefore needs no invalidation. It must never return another result than parsing and planning would.
package plancache
