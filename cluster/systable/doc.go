// Package systable gives a node's components typed access to the internal tables and streams in which they keep their state. Package internaltable
// has the definitions.
//
// A Table reads and writes Go structs. It reads through package reading and commits through package commits, and never uses a session. Its reads and
// writes have the guarantees of a client's autocommit statements, and its records are those that such statements write:
//
//   - Scan sees this node's own writes, but can lack those of other nodes while a new primary replays the table's log. After Current, it sees every
//     write that was acknowledged before the call.
//   - Insert, Upsert, Update and Delete commit only if their rows have not changed since they were read, and otherwise read again. An Update whose
//     conditions include an epoch or a version therefore fences other writers. A result of 0 rows is never due to an old read.
//   - Put writes unconditionally, and its rows need not commit together.
//
// A table that has not been created has no rows. The package never reads or writes a user's relation, even one with a reserved name.
package systable
