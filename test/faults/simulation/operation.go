package simulation

import "slices"

// operation is a kind of step.
type operation struct {
	name   string
	weight int // how often it is drawn, relative to the others
	// draw returns the arguments of a new step, as in the text of a workload. The step is discarded if an argument is empty, which happens
	// when generator.pick finds no object. The argument "new" is the handle of the object that the step creates.
	draw func(g *generator) string
	// run performs the step and updates the model. It calls world.skip if the step does not apply.
	run func(w *world, s Step)

	essential  bool // every seed enables it
	calm       bool // the generator adds no fault to it
	concurrent bool // the generator may add a writer that adds rows while it runs
}

// operations has one family for each file ops_*.go.
var operations = slices.Concat(
	relationOperations, rowOperations, columnOperations, conversionOperations, protobufOperations, constraintOperations, viewOperations, pauseOperations, policyOperations, objectOperations,
	sinkOperations, queueOperations, metricOperations, sourceOperations, readerOperations, kafkaOperations, backupOperations, erasureOperations, httpOperations, grpcOperations,
	projectOperations, clusterOperations, membershipOperations, diskOperations, upgradeOperations, strictOperations, verifyOperations, traceOperations,
)

func findOperation(name string) *operation {
	if i := slices.IndexFunc(operations, func(o operation) bool { return o.name == name }); i >= 0 {
		return &operations[i]
	}
	return nil
}
