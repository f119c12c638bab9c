// Package memory bounds the working memory of a node's views: the rows of ticks in progress, and the scratch memory that sources and
// targets keep between ticks.
//
// Callers report what they hold. Above the limit for ticks, a view with a large share fails, so that the node survives. A tick must never
// wait for memory while it still depends on another task.
package memory
