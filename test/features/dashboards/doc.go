// Package dashboards tests dashboards on the real binary, through SQL and the console's event stream.
package dashboards
