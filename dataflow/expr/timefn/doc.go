// Package timefn implements the functions of dates, times and intervals, and resolves time zones.
//
// The time zone database is embedded, so that all nodes compute the same results. A function must never depend on the
// host's time zone.
package timefn
