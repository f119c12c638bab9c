// Package simulation runs a cluster of real nodes in one process, on a simulated clock, network and disk. It applies a workload that combines
// the product's features with faults, and compares the cluster with an independent model. DESIGN.md explains how to run and extend it.
//
// The nodes are observed only as clients observe them. The model must never call the product's code to compute an expected result.
package simulation
