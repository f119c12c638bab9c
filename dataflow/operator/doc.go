// Package operator defines the interface between a fragment and its operators.
//
// A constructor receives a Builder, validates its plan and returns an Operator. In each tick, the operator receives chunks
// through Push and then one EndTick, and emits its changes to a Link. It writes its state only in EndTick, and must be able
// to resume from that state alone. Optional interfaces, such as MultiInput and WatermarkDriven, declare further abilities.
//
// This package must never import an implementation of Operator.
package operator
