package hdfs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/colinmarc/hdfs/v2"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/files"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/objstore"
)

// store has its root at /. The library takes no context: each of its calls ends by its own timeouts.
type store struct {
	client   *hdfs.Client
	location location
}

// Vet implements files.Vetter.
func (s *store) Vet(ctx context.Context, folder string) error {
	if err := s.location.check(ctx); err != nil {
		return err
	}
	return s.checkReplicated("/" + folder)
}

// aside is what a file is called until it is whole. Readers pass over such names.
func aside(name string) string { return path.Join(path.Dir(name), "."+path.Base(name)+".writing") }

func (s *store) Put(ctx context.Context, name string, content []byte) error {
	return s.Upload(ctx, name, bytes.NewReader(content), int64(len(content)))
}

func (s *store) Upload(ctx context.Context, name string, content io.ReadSeeker, _ int64) error {
	name = "/" + name
	temp := aside(name)
	if err := s.client.Remove(temp); err != nil && !errors.Is(err, os.ErrNotExist) {
		return explain(err, temp)
	}
	if err := s.create(ctx, temp, content); err != nil {
		return err
	}
	return explain(s.client.Rename(temp, name), name)
}

func (s *store) create(ctx context.Context, name string, content io.Reader) error {
	if err := s.client.MkdirAll(path.Dir(name), 0o755); err != nil {
		return explain(err, path.Dir(name))
	}
	if err := s.checkReplicated(path.Dir(name)); err != nil {
		return err
	}
	w, err := s.client.Create(name)
	if err != nil {
		return explain(err, name)
	}
	if _, err = io.Copy(w, &untilDone{ctx, content}); err != nil {
		return explain(errors.Join(err, w.Abandon()), name)
	}
	return explain(closeWritten(ctx, w), name)
}

// closeWritten ends a file, for which the NameNode waits until its blocks have been reported.
func closeWritten(ctx context.Context, w *hdfs.FileWriter) error {
	for {
		err := w.Close()
		if !hdfs.IsErrReplicating(err) || ctx.Err() != nil {
			return err
		}
		time.Sleep(replicationPause)
	}
}

// replicationPause is the time between two attempts to close a file.
const replicationPause = 10 * time.Millisecond

// untilDone reads until a context ends, and reports progress.
type untilDone struct {
	ctx context.Context
	io.Reader
}

func (r *untilDone) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	connect.Advanced(r.ctx)
	return r.Reader.Read(p)
}

// Create is decided by the NameNode. What a crash leaves may be cut.
func (s *store) Create(ctx context.Context, name string, content []byte) error {
	err := s.create(ctx, "/"+name, strings.NewReader(string(content)))
	if errors.Is(err, os.ErrExist) {
		return objstore.ErrExists
	}
	return err
}

// tableLogs are the hidden directories by which a source recognizes a table, which it must not read as plain files.
var tableLogs = []string{"_delta_log", ".hoodie"}

func (s *store) List(ctx context.Context, folder string, fn func(objstore.Entry) error) error {
	return s.list(ctx, folder, false, fn)
}

// list skips a hidden directory that it may not read, such as the staging directory of another user's job.
func (s *store) list(ctx context.Context, folder string, hidden bool, fn func(objstore.Entry) error) error {
	found, err := s.client.ReadDir("/" + folder)
	if errors.Is(err, os.ErrNotExist) || hidden && errors.Is(err, os.ErrPermission) {
		return nil
	}
	if err != nil {
		if f, statErr := s.client.Stat("/" + folder); statErr == nil && !f.IsDir() {
			return nil
		}
		return explain(err, "/"+folder)
	}
	connect.Advanced(ctx)
	// By the whole name, in which a folder has a slash after it.
	key := func(f os.FileInfo) string {
		if f.IsDir() {
			return f.Name() + "/"
		}
		return f.Name()
	}
	slices.SortFunc(found, func(a, b os.FileInfo) int { return strings.Compare(key(a), key(b)) })
	for _, f := range found {
		if err := ctx.Err(); err != nil {
			return err
		}
		name := path.Join(folder, f.Name())
		if f.IsDir() {
			err = s.list(ctx, name, hidden || files.Hidden(f.Name()) && !slices.Contains(tableLogs, f.Name()), fn)
		} else {
			err = fn(entryOf(name, f))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func entryOf(name string, f os.FileInfo) objstore.Entry {
	return objstore.Entry{Name: name, Size: f.Size(), Modified: f.ModTime(), Version: fmt.Sprint(f.Size(), " ", f.ModTime().UnixMilli())}
}

func (s *store) Stat(ctx context.Context, name string) (objstore.Entry, error) {
	f, err := s.client.Stat("/" + name)
	if errors.Is(err, os.ErrNotExist) || err == nil && f.IsDir() {
		return objstore.Entry{}, objstore.ErrMissing
	}
	if err != nil {
		return objstore.Entry{}, explain(err, "/"+name)
	}
	connect.Advanced(ctx)
	return entryOf(name, f), nil
}

func (s *store) openFile(name string) (*hdfs.FileReader, error) {
	f, err := s.client.Open("/" + name)
	if errors.Is(err, os.ErrNotExist) {
		return nil, objstore.ErrMissing
	}
	if err != nil {
		return nil, explain(err, "/"+name)
	}
	if cell := cellSize(f.Stat()); cell > 0 && f.Stat().Size() > cell {
		f.Close() // nothing was read
		return nil, erasureCoded("/" + name)
	}
	return f, nil
}

func (s *store) ReadAt(ctx context.Context, name string, dst []byte, position int64) error {
	f, err := s.openFile(name)
	if err != nil {
		return err
	}
	defer f.Close()
	if f.Stat().Size() < position+int64(len(dst)) {
		return fmt.Errorf("/%s: %w", name, objstore.ErrShort)
	}
	if _, err := f.Seek(position, io.SeekStart); err != nil {
		return explain(err, "/"+name)
	}
	_, err = io.ReadFull(&untilDone{ctx, f}, dst)
	return explain(err, "/"+name)
}

func (s *store) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	f, err := s.openFile(name)
	if err != nil {
		return nil, err
	}
	return &reader{ctx, "/" + name, f}, nil
}

type reader struct {
	ctx  context.Context
	name string
	*hdfs.FileReader
}

func (r *reader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	connect.Advanced(r.ctx)
	n, err := r.FileReader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = explain(err, r.name)
	}
	return n, err
}

func (s *store) Delete(ctx context.Context, name string) error {
	if err := s.client.Remove("/" + name); err != nil && !errors.Is(err, os.ErrNotExist) {
		return explain(err, "/"+name)
	}
	connect.Advanced(ctx)
	return nil
}

func (s *store) URL(name string) string { return "hdfs://" + s.location.cluster() + "/" + name }

func (s *store) Close() error { return s.client.Close() }

// explain says what an error means: rights and names are the user's to mend, all else passes: a NameNode that starts is in safe mode, and one that is away doesn't answer.
func explain(err error, what string) error {
	var java hdfs.Error
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, os.ErrPermission):
		return fault.SQL(fault.Invalid, "42501", "HDFS rejected %s: %v", what, err)
	case errors.Is(err, os.ErrExist) || errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrInvalid):
		return fault.Wrap(fault.Invalid, err, "%s", what)
	case errors.As(err, &java):
		line, _, _ := strings.Cut(java.Message(), "\n")
		return connect.Outage(fmt.Errorf("%s", line), "%s", what)
	}
	return connect.Outage(err, "%s", what)
}
