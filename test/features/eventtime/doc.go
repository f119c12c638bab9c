// Package eventtime tests on the real binary that windows, patterns and joins wait for the rows that the operators below them emit behind the watermark.
package eventtime
