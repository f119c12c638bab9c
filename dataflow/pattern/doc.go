// Package pattern implements MATCH_RECOGNIZE.
//
// The operator advances all partial matches of a key together, in event-time order, and never backtracks. It can therefore
// stop at the watermark and resume in a later tick. It emits a match only when no later row can change it.
package pattern
