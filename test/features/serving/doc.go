// Package serving tests the fast paths for reads and writes by key on the built binary, against the general path and against models.
package serving
