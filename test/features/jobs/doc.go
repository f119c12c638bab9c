// Package jobs tests that every long-running change finishes or is undone, whenever it is interrupted.
//
// The nodes run inside the test process, where a hook stops each job before a chosen step.
package jobs
