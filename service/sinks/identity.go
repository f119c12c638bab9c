package sinks

import (
	"context"
	"errors"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// identityKey is where Progress.Offsets have a hash of the target's identity: no partition has this number.
const identityKey = -1

// replaced finds out whether the target is another one than that with the identity `was`, and lacks the rows which that one had. It keeps the new identity.
// Rows that are only ever added needn't stay: whoever takes a new index or table for each month wants no old ones in it.
func (s *session) replaced(ctx context.Context, was int64) (lost bool, err error) {
	sink, ok := s.sink.(connect.Identified)
	if !ok || s.Stream || len(s.Sink.Key) == 0 || !s.Sink.Options.Bool("snapshot") {
		return false, nil
	}
	err = s.watch(ctx, s.newWatchdog(), func(ctx context.Context) (err error) {
		lost, err = s.identify(ctx, sink, was)
		return err
	})
	return lost, err
}

func (s *session) identify(ctx context.Context, sink connect.Identified, was int64) (lost bool, err error) {
	id, err := sink.Identity(ctx)
	if err != nil { // who may write to the target needn't have the right to ask about it
		s.target = was
		return false, outage(err)
	}
	if s.target = 0; id != "" {
		s.target = int64(hashed([]byte(id)))
	}
	if was == 0 || was == s.target {
		return false, nil
	}
	if id == "" {
		return true, nil
	}
	filled, err := sink.Filled(ctx)
	return !filled && err == nil, outage(err)
}

// outage returns an error after which it has to be asked again, and no other.
func outage(err error) error {
	if connect.IsOutage(err) || errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// recognise begins anew where the target isn't the one that the progress is of.
func (s *session) recognise(ctx context.Context) error {
	lost, err := s.replaced(ctx, s.progress.Offsets[identityKey])
	if lost && err == nil {
		s.Writer.Log.Warn("the target was deleted or recreated, so all rows are written again")
		s.at, s.progress.Tick, s.progress.From, s.progress.Offsets = 0, 0, 0, nil
	}
	return err
}

// sameTarget returns an error if there is another target by now. One that the sink itself has made is noted.
func (s *session) sameTarget(ctx context.Context) error {
	lost, err := s.replaced(ctx, s.target)
	if lost && err == nil {
		return fault.New(fault.Unavailable, "the target was deleted or recreated, so all rows are written again")
	}
	return err
}
