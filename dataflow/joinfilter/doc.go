// Package joinfilter keeps the scans of an ad hoc query from sending rows that its joins would discard.
//
// The scans run one after another. The join keys that each one yields become a filter of the later ones, which is known as predicate
// transfer. A Schedule decides the order and makes the filters, and a scan applies them with a Sieve. See ../DESIGN.md.
package joinfilter
