package console

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/server/console/graph"
)

// groupHandler serves the consumer groups, and the form that resets their offsets.
type groupHandler struct{ sql *sqlRunner }

func (h *groupHandler) loadGroups(r *http.Request) (any, error) {
	l, err := h.sql.list(r.Context(), "SHOW GROUPS")
	return l.browse(r.URL.Query(), "page", "name", "state"), err
}

// groupPage is a consumer group with its position in each partition.
type groupPage struct {
	*listing
	Name            string
	Topics          []string
	Lag             int64
	LagKnown        bool // for every partition
	Members         int  // that have partitions
	LatestPartition entry
}

func (h *groupHandler) loadGroup(r *http.Request) (any, error) {
	name := r.PathValue("name")
	l, err := h.sql.list(r.Context(), "SHOW GROUP "+sqlText(name))
	p := &groupPage{listing: l.browse(r.URL.Query(), "page", "topic", "client", "host"), Name: name, Topics: topicsOf(l), LagKnown: true}
	members := map[string]bool{}
	for _, row := range l.Rows {
		p.Lag += int64(max(0, row.Number("lag")))
		p.LagKnown = p.LagKnown && (row.Has("lag") || row["end"] == "0")
		if row.Has("member") {
			members[row["member"]] = true
		}
		if timeOf(row["last_commit"]).After(timeOf(p.LatestPartition["last_commit"])) {
			p.LatestPartition = row
		}
	}
	p.Members = len(members)
	return p, err
}

// topicsOf returns the topics in the result of SHOW GROUP, which is ordered by topic.
func topicsOf(group *listing) (topics []string) {
	for _, row := range group.Rows {
		topics = append(topics, row["topic"])
	}
	return slices.Compact(topics)
}

func (h *groupHandler) resetOffsets(ctx context.Context, params url.Values) (*operation, error) {
	name := params.Get("name")
	group, err := h.sql.list(ctx, "SHOW GROUP "+sqlText(name))
	if err != nil {
		return nil, err
	}
	return &operation{
		Section: "groups", Title: "Reset the offsets of " + name, Button: "Reset offsets", Destructive: true,
		About: "The group's consumers will skip records or process them again. Stop them first: offsets cannot be reset while the group has members.",
		Back:  "/groups/" + graph.PathOf(name), Done: "The offsets were reset.",
		Fields: []formField{
			{Name: "topic", Label: "Topic", Type: "select", Options: append([]formOption{{"", "All topics of the group"}}, optionsOf(topicsOf(group)...)...)},
			{Name: "partition", Label: "Partition", Type: "number", Optional: true, Hint: "Leave this empty to reset all partitions."},
			{Name: "to", Label: "Resume at", Type: "select", Options: []formOption{
				{"earliest", "The earliest record"}, {"latest", "The end, skipping all records"}, {"time", "A time"}, {"offset", "An offset"},
			}},
			{Name: "time", Label: "Time", Type: "time", Optional: true, ShownFor: "time"},
			{Name: "offset", Label: "Offset", Type: "number", Optional: true, ShownFor: "offset"},
		},
		statement: func(form url.Values) (string, error) { return resetStatement(name, form) },
	}, nil
}

func resetStatement(group string, form url.Values) (string, error) {
	text := "ALTER CONSUMER GROUP " + sqlText(group) + " RESET OFFSETS"
	if form.Get("topic") != "" {
		text += " FOR TOPIC " + sqlText(form.Get("topic"))
	}
	if form.Get("partition") != "" {
		partition, err := formNumber(form, "partition")
		if err != nil {
			return "", err
		}
		if form.Get("topic") == "" {
			return "", fault.New(fault.Invalid, "a partition needs a topic; choose a topic, or leave the partition empty")
		}
		text += " PARTITION " + strconv.FormatInt(partition, 10)
	}
	switch to, err := oneOf("position", form.Get("to"), "earliest", "latest", "time", "offset"); to {
	case "earliest":
		return text + " TO EARLIEST", nil
	case "latest":
		return text + " TO LATEST", nil
	case "time":
		at, err := formTime(form, "time")
		return text + " TO TIMESTAMP " + sqlTime(at), err
	case "offset":
		offset, err := formNumber(form, "offset")
		return text + " TO OFFSET " + strconv.FormatInt(offset, 10), err
	default:
		return "", err
	}
}
