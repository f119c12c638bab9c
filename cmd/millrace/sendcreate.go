package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql/fileload"
)

// The statement that an unknown stream's error shows for a pipe is inferred from the bytes that arrive within these limits.
const (
	sampleBytes = 16 << 20
	sampleTime  = 2 * time.Second
)

// findStream describes the stream, and creates it if --create allows that. The table is nil unless this run created the stream.
func (s *sending) findStream(ctx context.Context, cl *client.Client, load fileload.Options) (client.StreamInfo, *fileload.Table, error) {
	if s.o.proto.file != "" {
		if err := s.applyProto(ctx, cl); err != nil {
			return client.StreamInfo{}, nil, err
		}
	}
	info, err := cl.Stream(ctx, s.stream)
	missing := fault.KindOf(err) == fault.NotFound && len(s.files) > 0
	switch {
	case missing && !s.o.create:
		return info, nil, s.suggestCreate(ctx, err, load)
	case err != nil && !missing:
		return info, nil, err
	case missing || len(s.files) > 1:
		if err := s.spool(ctx); err != nil {
			return info, nil, err
		}
	}
	if !missing {
		return info, nil, nil
	}
	table, err := fileload.Infer(ctx, s.files, load)
	if err != nil {
		return info, nil, err
	}
	statement := table.Statement(s.stream)
	if _, err := cl.Exec(ctx, statement); err != nil {
		if info, again := cl.Stream(ctx, s.stream); again == nil { // another command has created it meanwhile
			return info, nil, nil
		}
		return info, nil, fmt.Errorf("cannot create the stream: %w; the statement was: %s", err, statement)
	}
	for _, note := range table.Notes {
		s.warn("%s", note)
	}
	if s.statement = statement; !s.o.asJSON {
		fmt.Fprintf(s.app.stdout, "%s;\n", statement)
	}
	info, err = cl.Stream(ctx, s.stream)
	return info, table, err
}

// suggestCreate adds the statement that --create would run to the error of an unknown stream.
func (s *sending) suggestCreate(ctx context.Context, unknown error, load fileload.Options) error {
	files := s.files
	if len(files) == 1 && s.readsPipe() {
		sample := samplePipe(ctx, s.pipe)
		files = []fileload.File{fileload.Section(files[0].Name, bytes.NewReader(sample), int64(len(sample)))}
	} else if s.readsPipe() {
		return fmt.Errorf("%w\nadd --create to create it", unknown)
	}
	load.Warn = nil
	table, err := fileload.Infer(ctx, files, load)
	if errors.Is(err, fileload.ErrNoValues) {
		return unknown
	} else if err != nil {
		return fmt.Errorf("%w\n--create cannot infer its columns: %v", unknown, err)
	}
	return fmt.Errorf("%w\nadd --create to create it, or run: %s", unknown, table.Statement(s.stream))
}

// samplePipe returns the start of a pipe that may never end. It leaves a read behind, because the command is about to exit.
func samplePipe(ctx context.Context, pipe io.Reader) (sample []byte) {
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	chunks := make(chan []byte)
	go func() {
		defer close(chunks)
		for {
			chunk := make([]byte, 64<<10)
			n, err := pipe.Read(chunk)
			select {
			case chunks <- chunk[:n]:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
		}
	}()
	for len(sample) < sampleBytes && ctx.Err() == nil {
		select {
		case chunk, open := <-chunks:
			if !open && ctx.Err() == nil {
				return sample
			}
			sample = append(sample, chunk...)
		case <-ctx.Done():
		}
	}
	return sample[:bytes.LastIndexByte(sample, '\n')+1] // the last line may be incomplete
}
