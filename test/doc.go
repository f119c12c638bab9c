// Package test checks the source tree as a whole: the import rules, the generated code and the names in comments.
//
// Its subdirectories have the tests that span packages:
//
//	kit       what the tests share: nodes, polling, other systems' servers, and fault injection
//	features  black-box tests of the built binary, one package for each feature
//	oracles   comparisons with PostgreSQL, DuckDB, Prometheus, and real clients and tools
//	faults    crashes, damaged disks, network partitions, long runs and upgrades
//	bench     benchmarks
package test
