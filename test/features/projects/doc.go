// Package projects tests millrace init, dump, plan, apply, test and rehearse on real processes.
package projects
