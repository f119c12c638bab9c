// Package membership tests the commands that start a local cluster, and that add and retire its nodes.
package membership
