package httpsql

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/auth"
)

// subscribeRequest is the content of GET /subscribe/NAME or GET /subscribe.
type subscribeRequest struct {
	views       []*selection
	after       uint64
	noSnapshot  bool
	quoted      bool
	consistency string
}

// selection is the rows of one relation that a request follows.
type selection struct {
	label   string // empty if the path has the name
	name    string
	columns []string // each must equal the value at the same index
	values  []record.Value
}

// maxViews bounds the relations of one subscription.
const maxViews = 32

var errViews = fault.New(fault.Invalid, "the URL must name 1 to %d relations as LABEL=NAME, and may filter them with LABEL.COLUMN=VALUE", maxViews)

// parseSubscribe parses a request. name is empty if the query names the relations.
func parseSubscribe(name, rawQuery, lastEventID string, byJWT bool) (*subscribeRequest, error) {
	query, err := url.ParseQuery(rawQuery)
	if err != nil { // its text may quote a token
		return nil, fault.New(fault.Invalid, "the URL's query string is malformed; percent-encode the names and values")
	}
	if lastEventID != "" { // a browser reconnects with the original URL, so the header takes precedence
		query.Set("_after", lastEventID)
	}
	req := &subscribeRequest{}
	if name != "" {
		req.views = []*selection{{name: name}}
	}
	for _, key := range slices.Sorted(maps.Keys(query)) {
		value := query.Get(key)
		switch {
		case len(query[key]) > 1:
			err = fault.New(fault.Invalid, "parameter %q is specified more than once", key)
		case auth.IsTokenParameter(key, value, byJWT):
		case key == "_after":
			if req.after, err = strconv.ParseUint(value, 10, 63); err != nil {
				err = fault.New(fault.Invalid, "Last-Event-ID or _after is not a tick; use the id of an event")
			}
		case key == "_snapshot":
			if req.noSnapshot = value == "false"; value != "true" && value != "false" {
				err = fault.New(fault.Invalid, "_snapshot must be true or false")
			}
		case key == "_consistency":
			req.consistency = value
		case key == "_numbers":
			req.quoted, err = parseNumbers(value)
		case name != "":
			err = req.views[0].filter(key, value)
		default:
			err = req.addLabeled(key, value)
		}
		if err != nil {
			return nil, err
		}
	}
	if len(req.views) == 0 {
		return nil, errViews
	}
	for _, view := range req.views {
		for _, name := range append([]string{view.name}, view.columns...) {
			if name == "" || !utf8.ValidString(name) || strings.ContainsRune(name, 0) {
				return nil, fault.SQL(fault.Invalid, "42602", "%q is not a valid name", name)
			}
		}
	}
	return req, nil
}

// addLabeled adds a relation, or a filter of one that has been added.
func (req *subscribeRequest) addLabeled(key, value string) error {
	label, column, filters := strings.Cut(key, ".")
	switch at := slices.IndexFunc(req.views, func(v *selection) bool { return v.label == label }); {
	case at >= 0:
		return req.views[at].filter(column, value)
	case filters || label == "" || len(req.views) == maxViews:
		return errViews
	}
	req.views = append(req.views, &selection{label: label, name: value})
	return nil
}

func (view *selection) filter(column, value string) error {
	v, err := untyped(value)
	view.columns, view.values = append(view.columns, column), append(view.values, v)
	return err
}

// statement returns the subscription to one relation as SQL, with a parameter for each value.
func (req *subscribeRequest) statement(view *selection, hasSchema func(string) bool) string {
	quote := func(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }
	text := "SUBSCRIBE TO (SELECT * FROM " + quote(view.name)
	if schema, name, ok := strings.Cut(view.name, "."); ok && hasSchema(schema) {
		text = "SUBSCRIBE TO (SELECT * FROM " + quote(schema) + "." + quote(name)
	}
	word := "WHERE"
	for i, column := range view.columns {
		text += fmt.Sprintf(" %s %s = $%d", word, quote(column), i+1)
		word = "AND"
	}
	return fmt.Sprintf("%s) WITH (snapshot = %t) AFTER TICK %d", text, !req.noSnapshot, req.after)
}
