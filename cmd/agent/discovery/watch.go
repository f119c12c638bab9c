package discovery

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"strconv"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/retry"
)

const (
	// A list is read in pages of pageObjects and at most maxPageBytes.
	pageObjects, maxPageBytes = 500, 256 << 20
	// maxEventBytes bounds an event of a watch. etcd stores objects of up to 1.5 MiB by default.
	maxEventBytes = 16 << 20
	// maxObjects bounds the objects of a watcher.
	maxObjects = 500_000
	// watchTime is how long the server keeps a watch open. The client ends one that outlasts it, because its connection is dead.
	watchTime = 5 * time.Minute
	// pageTime exceeds the minute after which the server gives up a request by default.
	pageTime = time.Minute + requestTimeout
	// A request is repeated up to maxRepeats times, each after at most maxRetryAfter.
	maxRepeats, maxRetryAfter = 10, time.Minute
)

var (
	errExpired        = errors.New("the server no longer has the changes since the last event")
	errTooManyObjects = fmt.Errorf("there are more than %d objects; use namespaces or selectors", maxObjects)
)

// watcher keeps a copy of one collection of the Kubernetes API, by listing it and then watching its changes.
type watcher struct {
	connect  func() (server string, client *http.Client, err error)
	path     string
	selector url.Values
	changed  chan<- struct{}

	mu      *sync.Mutex          // is held to change the fields below, and by other goroutines to read them
	objects map[objectID]*object // nil until the first list is complete
	err     error
}

type objectID struct{ namespace, name string }

func (w *watcher) run(ctx context.Context) {
	backoff := retry.Backoff{Min: time.Second, Max: 30 * time.Second}
	for ctx.Err() == nil {
		began := time.Now()
		if err := w.follow(ctx); !errors.Is(err, errExpired) {
			w.update(func() { w.err = fmt.Errorf("kubernetes_sd_configs: %s: %w", w.path, err) })
		}
		if time.Since(began) > time.Minute {
			backoff.Reset()
		}
		_ = retry.Pause(ctx, retry.Jitter(backoff.Next()))
	}
}

func (w *watcher) update(change func()) {
	w.mu.Lock()
	change()
	w.mu.Unlock()
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

// follow lists the objects, and watches them until an error occurs.
func (w *watcher) follow(ctx context.Context) error {
	server, client, err := w.connect()
	if err != nil {
		return err
	}
	defer client.CloseIdleConnections()
	request := func(ctx context.Context, params url.Values) (*http.Response, error) {
		maps.Copy(params, w.selector)
		return get(ctx, client, server+w.path+"?"+params.Encode(), http.Header{})
	}
	objects, next := map[objectID]*object{}, listMetadata{}
	for more := true; more; more = next.Continue != "" {
		token := next.Continue
		err = repeat(ctx, token != "", func() (err error) {
			next, err = readPage(ctx, request, token, objects)
			return err
		})
		if err != nil {
			return err
		}
	}
	// The error stays until the watch has begun, so that a role that may only list does not seem to recover at each attempt.
	w.update(func() { w.objects = objects })
	for version := next.ResourceVersion; err == nil; {
		from := version
		err = repeat(ctx, false, func() (err error) {
			version, err = w.watch(ctx, request, from)
			return err
		})
		if err == nil {
			err = retry.Pause(ctx, time.Second) // a proxy may end each watch at once
		}
	}
	return err
}

// repeat repeats a request that the server has throttled, because starting over would add to its load and might never reach the last page. In
// the middle of a list, it also repeats after a failure of the server or the connection.
func repeat(ctx context.Context, inList bool, request func() error) error {
	var delay time.Duration
	repeats := 0
	return retry.Do(ctx, func(int) time.Duration { return delay }, func(int) (again bool, err error) {
		delay, err = time.Second, request()
		if status, ok := errors.AsType[*statusError](err); ok {
			delay = min(cmp.Or(status.retryAfter, delay), maxRetryAfter)
			again = status.code == http.StatusTooManyRequests || status.code >= http.StatusInternalServerError && (inList || status.retryAfter > 0)
		} else {
			again = inList && err != nil && !errors.Is(err, errTooManyObjects)
		}
		repeats++
		return again && repeats <= maxRepeats, err
	})
}

type requester func(context.Context, url.Values) (*http.Response, error)

type listMetadata struct{ ResourceVersion, Continue string }

func readPage(ctx context.Context, request requester, token string, into map[objectID]*object) (listMetadata, error) {
	ctx, cancel := context.WithTimeout(ctx, pageTime)
	defer cancel()
	resp, err := request(ctx, url.Values{"limit": {strconv.Itoa(pageObjects)}, "continue": {token}})
	if err != nil {
		return listMetadata{}, err
	}
	defer resp.Body.Close()
	var page struct {
		Metadata listMetadata
		Items    []object
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxPageBytes)).Decode(&page); err != nil {
		return listMetadata{}, err
	}
	for _, o := range page.Items {
		o.Metadata.ResourceVersion, into[o.id()] = "", &o
	}
	if page.Metadata.ResourceVersion == "" {
		err = errors.New("the response is not a list of Kubernetes objects")
	} else if len(into) > maxObjects {
		err = errTooManyObjects
	}
	return page.Metadata, err
}

// watch applies the changes after a version until the server ends the response, and returns the last version.
func (w *watcher) watch(ctx context.Context, request requester, version string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, watchTime+requestTimeout)
	defer cancel()
	resp, err := request(ctx, url.Values{
		"watch": {"true"}, "resourceVersion": {version}, "allowWatchBookmarks": {"true"}, "timeoutSeconds": {strconv.Itoa(int(watchTime.Seconds()))},
	})
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if w.err != nil {
		w.update(func() { w.err = nil })
	}
	events := bufio.NewScanner(resp.Body)
	for events.Buffer(nil, maxEventBytes); events.Scan(); {
		if version, err = w.apply(events.Bytes()); err != nil {
			return "", err
		}
	}
	return version, events.Err()
}

// apply applies an event, and returns its version.
func (w *watcher) apply(line []byte) (version string, err error) {
	var event struct {
		Type   string
		Object json.RawMessage
	}
	if err := json.Unmarshal(line, &event); err != nil {
		return "", err
	}
	if event.Type == "ERROR" {
		var status struct{ Code int }
		if json.Unmarshal(event.Object, &status) == nil && status.Code == http.StatusGone {
			return "", errExpired
		}
		return "", fmt.Errorf("the watch failed: %.500s", event.Object)
	}
	o := &object{}
	if err := json.Unmarshal(event.Object, o); err != nil {
		return "", err
	}
	switch version, o.Metadata.ResourceVersion = o.Metadata.ResourceVersion, ""; {
	case event.Type == "DELETED":
		w.update(func() { delete(w.objects, o.id()) })
	case event.Type == "BOOKMARK" || reflect.DeepEqual(o, w.objects[o.id()]): // most changes concern other fields
	case len(w.objects) > maxObjects:
		return "", errTooManyObjects
	default:
		w.update(func() { w.objects[o.id()] = o })
	}
	return version, nil
}
