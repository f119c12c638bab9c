// Package diskfaults damages the data directories of real nodes at random, and compares their answers with the data that was written.
package diskfaults
