// Package dense encodes the keys and the rows that joins store, in fewer bytes than the encodings of package record.
//
// Both encodings are part of the stored format. A row has exactly one encoding, because a retraction finds its row by comparing bytes.
package dense
