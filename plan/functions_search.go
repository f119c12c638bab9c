package plan

// TextSearch is the function behind `to_tsvector('simple', document) @@ syntax('simple', query)`. Its arguments are the document, the query and the
// name of the syntax. It is the only form of word search that 0.4.0 knows.
const TextSearch = "text_search"

// TextMatch is the function behind any other `to_tsvector(configuration, document) @@ query`. Its arguments are the document, the query and the
// configuration. Like TextSearch, it does not build the vector, and a scan can consult its word index.
const TextMatch = "text_match"

// searchFunctions is word search. The binder supplies an omitted configuration.
var searchFunctions = []string{
	TextSearch + "(text, text, text) boolean", TextSearch + "(jsonb, text, text) boolean",
	TextMatch + "(text, tsquery, text) boolean", TextMatch + "(jsonb, tsquery, text) boolean",
	"ts_match_vq(tsvector, tsquery) boolean", // @@

	"to_tsvector(text, text) tsvector", "to_tsvector(text, jsonb) tsvector",
	"setweight(tsvector, text) tsvector", "tsvector_concat(tsvector, tsvector) tsvector", "length(tsvector) bigint",

	"to_tsquery(text, text) tsquery", "plainto_tsquery(text, text) tsquery", "phraseto_tsquery(text, text) tsquery", "websearch_to_tsquery(text, text) tsquery",
	"tsquery_and(tsquery, tsquery) tsquery", "tsquery_or(tsquery, tsquery) tsquery", "tsquery_not(tsquery) tsquery",
	"tsquery_phrase(tsquery, tsquery) tsquery", "tsquery_phrase(tsquery, tsquery, bigint) tsquery", "numnode(tsquery) bigint",

	"ts_rank(tsvector, tsquery) double precision", "ts_rank(tsvector, tsquery, bigint) double precision",
	"ts_rank(double precision[], tsvector, tsquery) double precision", "ts_rank(double precision[], tsvector, tsquery, bigint) double precision",
	"ts_rank_cd(tsvector, tsquery) double precision", "ts_rank_cd(tsvector, tsquery, bigint) double precision",
	"ts_rank_cd(double precision[], tsvector, tsquery) double precision", "ts_rank_cd(double precision[], tsvector, tsquery, bigint) double precision",
}
