// Package files writes views, tables and streams as files, and reads files as records. It supports JSON lines, CSV, Parquet and Iceberg tables. Each kind
// of Store is a connector of its own.
//
// A file appears under its final name complete or not at all. A sink records its position beside the files (journal.go) or in the table's metadata
// (iceberg.go), where it also fences older writers. A sink deletes or overwrites only files that it wrote, which it recognizes by a tag in their names.
package files
