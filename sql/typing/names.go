package typing

import (
	"iter"
	"maps"
	"slices"
	"sort"

	"github.com/millrace/millrace/plan"
)

// aggregateNames are the aggregate functions by name.
var aggregateNames = map[string]plan.AggFunc{
	"count": plan.AggCount, "sum": plan.AggSum, "min": plan.AggMin, "max": plan.AggMax, "avg": plan.AggAvg,
	"bool_and": plan.AggBoolAnd, "every": plan.AggBoolAnd, "bool_or": plan.AggBoolOr,
	"bit_and": plan.AggBitAnd, "bit_or": plan.AggBitOr, "bit_xor": plan.AggBitXor,
	"stddev": plan.AggStddevSamp, "stddev_samp": plan.AggStddevSamp, "stddev_pop": plan.AggStddevPop,
	"variance": plan.AggVarSamp, "var_samp": plan.AggVarSamp, "var_pop": plan.AggVarPop,
	"covar_pop": plan.AggCovarPop, "covar_samp": plan.AggCovarSamp, "corr": plan.AggCorr,
	"regr_avgx": plan.AggRegrAvgX, "regr_avgy": plan.AggRegrAvgY, "regr_count": plan.AggRegrCount, "regr_intercept": plan.AggRegrIntercept,
	"regr_r2": plan.AggRegrR2, "regr_slope": plan.AggRegrSlope, "regr_sxx": plan.AggRegrSXX, "regr_sxy": plan.AggRegrSXY, "regr_syy": plan.AggRegrSYY,
	"percentile_cont": plan.AggPercentileCont, "percentile_disc": plan.AggPercentileDisc, "mode": plan.AggMode, "median": plan.AggPercentileCont,
	"first": plan.AggFirst, "last": plan.AggLast, "any_value": plan.AggFirst, "min_by": plan.AggFirst, "max_by": plan.AggLast,
	"string_agg": plan.AggStringAgg, "jsonb_agg": plan.AggJSONBAgg, "json_agg": plan.AggJSONBAgg,
	"array_agg": plan.AggArrayAgg, "jsonb_object_agg": plan.AggJSONBObjectAgg, "json_object_agg": plan.AggJSONBObjectAgg,
	"approx_count_distinct": plan.AggApproxCountDistinct, "approx_percentile": plan.AggApproxPercentile,
}

// Aggregates yields the built-in aggregates, sorted by name.
func Aggregates() iter.Seq2[string, plan.AggFunc] {
	return func(yield func(string, plan.AggFunc) bool) {
		for _, name := range slices.Sorted(maps.Keys(aggregateNames)) {
			if !yield(name, aggregateNames[name]) {
				return
			}
		}
	}
}

// LookupAggregate returns the built-in aggregate with a name.
func LookupAggregate(name string) (plan.AggFunc, bool) {
	fn, ok := aggregateNames[name]
	return fn, ok
}

// otherSpatialFunctions has hints for common functions of PostGIS that are not supported.
var otherSpatialFunctions = map[string]string{
	"st_buffer":           "compare ST_DistanceSphere with the radius, or use ST_DWithin",
	"st_distancespheroid": "use ST_DistanceSphere",
	"st_distance_sphere":  "use ST_DistanceSphere",
	"st_geogfromtext":     "use ST_GeomFromText",
	"st_transform":        "convert the coordinates before you store them",
}

// internalNames are functions of the table that only operators and syntax mean.
var internalNames = []string{
	"add", "sub", "mul", "div_trunc", "numeric_fit", "text_fit", "real_text", "time_fit", "assign", "neg", "eq", "ne", "lt", "le", "gt", "ge", "like", "ilike", "distinct", "concat_op",
	"bit_and", "bit_or", "bit_xor", "bit_not", "shift_left", "shift_right", "within", "encloses", "json_get", "json_get_text", "json_contains", "json_exists",
	"regexp_match_op", "regexp_imatch_op", "array", "array_get", "array_set", "array_slice", "array_contains", "array_overlaps",
	"json_get_path", "json_get_path_text", "json_delete_path", "json_assign", "in_sample", "json_exists_any", "json_exists_all", "json_path_exists", "json_path_match", "json_get_array", "json_path_found", "json_path_value", "json_path_query", "json_array_absent", "json_object_absent", "is_json", "single_row", "record_to_jsonb", "record_in", "record_array_in", "record_bytes", "record_of", "record_array_of",
	plan.TextSearch, plan.TextMatch, "ts_match_vq", "tsvector_concat", "tsquery_and", "tsquery_or", "tsquery_not",
	"planar_grid", "planar_cover", "planar_cell", "sphere_grid", "sphere_cover", "sphere_cell", "geometry_key",
	"any_eq", "any_ne", "any_lt", "any_le", "any_gt", "any_ge", "all_eq", "all_ne", "all_lt", "all_le", "all_gt", "all_ge",
}

func functionNames() []string {
	var out []string
	for _, name := range plan.FunctionNames() {
		if !slices.Contains(internalNames, name) {
			out = append(out, name)
		}
	}
	for name := range functionAliases {
		out = append(out, name)
	}
	for name := range aggregateNames {
		out = append(out, name)
	}
	out = append(out, "now", "current_tick", "coalesce", "nullif", "time_bucket")
	sort.Strings(out)
	return out
}

// Callable reports whether SQL can call a function of package plan by its name. The others implement operators and special syntax.
func Callable(name string) bool { return !slices.Contains(internalNames, name) }

// functionAliases are other names of functions in the table.
var functionAliases = map[string]string{
	"ceiling": "ceil", "substring": "substr", "char_length": "length", "character_length": "length",
	"btrim": "trim", "pow": "power", "position": "strpos", "log": "log10", "div": "div_trunc",
	"json_typeof": "jsonb_typeof", "json_array_length": "jsonb_array_length", "json_object": "jsonb_object", "json_strip_nulls": "jsonb_strip_nulls",
	"json_extract_path": "jsonb_extract_path", "json_extract_path_text": "jsonb_extract_path_text",
	"textlen": "length", "dexp": "exp", "similar_escape": "similar_to_escape",
}
