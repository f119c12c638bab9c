// Package formatfn implements to_char, to_number, to_date and to_timestamp, which format and parse values by a pattern.
//
// Results depend on the arguments and the time zone in the plan, and never on the locale of the host.
package formatfn
