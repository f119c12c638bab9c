// Package javascript calls user-defined JavaScript functions in worker processes.
//
// The interpreter cannot limit the memory of a script, and a stack overflow or an allocation failure ends a Go process. Scripts
// therefore never run in the node's own process. A worker is the node's executable started with [WorkerFlag]; package worker
// implements it. This package must not import the interpreter.
package javascript

import "time"

// WorkerFlag is the only argument of a worker process. A program that calls functions must pass control to worker.Main when it sees it.
const WorkerFlag = "--javascript-worker"

// Limits of one request.
const (
	MaxCalls       = 64              // calls in a request
	MaxCPU         = 2 * time.Second // for all of them together
	MaxMemory      = 128 << 20       // bytes of the worker's heap and stacks
	MaxResultBytes = 8 << 20         // of one result as JSON
)

// Conversion selects how the worker converts an argument from JSON. In an array, it applies to the elements.
type Conversion string

// The conversions.
const (
	AsIs      Conversion = "json"
	AsInteger Conversion = "integer" // an error if a JavaScript number cannot represent it exactly
	AsNumber  Conversion = "number"  // NaN and the infinities arrive as strings
	AsDate    Conversion = "date"
)

// Function is a function and the conversions of its arguments.
type Function struct {
	Name   string       `json:"name"`   // for messages
	Source string       `json:"source"` // a function expression
	Args   []Conversion `json:"args"`
}

// Request is the first line of a request. Calls lines follow, each with a JSON array of arguments.
// The worker answers with one line for the compilation and, if that succeeded, one line for each call.
type Request struct {
	Function
	Calls  int    `json:"calls"`
	Memory uint64 `json:"memory"` // the limit in bytes, at most MaxMemory
}

// The first byte of a line from the worker. The rest of a line that reports an error is its message.
const (
	ReplyResult    = '=' // the rest is the JSON object {"result": value}
	ReplyException = '!' // the call or the compilation failed, and would fail again
)

// Exit statuses with which a worker reports an exceeded limit.
const (
	ExitCPU    = 40
	ExitMemory = 41
)
