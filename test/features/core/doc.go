// Package core has the black-box tests of streams, tables, views, the protocols and the cluster, with real processes and clients.
//
// Which file checks what, in files called NAME_test.go:
//
//	statements      sql_command, joins, as_of, explain_analyze, indexes, replace_view, alter,
//	                tables, table_compaction, column_types, list_aggregates, now_in_views, alert_statements
//	records         send_read, acknowledged_records (flights, sent while nodes die), future_records, large_records, generated_source
//	views           view_answers (each says what its query says), views_after_restart, nexmark
//	PostgreSQL      pg, pg_tools, pg_expressions, pg_names, pg_rows, pg_declared_types, grafana
//	Kafka           kafka, kafka_admin, kafka_groups, kafka_transactions, kafka_sql, kafka_viewtopic, kafka_source, kafka_sink
//	other clients   grpc, http_inlets, http_login, prometheus, agent
//	the cluster     serve (one node: flags, exit codes, status), three_nodes, membership, cut_off_node, clock_steps, now_in_views
//	faults          damaged_folder, recover_unsafe, resource_limits
//	operation       metrics, traces, alerts, audit, secrets, tls, restore, demo
//
// harness_test.go runs client commands and waits for the cluster; sql_command_test.go has the helpers that run statements.
package core
