package storage

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
)

// Reasons of the errors that make a store refuse writes. They are stable.
const (
	ReasonDiskFull  = diskio.ReasonDiskFull  // kind Exhausted
	ReasonIOError   = diskio.ReasonIOError   // kind Unavailable
	ReasonCorrupted = diskio.ReasonCorrupted // kind Corrupted
	ReasonClosed    = diskio.ReasonClosed    // kind Unavailable
	ReasonLocked    = "LOCKED"               // kind Conflict
)

var errNotFound = fault.New(fault.NotFound, "storage: no such key")
