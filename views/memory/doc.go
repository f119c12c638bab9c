// Package memory bounds the working memory of a node's views: the rows of ticks in progress, and the scratch memory that sources and
// targets keep between ticks.
//
// Callers report what they hold, and package resource stops the view that holds the most when a limit is exceeded. A tick must never
// wait for memory while it still depends on another task.
package memory
