// Package spread divides the last stage of an ad hoc query into stages that run on all nodes, and routes rows between them. See ../DESIGN.md.
package spread
