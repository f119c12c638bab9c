// Package graph compiles a view's plan into the sources and targets that run it, and decides which partitions exchange rows.
//
// A source reads a log or the output of a stage, and runs stateless operators. A target is a stage with state. The result depends only on
// the cluster state, so all nodes number sources, inputs and inflows alike; stored positions and the exchange rely on that.
//
// A compiled view is shared without locks and must never be modified. The package holds no runtime state and does no I/O.
package graph
