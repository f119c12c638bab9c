package browser

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/webhook"
	"github.com/millrace/millrace/node"
	"github.com/millrace/millrace/test/kit/poll"
)

// patience is how long anything is waited for, on a busy machine.
const patience = 2 * time.Minute

// chromium finds the browser, or skips the test.
func chromium(t *testing.T) string {
	t.Helper()
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Skip("needs Chromium on the PATH; install it and run make test-browser, or run .ci/run")
	return ""
}

// site is a node with its console.
type site struct {
	addr node.Addresses
	url  string
	db   *client.Client
	// pages is the URL of another server that tabs may use, such as that of an example's page.
	pages string
}

// serve runs a node until the test ends.
func serve(t *testing.T) *site {
	t.Helper()
	cfg := node.DefaultConfig()
	cfg.DataDir, cfg.Name, cfg.Memory = t.TempDir(), "n1", 512<<20
	cfg.Listen, cfg.Gossip, cfg.HTTP, cfg.PG = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.Connectors = connect.Connectors{webhook.Connector()}
	ctx, stop := context.WithCancel(context.Background())
	ready, ended := make(chan node.Addresses, 1), make(chan error, 1)
	go func() {
		ended <- node.Run(ctx, cfg, slog.New(slog.NewTextHandler(io.Discard, nil)), func(a node.Addresses) error { ready <- a; return nil })
	}()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Errorf("the node ended with: %v", err)
		}
	})
	s := &site{}
	select {
	case s.addr = <-ready:
	case err := <-ended:
		ended <- err
		t.Fatalf("the node isn't ready: %v", err)
	case <-time.After(patience):
		t.Fatal("the node isn't ready in time")
	}
	s.url = "http://" + s.addr.HTTP
	var err error
	if s.db, err = client.Dial(ctx, []string{s.addr.GRPC}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.db.Close() })
	return s
}

func (s *site) exec(t *testing.T, statements ...string) {
	t.Helper()
	for _, st := range statements {
		if _, err := s.db.Exec(context.Background(), st); err != nil {
			t.Fatalf("%s\n%v", st, err)
		}
	}
}

// send appends records, and returns when they are acknowledged.
func (s *site) send(t *testing.T, stream string, records ...string) {
	t.Helper()
	p, err := s.db.Producer(context.Background(), stream)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range records {
		if err := p.Send(context.Background(), nil, []byte(r), nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
}

// browse starts a browser that can reach this machine alone.
func browse(t *testing.T) context.Context {
	t.Helper()
	ctx, stop := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(chromium(t)), chromedp.NoSandbox, chromedp.StartTimeout(patience),
		// Otherwise each tab renders the browser's own interface, and emulates a GPU.
		chromedp.DisableGPU, chromedp.Flag("disable-software-rasterizer", true),
		chromedp.Flag("disable-features", "Translate,BlinkGenPropertyTrees,InitialWebUI,PreloadTopChromeWebUI,WebUIOmniboxPopup,WebUIOmniboxAimPopup,WebUIReloadButton,SpareRendererForSitePerProcess"),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))...)
	t.Cleanup(stop)
	ctx, closeTab := chromedp.NewContext(ctx)
	t.Cleanup(closeTab)
	if err := chromedp.Do(ctx, chromedp.Navigate("about:blank")); err != nil {
		t.Fatalf("the browser doesn't start: %v", err)
	}
	return ctx
}

// tab is a tab of the browser. Whatever its pages write to the console as an error fails the test, and so does a request to anyone but
// the node.
type tab struct {
	t    *testing.T
	site *site
	ctx  context.Context

	audited bool // axe-core has checked a page

	mu       sync.Mutex
	faults   []string
	received float64 // bytes over the wire
}

func (s *site) tab(t *testing.T, browser context.Context, options ...chromedp.ContextOption) *tab {
	t.Helper()
	ctx, closeTab := chromedp.NewContext(browser, options...)
	b := &tab{t: t, site: s, ctx: ctx}
	events, stop := context.WithCancel(ctx)
	err := chromedp.Listen(events, func(ev any) {
		b.mu.Lock()
		defer b.mu.Unlock()
		switch ev := ev.(type) {
		case *network.EventRequestWillBeSent:
			inline := strings.HasPrefix(ev.Request.URL, "data:") // such as the icon of the browser's date picker
			if !inline && !strings.HasPrefix(ev.Request.URL, s.url+"/") && (s.pages == "" || !strings.HasPrefix(ev.Request.URL, s.pages+"/")) {
				b.faults = append(b.faults, "asks for "+ev.Request.URL)
			}
		case *network.EventLoadingFinished:
			b.received += ev.EncodedDataLength
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	messages := chromedp.Console(events)
	var reading sync.WaitGroup
	reading.Go(func() {
		for m, err := range messages {
			if err != nil {
				return
			}
			if m.Type == chromedp.ConsoleError || m.IsException() {
				b.mu.Lock()
				b.faults = append(b.faults, m.String()+" "+m.URL)
				b.mu.Unlock()
			}
		}
	})
	t.Cleanup(func() {
		stop()
		reading.Wait()
		closeTab()
		for _, f := range b.faults {
			t.Errorf("the page %s", f)
		}
	})
	return b
}

// expected takes faults out that a test has caused.
func (b *tab) expected(part string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	kept := b.faults[:0]
	for _, f := range b.faults {
		if !strings.Contains(f, part) {
			kept = append(kept, f)
		}
	}
	b.faults = kept
}

func (b *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		b.t.Fatal(err)
	}
}

func (b *tab) open(path string) {
	b.t.Helper()
	b.do(chromedp.Navigate(b.site.url + path))
}

// left is what the browser says when a page left while it was asked, and the next one hasn't come yet.
var left = regexp.MustCompile(`Inspected target navigated or closed|(?i)execution context`)

// js evaluates an expression in the page.
func js[T any](b *tab, expression string) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression))
	for err != nil && left.MatchString(err.Error()) && ctx.Err() == nil {
		v, err = chromedp.Run(ctx, chromedp.Evaluate[T](expression))
	}
	if err != nil {
		b.t.Fatalf("%s: %v", expression, err)
	}
	return v
}

// await waits until an expression is true, and fails with the page's text otherwise.
func (b *tab) await(expression string) {
	b.t.Helper()
	holds := poll.Condition(expression, func() bool {
		return js[bool](b, "(() => { try { return !!("+expression+") } catch { return false } })()") // a page that is loading has no body
	})
	if err := (poll.Poller{Limit: patience, Min: 20 * time.Millisecond, Max: 20 * time.Millisecond}).Run(holds); err != nil {
		b.t.Fatalf("%v on %s:\n%s", err, js[string](b, "location.href"), js[string](b, "document.body.innerText"))
	}
}

// click clicks elements in turn, each once it is visible and not covered. Finding and clicking are one step, so a live page cannot
// move the element in between.
func (b *tab) click(selectors ...string) {
	b.t.Helper()
	for _, selector := range selectors {
		b.await(fmt.Sprintf(`((e) => {
			e.scrollIntoView({ block: "center" });
			const box = e.getClientRects()[0];
			if (e.disabled || !e.contains(document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2))) return false;
			e.focus();
			e.click();
			return true;
		})(document.querySelector(%q))`, selector))
	}
}

// shows waits until the page's text has a part.
func (b *tab) shows(part string) {
	b.t.Helper()
	b.await(fmt.Sprintf("document.body.innerText.includes(%q)", part))
}

// press types keys, one after the other, each as one event: the character that it makes goes nowhere when the page takes the key.
func (b *tab) press(keys ...string) {
	b.t.Helper()
	for _, k := range keys {
		down := input.DispatchKeyEventParams{Type: input.DispatchKeyEventTypeKeyDown, Key: k, Text: k}
		if code := named[k]; code != 0 {
			down.Text, down.Code, down.WindowsVirtualKeyCode = "", k, code
			if k == "Enter" {
				down.Text = "\r"
			}
		}
		up := down
		up.Type, up.Text = input.DispatchKeyEventTypeKeyUp, ""
		for _, event := range []input.DispatchKeyEventParams{down, up} {
			if _, err := chromedp.Call(b.ctx, input.DispatchKeyEvent, event); err != nil {
				b.t.Fatal(err)
			}
		}
	}
}

var named = map[string]int64{"Tab": 9, "Enter": 13, "Escape": 27, "ArrowLeft": 37, "ArrowUp": 38, "ArrowRight": 39, "ArrowDown": 40}

// get is a request without a browser.
func (s *site) get(t *testing.T, path string, header http.Header) (int, string) {
	t.Helper()
	req, err := http.NewRequest(http.MethodGet, s.url+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, values := range header {
		req.Header[name] = values
	}
	req.Host = cmp.Or(header.Get("Host"), req.Host)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}
