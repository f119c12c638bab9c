// Package poll lets a test wait for a condition instead of sleeping. It depends on nothing else in the module, so the tests of any package can use it.
package poll

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// Timeout bounds a wait. It is generous because test machines are busy.
const Timeout = 2 * time.Minute

// Often suits a check within the test's own process.
var Often = Poller{Timeout, time.Millisecond, 20 * time.Millisecond}

// Poller repeats a check. The delay between two checks starts at Min and doubles up to Max.
type Poller struct{ Limit, Min, Max time.Duration }

// Run calls check until it returns nil. After Limit it returns the last error.
func (p Poller) Run(check func() error) error {
	deadline := time.Now().Add(p.Limit)
	for delay := p.Min; ; delay = min(2*delay, p.Max) {
		err := check()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("after %v: %w", p.Limit, err)
		}
		time.Sleep(delay)
	}
}

// Require is like Run, but an error fails the test.
func (p Poller) Require(t testing.TB, check func() error) {
	t.Helper()
	if err := p.Run(check); err != nil {
		t.Fatal(err)
	}
}

// Until waits for a condition that is cheap to check, such as one on the test's own memory. what names the condition in the failure.
func Until(t testing.TB, what string, holds func() bool) {
	t.Helper()
	Poller{Timeout, time.Millisecond, time.Millisecond}.Require(t, Condition(what, holds))
}

// Condition adapts a predicate. what names it in the failure.
func Condition(what string, holds func() bool) func() error {
	unmet := errors.New("still waiting for: " + what)
	return func() error {
		if holds() {
			return nil
		}
		return unmet
	}
}

// Complaint adapts a check that describes what is still wrong, and returns "" if nothing is.
func Complaint(check func() string) func() error {
	return func() error {
		if text := check(); text != "" {
			return errors.New(text)
		}
		return nil
	}
}
