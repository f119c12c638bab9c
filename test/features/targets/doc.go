// Package targets tests the binary against targets of sinks that are slow, full or misconfigured, and tests VERIFY against connectors with planted mistakes.
package targets
