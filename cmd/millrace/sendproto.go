package main

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"slices"

	"github.com/spf13/pflag"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/protobuf"
	"github.com/millrace/millrace/record/protobuf/protofile"
	"github.com/millrace/millrace/sql/fileload"
	"github.com/millrace/millrace/sql/syntax"
)

// protoOptions are the flags of send for protobuf.
type protoOptions struct {
	file        string
	importPaths []string
	message     string
	key         string
	update      bool
	delimited   bool
}

func (o *protoOptions) register(f *pflag.FlagSet) {
	f.StringVar(&o.file, "proto", "", "a .proto file; the stream is created from it if it does not exist")
	f.StringArrayVar(&o.importPaths, "proto-path", nil, "with --proto, a directory to search for imports, before the file's own directory and those above it")
	f.StringVar(&o.message, "message", "", "with --proto, the message type of the records; the default is the file's first message")
	f.StringVar(&o.key, "key", "", "with --proto, the field that is the key of a new stream, such as rider.id")
	f.BoolVar(&o.update, "update-schema", false, "with --proto, give an existing stream this version of its message")
	f.BoolVar(&o.delimited, "delimited", false, "the input is binary records, each after its length as a varint")
}

func (o *protoOptions) validate(file fileload.Settings) error {
	if o.delimited && !reflect.ValueOf(file).IsZero() {
		return usagef("--delimited reads binary records, so flags for text files such as --format do not apply")
	}
	if o.file == "" && (o.message != "" || o.key != "" || o.update || o.importPaths != nil) {
		return usagef("--proto-path, --message, --key and --update-schema need --proto")
	}
	return nil
}

// applyProto creates the stream from the .proto file, or updates its message.
func (s *sending) applyProto(ctx context.Context, cl *client.Client) error {
	o := s.o.proto
	set, err := protofile.CompileFile(o.file, o.importPaths)
	if err != nil {
		return err
	}
	info, err := cl.Stream(ctx, s.stream)
	exists := err == nil
	if !exists && fault.KindOf(err) != fault.NotFound {
		return err
	}
	if exists && o.message == "" {
		o.message = info.Stream.Message
	}
	m, err := protobuf.Load(set, o.message)
	if err != nil {
		return err
	}
	if exists && o.key != "" && o.key != info.Stream.Key {
		return fmt.Errorf("%q exists, and its key is not %s; omit --key", s.stream, o.key)
	}
	statement := "CREATE STREAM IF NOT EXISTS " + syntax.Quoted(s.stream) + " WITH ("
	switch {
	case exists && o.update:
		statement = "ALTER TABLE " + syntax.Quoted(s.stream) + " SET ("
		if len(info.Stream.PrimaryKey) == 0 {
			statement = "ALTER STREAM " + syntax.Quoted(s.stream) + " SET ("
		}
	case exists && info.Stream.Message != m.Name():
		return fmt.Errorf("%q exists, and its records are not messages of type %s", s.stream, m.Name())
	case exists:
		return nil
	case o.key != "":
		statement += "key = " + syntax.LiteralText(o.key) + ", "
	}
	statement += "message = " + syntax.LiteralText(m.Name()) + ", descriptor = '"
	rows, err := cl.Query(ctx, statement+base64.StdEncoding.EncodeToString(set)+"')")
	if err != nil {
		return err
	}
	defer rows.Close()
	if rows.Next(); rows.Err() != nil { // reads the statement's completion
		return rows.Err()
	}
	if s.statement = statement + "...')"; !s.o.asJSON {
		fmt.Fprintf(s.app.stdout, "%s;\n", s.statement)
	}
	for _, notice := range rows.Notices() {
		s.warn("%s", notice)
	}
	return nil
}

// openDelimited opens the input of --delimited.
func (s *sending) openDelimited(paths []string) error {
	if len(paths) > 1 {
		return usagef("--delimited reads one file; concatenate several with cat")
	}
	if s.pipe = s.app.stdin; len(paths) == 0 || paths[0] == "-" {
		return nil
	}
	f, err := os.Open(paths[0])
	if err != nil {
		return usagef("%v", err)
	}
	s.pipe, s.closers = f, append(s.closers, func() { f.Close() })
	return nil
}

// delimitedSource reads records that each follow their length, as the protobuf libraries write a sequence of messages. It counts records as lines.
type delimitedSource struct {
	in       *bufio.Reader
	maxBytes int
	count    int64
	buf      []byte
}

func (d *delimitedSource) Next() ([]byte, int64, error) {
	d.count++
	size, err := binary.ReadUvarint(d.in)
	switch {
	case errors.Is(err, io.EOF):
		return nil, 0, io.EOF
	case err == nil && size > uint64(d.maxBytes):
		err = fmt.Errorf("its length is %d bytes, and the limit is %d", size, d.maxBytes)
	case err == nil:
		d.buf = slices.Grow(d.buf[:0], int(size))[:size]
		_, err = io.ReadFull(d.in, d.buf)
	}
	if err != nil { // %v, because the caller takes io.EOF for a complete input
		return nil, 0, fmt.Errorf("record %d cannot be read: %v; with --delimited, each record must follow its length as a varint", d.count, err)
	}
	return d.buf, d.count, nil
}
