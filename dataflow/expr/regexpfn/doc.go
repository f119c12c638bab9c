// Package regexpfn implements the regular expression functions. Package are defines what a pattern matches.
//
// Each call caches its compiled pattern. The fast paths for simple patterns must never change a result.
package regexpfn
