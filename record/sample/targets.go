package sample

// The agent reports on its scraping with series of these names, which reach the cluster with the samples and need no further privilege.
const (
	// TargetMetric has a sample for each scrape, whose value is its duration in seconds. Its labels are the target's and all of those below.
	TargetMetric = "millrace_scrape_target_duration_seconds"
	// JobUpMetric is 0 while a job is invalid or its discovery fails, and otherwise 1. Its labels are AgentLabel, PoolLabel and ErrorLabel.
	JobUpMetric = "millrace_scrape_job_up"
	// JobTargetsMetric and JobDroppedMetric count the targets that relabeling keeps and drops. Their labels are AgentLabel and PoolLabel.
	JobTargetsMetric, JobDroppedMetric = "millrace_scrape_job_targets", "millrace_scrape_job_dropped_targets"
)

// The labels of those series. Relabeling removes names of this form, so they cannot collide with the labels of a target.
const (
	AgentLabel    = "__scrape_agent__" // the agent's host name; every such series has it
	PoolLabel     = "__scrape_pool__"  // the job_name, which may differ from the label job
	ErrorLabel    = "__scrape_error__"
	URLLabel      = "__scrape_url__" // without its parameters, which may be secret
	IntervalLabel = "__scrape_interval__"
	TimeoutLabel  = "__scrape_timeout__"
)

// IsReportLabel reports whether a label is one of those above.
func IsReportLabel(name string) bool {
	switch name {
	case AgentLabel, PoolLabel, ErrorLabel, URLLabel, IntervalLabel, TimeoutLabel:
		return true
	}
	return false
}
