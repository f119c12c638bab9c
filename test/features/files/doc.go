// Package files tests loading files into a real node, and writing results as Parquet.
package files
