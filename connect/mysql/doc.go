// Package mysql connects Millrace to MySQL and MariaDB.
//
// A capture reads the binary log once for all tables of a connection. It never locks rows and creates nothing upstream. DESIGN.md explains its snapshots and
// how it follows DDL.
//
// A sink writes each commit in one transaction, together with its tick in the table _millrace_sinks, so the target needs an engine with transactions. A value
// that the target would alter becomes a dead letter.
package mysql
