//go:build unix

package main

import (
	"os"
	"runtime/debug"
	"syscall"
)

// abortOnCrash makes a panic or a fatal error end the process with SIGABRT. Go would exit with exitUsage, after which a supervisor does not restart it.
func abortOnCrash() {
	if os.Getenv("GOTRACEBACK") != "crash" { // a core dump has records and keys
		_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{}) // the systemd unit forbids the call, and sets this limit itself
	}
	debug.SetTraceback("crash")
}
