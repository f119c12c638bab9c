package console

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

// seekRows is the number of records on a page.
const seekRows = 50

// seekSpans are the widths of the ranges of offsets that are read, until one has a page of records. Without an upper bound, the query would read
// the rest of the log. The last range is unbounded.
var seekSpans = []int64{2 * seekRows, 10_000, 1_000_000, 0}

// seekPeriods is seekSpans for times.
var seekPeriods = []time.Duration{time.Second, time.Minute, time.Hour, 24 * time.Hour, 0}

// seekPage is the records of a stream from an offset or a time.
type seekPage struct {
	Stream *streamHeading
	Form   url.Values
	Query  *listing // the statement and its error; nil until the form is submitted
	recordTable
	Next    string // the address of the following records; empty at the end
	Invalid string // what is wrong with the form
}

func (h *streamHandler) loadSeek(r *http.Request) (any, error) {
	heading, err := h.streamHeading(r, "Seek")
	if err != nil {
		return nil, err
	}
	p := &seekPage{Stream: heading, Form: r.URL.Query()}
	if !p.Form.Has("from") {
		return p, nil
	}
	conditions, order, err := seekConditions(p.Form)
	if err != nil {
		p.Invalid = err.Error()
		return p, nil
	}
	ctx, cancel := context.WithTimeout(r.Context(), listTimeout)
	defer cancel()
	for _, where := range conditions {
		text := fmt.Sprintf("SELECT %s, * FROM %s WHERE %s ORDER BY %s LIMIT %d", recordPosition, sqlName(heading.Name), where, order, seekRows+1)
		got, err := h.sql.query(ctx, text, seekRows)
		switch {
		case fault.KindOf(err) == fault.Denied:
			return nil, err
		case err != nil && len(p.Rows) > 0: // a wider range took too long, so offer to continue after these records
			p.Next = p.after(p.Rows[len(p.Rows)-1])
			return p, nil
		case err != nil:
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				err = fault.New(fault.Deadline, "the query did not finish within %s; open it in the worksheet, which waits longer", span(listTimeout))
			}
			p.Query = &listing{Statement: text, Error: errorText(err)}
			return p, nil
		}
		p.Query, p.recordTable = &listing{Statement: text}, recordsOf(heading.Name, "Records, oldest first", got)
		p.Positions = true
		if got.More {
			p.Next = p.after(p.Rows[len(p.Rows)-1])
			break
		}
	}
	return p, nil
}

// after returns the address of the page that continues after a record.
func (p *seekPage) after(last Row) string {
	v := maps.Clone(p.Form)
	if v.Get("from") == "offset" {
		v.Set("offset", strconv.FormatUint(last.Offset+1, 10))
	} else {
		v.Set("after", fmt.Sprintf("%d-%d-%d", last.Time.UnixMicro(), last.Partition, last.Offset))
	}
	return "?" + v.Encode()
}

// seekConditions returns the conditions for ranges of growing width that start at the form's position, and the order of the records.
func seekConditions(form url.Values) (conditions []string, order string, err error) {
	from, err := oneOf("position", form.Get("from"), "offset", "time")
	if err != nil {
		return nil, "", err
	}
	inPartition := ""
	if from == "offset" || form.Get("partition") != "" {
		if form.Get("partition") == "" {
			return nil, "", fault.New(fault.Invalid, "each partition has its own offsets; enter a partition")
		}
		partition, err := formNumber(form, "partition")
		if err != nil {
			return nil, "", err
		}
		inPartition = fmt.Sprintf("_partition = %d AND ", partition)
	}
	if from == "time" {
		conditions, err = timeRanges(form, inPartition)
		return conditions, "_time, _partition, _offset", err
	}
	offset, err := formNumber(form, "offset")
	for _, width := range seekSpans {
		where := fmt.Sprintf("%s_offset >= %d", inPartition, offset)
		if width > 0 {
			where += fmt.Sprintf(" AND _offset < %d", offset+width)
		}
		conditions = append(conditions, where)
	}
	return conditions, "_offset", err
}

// timeRanges is seekConditions for a time. The parameter "after" continues behind a record, since many records can have the same time.
func timeRanges(form url.Values, inPartition string) (conditions []string, err error) {
	start, err := formTime(form, "time")
	if err != nil {
		return nil, err
	}
	behind := ""
	var micros, partition, offset int64
	if n, _ := fmt.Sscanf(form.Get("after"), "%d-%d-%d", &micros, &partition, &offset); n == 3 {
		start = time.UnixMicro(micros).In(start.Location())
		behind = fmt.Sprintf(" AND (_time, _partition, _offset) > (%s, %d, %d)", sqlTime(start), partition, offset)
	}
	for _, period := range seekPeriods {
		where := inPartition + "_time >= " + sqlTime(start)
		if period > 0 {
			where += " AND _time < " + sqlTime(start.Add(period))
		}
		conditions = append(conditions, where+behind)
	}
	return conditions, nil
}
