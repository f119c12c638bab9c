// Package prometheus tests PromQL, rules and scraping on real processes, and compares them with Prometheus.
package prometheus
