package notify

import (
	"fmt"
	"strings"
)

// slackBody is what incoming webhooks of Slack, and of those that do as it does, take.
type slackBody struct {
	Text     string `json:"text"`
	Markdown bool   `json:"mrkdwn"` // false: *, _ and ~ in what users write are what they are
}

// slackEscape is what Slack demands of text, which else could mention everybody (<!channel>).
var slackEscape = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

// slackRunes bounds a line; Slack cuts messages of more than 40,000 characters.
const slackRunes = 600

// slackAttachmentBytes bounds the attached records of a message, so that it stays below that limit with maxNamed lines.
const slackAttachmentBytes = 7000

// slackRequest is a line for each change, what begins first.
func slackRequest(e *Endpoint, n *Notice) Request {
	var text strings.Builder
	line := func(format string, args ...any) {
		if text.Len() > 0 {
			text.WriteByte('\n')
		}
		text.WriteString(slackEscape.Replace(cut(fmt.Sprintf(format, args...), slackRunes)))
	}
	room, omitted := slackAttachmentBytes, 0
	attach := func(a *Attachment) {
		for _, s := range a.lines() {
			if room -= len(slackEscape.Replace(cut(s, slackRunes))); room < 0 {
				omitted++
				return
			}
			line("    %s", s)
		}
	}
	more := map[State]int{}
	for at, i := range n.Changes {
		switch {
		case at >= maxNamed:
			more[i.State]++
		case i.State == Firing:
			line("FIRING (%s) %s", n.Alert.labels(i.Instance)["severity"], n.Alert.line(i.Instance))
			if i.Attachment != nil {
				attach(i.Attachment)
			}
		default:
			line("RESOLVED %s", n.Alert.line(i.Instance))
		}
	}
	if more[Firing] > 0 {
		line("FIRING (%s) %s: %d more", n.Alert.Severity, n.Alert.Name, more[Firing])
	}
	if more[Resolved] > 0 {
		line("RESOLVED %s: %d more", n.Alert.Name, more[Resolved])
	}
	if omitted > 0 {
		line("instances whose records did not fit into this message: %d", omitted)
	}
	if len(n.Firing) > 0 {
		line("still firing: %d", len(n.Firing))
	}
	if n.Alert.URL != "" {
		line("%s", n.Alert.URL)
	}
	return e.post(n.ID, "", slackBody{Text: text.String()})
}
