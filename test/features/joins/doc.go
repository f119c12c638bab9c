// Package joins tests and measures how the joins of views are planned and stored, on real nodes.
package joins
