package dataflow

// chunkRows is the largest number of rows that operators hand each other at once. A multiple of 8, so that a slice
// of rows has whole bytes of its bitmaps.
const chunkRows = 4096

// pushedRows is how many rows of a larger delta go through the operators at a time: the columns that expressions fill for them then stay in
// the processor's first cache, and thousands of views need little memory to work in. A multiple of 8 too.
const pushedRows = 1024
