package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/server/console/upload"
	"github.com/millrace/millrace/sql/fileload"
)

const (
	// uploadPath is the only path whose request may be larger than maxFormBytes.
	uploadPath = "/load"
	// maxUploadRequest leaves room for the multipart envelope around a file.
	maxUploadRequest = upload.MaxBytes + 64<<10
	// uploadTimeout bounds the time for which a slow upload holds its place.
	uploadTimeout = 15 * time.Minute
)

// Loader is what loading a file needs from the node.
type Loader interface {
	upload.Node
	// MayLoad refuses a role that can neither create a stream nor append to one.
	MayLoad(context.Context) error
}

// uploadHandler receives files, shows their review, and loads them. It owns the store of uploaded files, which has its own lock.
type uploadHandler struct {
	sql     *sqlRunner
	render  *renderer
	backend interface {
		identifier
		Loader
	}
	status  invalidator     // the cached metrics, which a load makes stale
	serving context.Context // see Config.Serving
	store   upload.Store
}

type loadPage struct{ MaxBytes int }

func loadUploadForm(*http.Request) (any, error) { return loadPage{upload.MaxBytes}, nil }

// receiveFile stores an uploaded file, infers its columns, and redirects to their review.
func (h *uploadHandler) receiveFile(w http.ResponseWriter, r *http.Request) {
	f, worksheet, err := h.storeFile(w, r)
	if err != nil {
		w.Header().Set("Connection", "close") // otherwise the server would wait for more of the file before it responds
		h.render.fail(w, r, statusOf(err), err)
		return
	}
	if f == nil {
		http.Redirect(w, r, worksheet, http.StatusSeeOther)
		return
	}
	defer f.Release()
	f.Check(r.Context(), h.backend, upload.Draft{Stream: h.unusedName(fileload.StreamName(f.Name)), Zone: knownZone(r.URL.Query().Get("zone"))})
	if err := cmp.Or(f.Review.Err, r.Context().Err()); f.Review.Hopeless || r.Context().Err() != nil {
		f.Discard()
		h.render.fail(w, r, statusOf(err), err)
		return
	}
	http.Redirect(w, r, uploadPath+"/"+f.ID, http.StatusSeeOther)
}

// knownZone returns the name of a browser's time zone, or "" if this node does not know it. The review shows the zone that applies.
func knownZone(name string) string {
	if _, err := zoneNamed(name); err != nil {
		return ""
	}
	return name
}

// storeFile stores the file of a request. A .proto file has no rows, so it returns the path of a worksheet for that instead.
func (h *uploadHandler) storeFile(w http.ResponseWriter, r *http.Request) (f *upload.File, worksheet string, err error) {
	who, err := roleKey(r.Context(), h.backend)
	if err == nil {
		err = h.backend.MayLoad(r.Context())
	}
	if err != nil {
		return nil, "", err
	}
	size := r.ContentLength
	if size > maxUploadRequest {
		return nil, "", upload.TooLarge()
	} else if size < 0 {
		size = upload.MaxBytes
	}
	// The deadline is lifted afterwards, because reaching it would also cancel the request while the file is being read.
	connection := http.NewResponseController(w)
	if connection.SetReadDeadline(time.Now().Add(uploadTimeout)) == nil {
		defer connection.SetReadDeadline(time.Time{})
	}
	parts, err := r.MultipartReader()
	if err != nil {
		return nil, "", fault.Wrap(fault.Invalid, err, "the form cannot be read")
	}
	part, err := parts.NextPart()
	if err != nil || part.FileName() == "" {
		return nil, "", fault.New(fault.Invalid, "the form has no file; choose one")
	}
	if strings.EqualFold(path.Ext(part.FileName()), ".proto") {
		worksheet, err = protoWorksheet(h.unusedName(fileload.StreamName(part.FileName())), part)
		return nil, worksheet, err
	}
	f, err = h.store.Add(who, fmt.Sprintf("%.200s", part.FileName()), size, part)
	return f, "", err
}

// unusedName numbers a stream's name if it is taken, so that rows are appended to an existing stream only when the user types its name.
func (h *uploadHandler) unusedName(name string) string {
	candidate := name
	for n := 2; h.sql.Known(candidate) && n < 1000; n++ {
		candidate = fmt.Sprintf("%s_%d", strings.ToValidUTF8(name[:min(len(name), 58)], ""), n)
	}
	return candidate
}

// reviewPage shows how a file would be loaded.
type reviewPage struct {
	*upload.Review
	ID, Name string
	Size     int64
}

// Script returns the statements that Load runs.
func (p *reviewPage) Script() string { return script(p.Statements) }

func script(statements []string) string { return strings.Join(statements, ";\n\n") + ";" }

// Rows returns the number of rows in the file.
func (p *reviewPage) Rows() int { return p.Valid + p.Invalid }

func (h *uploadHandler) openFile(ctx context.Context, id string) (*upload.File, error) {
	who, err := roleKey(ctx, h.backend)
	if err != nil {
		return nil, err
	}
	return h.store.Open(ctx, who, id)
}

func (h *uploadHandler) loadReview(r *http.Request) (any, error) {
	f, err := h.openFile(r.Context(), r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	defer f.Release()
	switch out := f.Outcome; {
	case out == nil:
		return &reviewPage{f.Review, f.ID, f.Name, f.Size}, nil
	case out.Err != nil:
		return nil, fault.New(fault.Conflict, "%v", out.Err) // not a kind that makes the page retry
	default:
		return nil, redirect("/sql?" + url.Values{"q": {out.Query}, "as": {"chart"}, "loaded": {f.ID}}.Encode())
	}
}

// reviewFile applies the user's corrections, and loads or discards the file if the form says so.
func (h *uploadHandler) reviewFile(r *http.Request) (string, error) {
	f, err := h.openFile(r.Context(), r.PathValue("id"))
	if err != nil {
		return "", err
	}
	defer f.Release()
	form, page := r.PostForm, uploadPath+"/"+f.ID
	if form.Get("do") == "discard" {
		f.Discard()
		return uploadPath, nil
	}
	if f.Outcome != nil { // the form was sent twice
		return page, nil
	}
	draft, before := draftOf(form), f.Review.Draft
	f.Check(r.Context(), h.backend, draft)
	if err := r.Context().Err(); err != nil {
		return "", err
	}
	// The user must have seen everything that is surprising: new columns, an existing stream, and rows that are skipped.
	review := f.Review
	seen := draft.Settings == before.Settings && draft.Zone == before.Zone && review.Exists == (form.Get("exists") == draft.Stream) && (review.Invalid == 0 || review.Valid > 0 && form.Has("partial"))
	if form.Get("do") != "load" || review.Err != nil || !seen {
		return page, nil
	}

	// The load continues if the browser leaves, because a part of a file is of no use.
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
	defer cancel()
	defer context.AfterFunc(h.serving, cancel)()
	session, err := h.sql.Begin(ctx)
	if err != nil {
		return "", err
	}
	defer session.Close()
	review.Err = f.Load(ctx, h.backend, session)
	h.status.invalidate()
	return page, nil
}

// draftOf reads the form of review.html.
func draftOf(form url.Values) upload.Draft {
	d := upload.Draft{Stream: strings.TrimSpace(form.Get("stream")), EventTime: -1, Zone: strings.TrimSpace(form.Get("zone")), Settings: upload.Settings{
		Dates: form.Get("dates"), Decimal: form.Get("decimal"), Delimiter: form.Get("delimiter"), Encoding: form.Get("encoding"),
		Null: form.Get("null"), Sheet: form.Get("sheet"), Skip: form.Get("skip"), Totals: form.Get("totals"),
	}}
	for i := 0; form.Has(fmt.Sprint("name", i)); i++ {
		n := strconv.Itoa(i)
		d.Columns = append(d.Columns, upload.Column{Name: strings.TrimSpace(form.Get("name" + n)), Type: form.Get("type" + n), Omitted: !form.Has("load" + n)})
		if d.EventTime < 0 && slices.Contains(form["time"], n) {
			d.EventTime = i
		}
	}
	return d
}

// loadReport is the worksheet's notice about the file that its query reads.
type loadReport struct{ *upload.Outcome }

// Script returns the statements that loaded the file.
func (l loadReport) Script() string { return script(l.Statements) }

// reportOf returns the outcome of a load, or nil if it is no longer kept.
func (h *uploadHandler) reportOf(ctx context.Context, id string) *loadReport {
	f, err := h.openFile(ctx, id)
	if err != nil {
		return nil
	}
	defer f.Release()
	if f.Outcome == nil || f.Outcome.Err != nil {
		return nil
	}
	return &loadReport{f.Outcome}
}
