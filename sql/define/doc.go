// Package define validates CREATE and ALTER of streams, tables, indexes, sequences and domains, and returns the definitions and changes for the catalog
// to store.
//
// Its functions may complete the statement that they receive, for example with an implicit primary key. They never change the catalog or read a row: the
// caller checks new constraints against existing data.
package define
