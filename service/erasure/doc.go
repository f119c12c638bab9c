// Package erasure finds the records that ERASE names, and does the steps of the job that removes them and everything derived from them.
//
// It must never store the statement's condition or an erased value, and never erase a row that the statement did not affect. What it cannot
// remove under these rules goes into the report. See DESIGN.md.
package erasure
