package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/sql/fileload"
)

const (
	// interruptPatience is how long an interrupted send waits for what is in flight.
	interruptPatience = 3 * time.Second
	// maxReported bounds how many malformed lines are reported one by one.
	maxReported = 1000
	// maxDeadReported bounds the same for records that don't decode: mostly all have the same cause.
	maxDeadReported = 20
)

// recordSource returns the records to send, as fileload.Reader does.
type recordSource interface {
	Next() (value []byte, line int64, err error)
}

var errInterrupted = errors.New("interrupted")

func (a *app) send(ctx context.Context, addr target, stream string, paths []string, o sendOptions) error {
	s := &sending{app: a, stream: stream, o: o, size: o.generate.events}
	err := s.start(ctx, addr, paths)
	if errors.Is(err, context.Canceled) && s.src == nil {
		return errors.New("interrupted; nothing was sent")
	}
	return err
}

func (s *sending) start(ctx context.Context, addr target, paths []string) error {
	o := s.o
	load, err := o.file.Options(nil)
	if err != nil {
		return usagef("%v", err)
	}
	load.IgnoreUnknown, load.KeepAmbiguous, load.Progress = o.ignoreUnknown, o.dead != deadReport, &s.progress
	load.Warn = func(text string) { s.warn("%s", text) }
	compression, err := parseCompression(o.compression)
	if err != nil {
		return err
	}
	if err := cmp.Or(o.validate(), o.proto.validate(o.file)); err != nil {
		return err
	}
	defer s.closeInputs()
	switch {
	case o.generate.what != "":
	case o.proto.delimited:
		err = s.openDelimited(paths)
	default:
		err = s.openInputs(paths)
	}
	if err != nil {
		return err
	}
	cl, err := connect(ctx, addr)
	if err != nil {
		return err
	}
	defer cl.Close()
	info, table, err := s.findStream(ctx, cl, load)
	if err != nil {
		return err
	}
	def := streamv1.FromPublic(info.Stream)
	s.begun, load.MaxRecord = time.Now(), info.MaxRecordBytes
	whole := ctx
	ctx, s.stop = context.WithCancel(ctx)
	defer s.stop()
	s.p, err = cl.Producer(ctx, s.stream, client.WithCompression(compression), client.WithTimeout(o.timeout),
		client.WithBatchBytes(int(o.batch)), client.WithLinger(o.linger), client.OnBatch(s.batchDone))
	if err != nil {
		return err
	}
	defer s.p.Abort()
	if o.generate.what != "" {
		if s.src, err = o.generate.source(def, &s.progress); err != nil {
			return err
		}
		return s.run(ctx)
	}
	if s.verifier, err = newVerifier(def, s.addDead); err != nil {
		return err
	}
	defer s.verifier.close()
	switch {
	case o.proto.delimited:
		s.src = &delimitedSource{in: bufio.NewReader(s.pipe), maxBytes: info.MaxRecordBytes}
		return s.run(ctx)
	case table != nil:
		s.reader, err = table.NewReader(whole, def)
	case s.readsPipe():
		s.reader, err = fileload.NewReader(ctx, s.files, def, load)
	default: // if the cluster stops accepting records, the rest of a file is still counted
		s.reader, err = fileload.NewReader(whole, s.files, def, load)
	}
	if err != nil {
		return err
	}
	defer s.reader.Close()
	s.src = s.reader
	return s.run(ctx)
}

// sending is one run of send.
type sending struct {
	app      *app
	stream   string
	o        sendOptions
	p        *client.Producer
	src      recordSource
	reader   *fileload.Reader // src, unless the records are generated
	verifier *verifier        // nil: the records decode
	begun    time.Time
	stop     context.CancelFunc // ends the reading

	files     []fileload.File
	pipe      io.Reader // of the last file that is one
	closers   []func()
	size      int64        // of the files in bytes, or the number of events to generate; 0 if it is unknown
	progress  atomic.Int64 // in the unit of size
	statement string       // that created the stream

	total    int64 // records read; of the sending goroutine only
	last     int64 // position of the last of them
	reported int
	acked    atomic.Int64
	tick     atomic.Uint64 // highest acknowledged

	mu       sync.Mutex
	parts    []string // the files and archive members so far, if there are several
	rejected lineSet
	lost     lineSet // not acknowledged
	dead     lineSet // appended, and don't decode
	cause    error   // of the first that was rejected by the cluster or not acknowledged
}

// batchDone takes in the outcome of a batch, whose tags are positions.
func (s *sending) batchDone(b client.BatchResult) {
	if b.Err == nil {
		for old := s.tick.Load(); b.First.Tick > old && !s.tick.CompareAndSwap(old, b.First.Tick); old = s.tick.Load() {
		}
		s.acked.Add(int64(b.Count))
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cause == nil {
		s.cause = b.Err
	}
	set := &s.rejected
	if kind := fault.KindOf(b.Err); kind == fault.Deadline || kind == fault.Canceled {
		set = &s.lost
		s.stop() // the cluster doesn't take them: no use in reading on
	}
	for _, line := range b.Tags {
		set.add(int64(line))
	}
}

// reject counts a line that isn't sent, and reports it.
func (s *sending) reject(line int64, err error) {
	s.mu.Lock()
	s.rejected.add(line)
	s.mu.Unlock()
	s.reported++
	s.tell(line, err, s.reported, maxReported, "more lines were rejected; they are listed at the end")
}

// addDead counts a record that is sent and doesn't decode, and reports it.
func (s *sending) addDead(line int64, why error) {
	s.mu.Lock()
	s.dead.add(line)
	n := int(s.dead.count)
	s.mu.Unlock()
	if s.o.dead != deadAccept {
		s.tell(line, fmt.Errorf("invalid record: %w", why), n, maxDeadReported, "more records are invalid; their lines are listed at the end")
	}
}

// tell reports what is wrong with a line, the n-th of its kind, if it is among the first.
func (s *sending) tell(line int64, err error, n, most int, more string) {
	switch {
	case n > most+1:
	case n > most:
		s.warn("%s", more)
	case s.o.asJSON:
		writeJSONLine(s.app.stderr, struct {
			File  string `json:"file,omitempty"`
			Line  int64  `json:"line"`
			Error string `json:"error"`
		}{s.fileOf(line), line & lineMask, err.Error()})
	default:
		s.warn("%s: %s", s.describe(line), err)
	}
}

func (s *sending) warn(format string, args ...any) {
	fmt.Fprintf(s.app.stderr, "millrace: %s\n", oneLine(fmt.Sprintf(format, args...)))
}

func (s *sending) run(ctx context.Context) error {
	report := s.startReport()
	readErr := s.readAll(ctx)
	interrupted := errors.Is(readErr, errInterrupted)
	if interrupted {
		readErr = nil
	}
	flush, cancel := context.WithCancel(context.WithoutCancel(ctx)) // the timeout bounds it
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(interruptPatience, cancel) })() // who is interrupted, also from here on, waits no longer than this
	gaveUp := interrupted && s.lostAny()
	s.p.Close(flush) // what fails is reported to batchDone
	if gaveUp && !s.readsPipe() {
		s.countRest()
	}
	if s.verifier != nil {
		s.verifier.close()
	}
	report()
	s.result()
	switch err := errors.Join(s.failures(), readErr); {
	case err != nil:
		return err
	case interrupted:
		return fmt.Errorf("interrupted after %s; later lines were not sent", s.describe(s.last))
	}
	return nil
}

func (s *sending) lostAny() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost.count > 0
}

// readAll sends everything that is read.
func (s *sending) readAll(ctx context.Context) error {
	pace := newPacer(s.o.rate)
	var bad *datafile.LineError
	for {
		value, line, err := s.next()
		switch {
		case err == nil:
		case errors.As(err, &bad):
			s.count(line)
			s.reject(line, bad)
			continue
		case errors.Is(err, io.EOF):
			return nil
		case ctx.Err() != nil:
			return errInterrupted
		default:
			return err
		}
		if s.verifier != nil && s.o.dead == deadReject {
			if why := s.verifier.check(value); why != nil {
				s.count(line)
				s.reject(line, why)
				continue
			}
		}
		if err = pace.wait(ctx); err == nil {
			err = s.p.SendTagged(ctx, nil, value, uint64(line))
		}
		if err != nil && errors.Is(err, fault.Of(fault.TooLarge)) {
			s.count(line)
			s.reject(line, err)
			continue
		}
		if ctx.Err() != nil {
			if err != nil { // not taken; it counts where the cluster is to blame
				s.leaveOut(line)
			} else {
				s.count(line)
			}
			return errInterrupted
		}
		if err != nil {
			return err
		}
		s.count(line)
		if s.verifier != nil && s.o.dead != deadReject {
			s.verifier.add(line, value)
		}
	}
}

func (s *sending) count(line int64) {
	s.total++
	s.last = line
}

// leaveOut counts a record that was read and not sent as not acknowledged, unless it was the user who ended the run.
func (s *sending) leaveOut(line int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lost.count > 0 {
		s.total++
		s.lost.add(line)
	}
}

// countRest reads on in a file after the cluster took no more, so that the result tells of all its records.
func (s *sending) countRest() {
	var bad *datafile.LineError
	for {
		_, line, err := s.next()
		switch {
		case errors.As(err, &bad):
			s.total++
			s.reject(line, bad)
		case err != nil:
			return
		default:
			s.leaveOut(line)
		}
	}
}
