package kafka

import (
	"sync/atomic"
)

// stats counts what the server did since it began.
type stats struct {
	refused atomic.Uint64
	broken  atomic.Uint64
	in, out atomic.Uint64
}

// Stats is what the server did since it began.
type Stats struct {
	Connections       int    // now
	Refused           uint64 // connections over the limit
	Broken            uint64 // connections that were closed for what came over them
	BytesIn, BytesOut uint64 // of requests and answers
	ResponseBytes     int64  // now: the records in unsent responses, which Config.AnswerBytes bounds
	// The bytes of records that were sent to consumers in this node's zone, in another zone, and where either zone is not set.
	FetchedSameZone, FetchedOtherZone, FetchedUnknownZone uint64
}

// Stats returns the counts.
func (s *Server) Stats() Stats {
	fetched := s.parts.fetches.Stats()
	return Stats{
		Connections: s.Connections(), Refused: s.stats.refused.Load(), Broken: s.stats.broken.Load(),
		BytesIn: s.stats.in.Load(), BytesOut: s.stats.out.Load(), ResponseBytes: fetched.HeldBytes,
		FetchedSameZone: fetched.SameZoneBytes, FetchedOtherZone: fetched.OtherZoneBytes, FetchedUnknownZone: fetched.UnknownZoneBytes,
	}
}
