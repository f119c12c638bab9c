// Package fakes3 is an in-memory S3 server for tests that count requests and inject faults. It has one bucket, implements only what package objstore uses,
// and does not check signatures. Like a bucket with Object Lock, it requires the checksum of an upload. Package s3test provides a real server.
package fakes3

import (
	"bufio"
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/millrace/millrace/test/kit/s3test"
)

// Faults is how the server misbehaves.
type Faults struct {
	Delay time.Duration // before each request is handled
	Down  bool          // every request gets 503
	Hangs bool          // requests wait until the faults change
	// Forbidden maps "METHOD name" to the error code with which that request gets 403.
	Forbidden map[string]string
	// Read, if set, replaces the content that a GET returns; nil makes the object appear to be missing. It must not modify content.
	Read func(name string, content []byte) []byte
	// Stored, if set, is called between storing an object and responding.
	Stored func(name string)
}

// Server is a running server. It is safe for concurrent use.
type Server struct {
	// RangedReads and RangedBytes count the GET requests with a range, and the bytes that they return.
	RangedReads, RangedBytes atomic.Int64

	addr   string
	http   *http.Server
	faults atomic.Pointer[Faults]

	mu      sync.Mutex
	objects map[string][]byte
	spill   string // see SpillTo
}

// Start starts a server on an address of this machine.
func Start(host string) (*Server, error) {
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return nil, err
	}
	s := &Server{addr: l.Addr().String(), objects: map[string][]byte{}}
	s.Set(Faults{})
	s.http = &http.Server{Handler: s}
	go func() { _ = s.http.Serve(l) }() // ends with Close
	return s, nil
}

// Close stops the server.
func (s *Server) Close() { _ = s.http.Close() }

// URL returns the URL of an archive on the server.
func (s *Server) URL() string { return "s3://bucket?endpoint=http://" + s.addr }

// Env returns the NAME=value settings of a process that uses the server.
func Env() []string {
	return append(s3test.Isolation(), "AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test")
}

// SpillTo keeps new objects in mapped files in a directory, for histories that exceed the memory. Call it before the first request.
func (s *Server) SpillTo(dir string) { s.spill = dir }

// spilled returns content as a mapping that lasts as long as the process.
func (s *Server) spilled(content []byte) ([]byte, error) {
	if s.spill == "" || len(content) == 0 {
		return content, nil
	}
	f, err := os.CreateTemp(s.spill, "")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if _, err := f.Write(content); err != nil {
		return nil, err
	}
	return syscall.Mmap(int(f.Fd()), 0, len(content), syscall.PROT_READ, syscall.MAP_SHARED)
}

// Set replaces the faults.
func (s *Server) Set(f Faults) { s.faults.Store(&f) }

// Segments returns the names of the stored segments in order.
func (s *Server) Segments() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.objects)), func(name string) bool { return !strings.HasSuffix(name, ".segment") })
}

// Replace sets an object's content and returns the previous one. Nil stands for no object.
func (s *Server) Replace(name string, content []byte) (old []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old = s.objects[name]
	if s.objects[name] = content; content == nil {
		delete(s.objects, name)
	}
	return old
}

func fail(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	_, _ = io.WriteString(w, "<Error><Code>"+code+"</Code><Message>"+code+"</Message></Error>")
}

func checksum(body []byte) string {
	sum := md5.Sum(body)
	return base64.StdEncoding.EncodeToString(sum[:])
}

// ServeHTTP lets a test serve the bucket at a second address.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := readBody(r) // first, because the server notices a closed connection only after that
	for s.faults.Load().Hangs && r.Context().Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	f := s.faults.Load()
	time.Sleep(f.Delay)
	name := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/bucket"), "/")
	switch {
	case f.Down:
		fail(w, http.StatusServiceUnavailable, "SlowDown")
	case err != nil:
		fail(w, http.StatusBadRequest, "IncompleteBody")
	case f.Forbidden[r.Method+" "+name] != "":
		fail(w, http.StatusForbidden, f.Forbidden[r.Method+" "+name])
	case r.Method == http.MethodPut && r.Header.Get("Content-MD5") != checksum(body):
		fail(w, http.StatusBadRequest, "InvalidRequest")
	case r.Method == http.MethodPut:
		s.put(w, r, name, body, f)
	case r.Method == http.MethodDelete:
		s.Replace(name, nil)
		w.WriteHeader(http.StatusNoContent)
	case name == "":
		s.list(w, r.URL.Query().Get("prefix"))
	default:
		s.get(w, r, name, f)
	}
}

// readBody removes the framing of a streaming signature.
func readBody(r *http.Request) ([]byte, error) {
	if !strings.HasPrefix(r.Header.Get("X-Amz-Content-Sha256"), "STREAMING-") {
		return io.ReadAll(r.Body)
	}
	in, out := bufio.NewReader(r.Body), bytes.NewBuffer(make([]byte, 0, max(r.ContentLength, 0)+bytes.MinRead))
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return nil, err
		}
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		hex, _, _ := strings.Cut(line, ";")
		size, err := strconv.ParseInt(hex, 16, 64)
		if err != nil || size == 0 {
			_, _ = io.Copy(io.Discard, in)
			return out.Bytes(), err
		}
		if _, err := io.CopyN(out, in, size); err != nil {
			return nil, err
		}
	}
}

func (s *Server) put(w http.ResponseWriter, r *http.Request, name string, body []byte, f *Faults) {
	body, err := s.spilled(body)
	if err != nil {
		fail(w, http.StatusInternalServerError, "InternalError")
		return
	}
	s.mu.Lock()
	_, exists := s.objects[name]
	refused := exists && r.Header.Get("If-None-Match") != ""
	if !refused {
		s.objects[name] = body
	}
	s.mu.Unlock()
	if refused {
		fail(w, http.StatusPreconditionFailed, "PreconditionFailed")
	} else if f.Stored != nil {
		f.Stored(name)
	}
}

func (s *Server) get(w http.ResponseWriter, r *http.Request, name string, f *Faults) {
	s.mu.Lock()
	content := s.objects[name]
	s.mu.Unlock()
	if f.Read != nil && content != nil {
		content = f.Read(name, content)
	}
	if content == nil {
		fail(w, http.StatusNotFound, "NoSuchKey")
		return
	}
	if r.Header.Get("Range") != "" {
		w = rangeCounter{w, s}
	}
	http.ServeContent(w, r, name, time.Now(), bytes.NewReader(content))
}

// rangeCounter counts a response before it is sent, so that a test which has seen its effect also sees it counted.
type rangeCounter struct {
	http.ResponseWriter
	server *Server
}

func (c rangeCounter) WriteHeader(status int) {
	n, _ := strconv.ParseInt(c.Header().Get("Content-Length"), 10, 64)
	c.server.RangedReads.Add(1)
	c.server.RangedBytes.Add(n)
	c.ResponseWriter.WriteHeader(status)
}

func (s *Server) list(w http.ResponseWriter, prefix string) {
	type object struct {
		Key          string
		Size         int
		LastModified time.Time
	}
	var result struct {
		XMLName  xml.Name `xml:"ListBucketResult"`
		Contents []object
	}
	s.mu.Lock()
	for _, name := range slices.Sorted(maps.Keys(s.objects)) {
		if strings.HasPrefix(name, prefix) {
			result.Contents = append(result.Contents, object{name, len(s.objects[name]), time.Now().UTC()})
		}
	}
	s.mu.Unlock()
	_ = xml.NewEncoder(w).Encode(result) // the client may have gone
}
