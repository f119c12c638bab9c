// Package batch holds, groups and consolidates the rows of one tick in memory.
//
// Its structures are reused from tick to tick, and free their memory after an unusually large one. None is safe for
// concurrent use. They must never hold anything that has to survive a restart.
package batch
