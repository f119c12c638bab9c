package plan

// geometryFunctions have the names and the meaning of PostGIS's functions.
var geometryFunctions = []string{
	"st_makepoint(double precision, double precision) geometry",
	"st_point(double precision, double precision) geometry", "st_point(double precision, double precision, bigint) geometry",
	"st_makeenvelope(double precision, double precision, double precision, double precision) geometry",
	"st_makeenvelope(double precision, double precision, double precision, double precision, bigint) geometry",
	"st_geomfromtext(text) geometry", "st_geomfromtext(text, bigint) geometry", "st_geomfromewkt(text) geometry",
	"st_geomfromgeojson(text) geometry", "st_geomfromgeojson(jsonb) geometry",
	"st_geomfromwkb(bytea) geometry", "st_geomfromwkb(bytea, bigint) geometry", "st_geomfromewkb(bytea) geometry",
	"st_setsrid(geometry, bigint) geometry", "st_force2d(geometry) geometry",

	"st_astext(geometry) text", "st_astext(geometry, bigint) text", "st_asewkt(geometry) text", "st_asewkt(geometry, bigint) text",
	"st_asgeojson(geometry) text", "st_asgeojson(geometry, bigint) text", "st_asbinary(geometry) bytea", "st_asewkb(geometry) bytea",
	"st_geohash(geometry) text", "st_geohash(geometry, bigint) text",

	"st_x(geometry) double precision", "st_y(geometry) double precision", "st_srid(geometry) bigint", "st_npoints(geometry) bigint",
	"st_xmin(geometry) double precision", "st_xmax(geometry) double precision", "st_ymin(geometry) double precision", "st_ymax(geometry) double precision",
	"st_isempty(geometry) boolean", "st_geometrytype(geometry) text", "geometrytype(geometry) text",

	"st_contains(geometry, geometry) boolean", "st_within(geometry, geometry) boolean",
	"st_covers(geometry, geometry) boolean", "st_coveredby(geometry, geometry) boolean",
	"st_intersects(geometry, geometry) boolean", "st_disjoint(geometry, geometry) boolean",
	"st_distance(geometry, geometry) double precision", "st_dwithin(geometry, geometry, double precision) boolean",
	"st_distancesphere(geometry, geometry) double precision",

	// Only the planner calls these, for spatial joins; see record/geometry/cells.go. A grid is identified by its cell size.
	"planar_grid(geometry) double precision", "planar_grid(geometry, double precision) double precision", // region, margin
	"planar_cover(geometry, double precision) bigint[]", "planar_cover(geometry, double precision, double precision) bigint[]", // region, grid, margin
	"planar_cell(geometry, double precision) bigint",                      // point, grid
	"sphere_grid(double precision) double precision",                      // radius
	"sphere_cover(geometry, double precision, double precision) bigint[]", // center, grid, radius
	"sphere_cell(geometry, double precision) bigint",                      // point, grid
	"geometry_key(geometry) bytea",
}

// vectorFunctions are pgvector's distances, over arrays.
var vectorFunctions = []string{
	"l2_distance(double precision[], double precision[]) double precision",     // <->
	"cosine_distance(double precision[], double precision[]) double precision", // <=>
	"inner_product(double precision[], double precision[]) double precision",   // the negation of <#>
}
