// Package flowtest builds plans, runs fragments over random histories, and computes reference results for aggregates. Only
// tests may import it.
package flowtest
