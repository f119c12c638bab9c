package s3

import (
	"context"
	"io"
	"net/http"

	"github.com/millrace/millrace/connect"
)

// progressTransport reports each response and each transferred part of a body as progress, so that a slow transfer does not time out.
type progressTransport struct{ http.RoundTripper }

func (t progressTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx := req.Context()
	if req.Body != nil && req.Body != http.NoBody {
		req = req.Clone(ctx)
		req.Body = progressBody{ctx, req.Body}
	}
	resp, err := t.RoundTripper.RoundTrip(req)
	if err == nil && resp.StatusCode < http.StatusInternalServerError {
		connect.Advanced(ctx)
		resp.Body = progressBody{ctx, resp.Body}
	}
	return resp, err
}

type progressBody struct {
	ctx context.Context
	io.ReadCloser
}

func (b progressBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		connect.Advanced(b.ctx)
	}
	return n, err
}
