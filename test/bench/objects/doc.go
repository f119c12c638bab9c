// Package objects measures how the time of DDL and of a restart depends on the number of objects in the catalog.
package objects
