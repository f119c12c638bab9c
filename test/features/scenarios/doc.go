// Package scenarios runs the SQL scenarios in testdata against nodes inside the test process.
//
// The tests build no binary, so they start quickly and the race detector sees the node:
//
//	go test ./test/features/scenarios
//	go test ./test/features/scenarios -run TestScenarios/tables -rewrite
package scenarios
