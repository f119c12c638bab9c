// Package collect tests the agent and the ingest endpoints of the real binary, with real senders where they are available.
package collect
