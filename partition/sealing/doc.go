// Package sealing stores the records of batches beside the column file that has their values, and rebuilds the batches from it.
// Rebuilding needs neither the catalog nor a decoder. See DESIGN.md.
package sealing
