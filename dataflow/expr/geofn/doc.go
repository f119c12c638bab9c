// Package geofn implements the spatial functions: geometries, distances and grid cells.
//
// It adapts functions of single values to kernels. The format of a geometry belongs to package geometry, and must not be
// duplicated here.
package geofn
