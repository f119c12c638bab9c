package console

import (
	"context"
	"net/http"
	"net/url"
)

// alertTabs returns the tabs of the Alerts section. Only superusers can see receivers.
func (h *alertHandler) alertTabs(ctx context.Context, current string) []tab {
	if !h.backend.Can(ctx, ActAsSuperuser, "") {
		return nil
	}
	return selectTab(current, []tab{{Title: "Alerts", Path: "/alerts"}, {Title: "Receivers", Path: "/alerts/receivers"}})
}

// receiversPage lists the receivers of alerts.
type receiversPage struct {
	*listing
	Tabs []tab
}

func (h *alertHandler) loadReceivers(r *http.Request) (any, error) {
	l, err := h.sql.list(r.Context(), "SHOW RECEIVERS")
	return &receiversPage{l.browse(r.URL.Query(), "page", "name", "type", "url"), h.alertTabs(r.Context(), "Receivers")}, err
}

func testReceiver(_ context.Context, params url.Values) (*operation, error) {
	name := params.Get("name")
	return &operation{
		Section: "alerts", Title: "Send a test message to " + name + "?", Button: "Send test message",
		About: "The receiver gets a real notification that is marked as a test. It may page whoever is on call.",
		Back:  "/alerts/receivers", Done: "The receiver accepted the test message.",
		statement: fixed("TEST RECEIVER " + sqlName(name)),
	}, nil
}
