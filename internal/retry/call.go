package retry

import (
	"context"
	"math/rand/v2"
	"time"
)

// Schedule returns the delay after a number of consecutive failures, which starts at 1. Backoff.Delay is a Schedule.
type Schedule func(failures int) time.Duration

// Every returns a Schedule with a constant delay.
func Every(d time.Duration) Schedule {
	return func(int) time.Duration { return d }
}

// Promptly is the Schedule for a request that waits for a new primary, leader or catalog. Its delay is Soon.
func Promptly(int) time.Duration { return Soon }

// AfterConflict is the Schedule for write conflicts. Its delays are random, so that the writers do not collide again, and grow to at most 32 ms.
func AfterConflict(failures int) time.Duration {
	return time.Duration(1+rand.IntN(4*min(failures, 8))) * time.Millisecond
}

// Call repeats a request, typically to a partition's primary, until it has a final result or ctx ends. The request must look up its target
// each time. It receives the number of the attempt, which starts at 1, and runs at least once.
//
// Call returns the result and the error of the last attempt, never ctx's error, so that a client learns why its request did not succeed. An attempt
// that asks to run again therefore also returns the error to report if no time is left.
func Call[T any](ctx context.Context, delay Schedule, request func(attempt int) (result T, again bool, err error)) (T, error) {
	for attempt := 1; ; attempt++ {
		result, again, err := request(attempt)
		if !again || Pause(ctx, delay(attempt)) != nil {
			return result, err
		}
	}
}

// Do is Call for a request without a result.
func Do(ctx context.Context, delay Schedule, request func(attempt int) (again bool, err error)) error {
	_, err := Call(ctx, delay, func(attempt int) (struct{}, bool, error) {
		again, err := request(attempt)
		return struct{}{}, again, err
	})
	return err
}
