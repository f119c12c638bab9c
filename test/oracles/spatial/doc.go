// Package spatial tests the type GEOMETRY, its functions, spatial joins and vector distances on the real binary. The oracle for geometries is PostGIS: the tests named TestSystem ask a
// server, and the others use its recorded answers.
package spatial
