package session

import (
	"strconv"
	"strings"
)

// ignoredSettings are PostgreSQL's tuning parameters, with their defaults. Scripts, ORMs and dumps set them routinely, so they are accepted. They
// have no effect, and SHOW ALL omits them.
var ignoredSettings = map[string]string{
	"work_mem": "4MB", "maintenance_work_mem": "64MB", "temp_buffers": "8MB", "effective_cache_size": "4GB", "hash_mem_multiplier": "2",
	"effective_io_concurrency": "1", "commit_delay": "0", "commit_siblings": "5", "vacuum_cost_delay": "0", "deadlock_timeout": "1s",
	"tcp_keepalives_idle": "0", "tcp_keepalives_interval": "0", "tcp_keepalives_count": "0", "tcp_user_timeout": "0",

	"enable_async_append": "on", "enable_bitmapscan": "on", "enable_gathermerge": "on", "enable_hashagg": "on", "enable_hashjoin": "on",
	"enable_incremental_sort": "on", "enable_indexonlyscan": "on", "enable_indexscan": "on", "enable_material": "on", "enable_memoize": "on",
	"enable_mergejoin": "on", "enable_nestloop": "on", "enable_parallel_append": "on", "enable_parallel_hash": "on", "enable_partition_pruning": "on",
	"enable_partitionwise_aggregate": "off", "enable_partitionwise_join": "off", "enable_sort": "on", "enable_tidscan": "on",

	"constraint_exclusion": "partition", "cpu_index_tuple_cost": "0.005", "cpu_operator_cost": "0.0025", "cpu_tuple_cost": "0.01",
	"cursor_tuple_fraction": "0.1", "default_statistics_target": "100", "from_collapse_limit": "8", "geqo": "on", "geqo_threshold": "12",
	"join_collapse_limit": "8", "max_parallel_maintenance_workers": "2", "max_parallel_workers": "8", "max_parallel_workers_per_gather": "2",
	"parallel_setup_cost": "1000", "parallel_tuple_cost": "0.1", "plan_cache_mode": "auto", "random_page_cost": "4", "seq_page_cost": "1",

	"rw_implicit_flush": "on", "streaming_parallelism": "default", "background_ddl": "off",

	"force_parallel_mode": "off", "geqo_effort": "5", "geqo_generations": "0", "geqo_pool_size": "0", "geqo_seed": "0", "geqo_selection_bias": "2",
	"jit_above_cost": "100000", "jit_inline_above_cost": "500000", "jit_optimize_above_cost": "500000", "jit_expressions": "on", "jit_tuple_deforming": "on",
	"min_parallel_index_scan_size": "512kB", "min_parallel_table_scan_size": "8MB", "parallel_leader_participation": "on", "recursive_worktable_factor": "10",
	"default_toast_compression": "pglz", "maintenance_io_concurrency": "10", "synchronize_seqscans": "on", "temp_file_limit": "-1", "wal_compression": "off",

	"log_error_verbosity": "default", "log_lock_waits": "off", "log_temp_files": "-1", "track_counts": "on", "track_functions": "none", "compute_query_id": "auto",
	"log_duration": "off", "log_min_duration_statement": "-1", "log_min_error_statement": "error", "log_min_messages": "warning",
	"log_statement": "none", "quote_all_identifiers": "off", "track_activities": "on", "track_io_timing": "off",
}

// findSetting returns the setting of that name.
func findSetting(name string) (setting, bool) {
	if def, ok := settings[name]; ok {
		return def, true
	}
	standard, ok := ignoredSettings[name]
	return setting{initial: standard, apply: acceptAny, ignored: true}, ok
}

// hasNoEffect reports whether a value of a setting asks for something that Millrace does not do.
func hasNoEffect(name, value string) bool {
	switch name {
	case "extra_float_digits": // all positive values mean the shortest exact form
		digits, _ := strconv.Atoi(value)
		return digits <= 0
	case "lock_timeout":
		_, ok := parseLockTimeout(value)
		return !ok
	}
	def, known := findSetting(name)
	return known && def.ignored && !strings.EqualFold(value, def.initial)
}
