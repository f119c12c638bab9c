// Package replace tests CREATE OR REPLACE of views that other objects read, and changelogs, on the real binary.
package replace
