package console

import "slices"

// section is a link in the navigation. Pressing g and then Key opens it.
type section struct{ Name, Title, Path, Key string }

// sectionGroup is a part of the navigation with its heading, which may be empty.
type sectionGroup struct {
	Title    string
	Sections []section
}

// sectionGroups lists the navigation in the order in which it is shown.
var sectionGroups = []sectionGroup{
	{"", []section{
		{"start", "Overview", "/", "o"},
		{"dashboards", "Dashboards", "/dashboards", "d"},
		{"sql", "SQL", "/sql", "q"},
		{"load", "Load a file", "/load", "f"},
	}},
	{"Data", []section{
		{"streams", "Streams", "/streams", "s"},
		{"views", "Views", "/views", "v"},
		{"queues", "Queues", "/queues", "j"},
		{"connectors", "Connectors", "/connectors", "t"},
		{"lineage", "Lineage", "/lineage", "l"},
	}},
	{"Kafka", []section{
		{"groups", "Consumer groups", "/groups", "u"},
		{"schemas", "Schemas", "/registry", "m"},
	}},
	{"Operations", []section{
		{"cluster", "Cluster", "/cluster", "c"},
		{"alerts", "Alerts", "/alerts", "a"},
		{"targets", "Targets", "/targets", "n"},
		{"statements", "Statements", "/statements", "r"},
		{"usage", "Usage", "/usage", "e"},
		{"backups", "Backups", "/backups", "b"},
		{"access", "Access", "/access", "x"},
	}},
}

// navigation returns the groups that have links.
func navigation() []sectionGroup {
	return slices.DeleteFunc(slices.Clone(sectionGroups), func(g sectionGroup) bool { return len(g.Sections) == 0 })
}
