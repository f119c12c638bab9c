// Package push tests subscriptions to queries, server-sent events and POST /sql on the real binary.
package push
