// Package alerts delivers alerts: it follows the rows of the alerts that belong to this node, runs a notify.Lane for each endpoint of their
// receivers, and records their history.
//
// Package notify decides what to send. This package connects it to the catalog, the views and the internal tables _notified and
// _alert_history.
//
// The records that a notification contains are traced as the alert's owner when it is sent. They are kept only in memory, and only until the
// catalog changes. They must never reach those tables or the log, which ERASE does not cover and other roles can read.
package alerts
