// Package rowtree stores sorted rows in a B+ tree on top of an operator's state, for window functions and ASOF joins.
//
// Unlike the state itself, a tree can be traversed in both directions, and can keep a summary of each subtree. It orders
// rows only by their bytes. Keys and rows that it returns refer to its cache, and must not be used after the next Open or
// Close.
package rowtree
