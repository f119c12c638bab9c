// Package shuffle divides a stage's rows among the partitions of the next stage, and defines the steps in which the rows travel.
//
// A row's target depends only on its key and the view's width. The memory of a part is reused after Release, so a part must never be read
// after that, and must be marked with Share before several readers get it. The package does no I/O.
package shuffle
