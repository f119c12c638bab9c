// Package admin tests the statements with which operators inspect and control a cluster: running statements, consumer groups, partitions,
// readers, subjects, receivers, backups and the nodes' resources.
package admin
