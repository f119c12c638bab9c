package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/millrace/millrace/record"
)

// With -format protobuf, each input has a message with a field for each column. Times are milliseconds in an int64, which is the cheapest form
// for Flink: it would read a Timestamp as a row.

func (in pipelineInput) messageName() string { return strings.ToUpper(in.name[:1]) + in.name[1:] }

// protoFile returns the .proto file of an input. The names of times end with timeSuffix.
func (in pipelineInput) protoFile(timeSuffix string) string {
	var fields strings.Builder
	for i, c := range in.columns {
		kind, name := "int64", c.Name
		switch c.Type {
		case record.Text:
			kind = "string"
		case record.TimestampTZ:
			name += timeSuffix
		}
		fmt.Fprintf(&fields, "%s %s = %d; ", kind, name, i+1)
	}
	return fmt.Sprintf(`syntax = "proto3"; package nexmark; option java_multiple_files = true; message %s { %s}`, in.messageName(), &fields)
}

// protobufOf returns the first row as a message of protoFile.
func protobufOf(rows *record.Delta) (message []byte) {
	for i := range rows.Cols {
		number, v := protowire.Number(i+1), rows.Cols[i].Value(0)
		if v.Type == record.TimestampTZ {
			v.Int /= 1000
		}
		if v.Type == record.Text {
			message = protowire.AppendBytes(protowire.AppendTag(message, number, protowire.BytesType), v.Bytes)
		} else {
			message = protowire.AppendVarint(protowire.AppendTag(message, number, protowire.VarintType), uint64(v.Int))
		}
	}
	return message
}

// withMessages adds the inputs' messages to the options of Millrace's streams.
func withMessages(setup string, inputs []pipelineInput) string {
	for _, in := range inputs {
		options := regexp.MustCompile(`(?s)CREATE STREAM ` + in.name + ` .*? WITH \(`)
		setup = options.ReplaceAllString(setup, "${0}time_unit = 'ms', proto = '"+in.protoFile("")+"', ")
	}
	return setup
}

// flinkTimeSuffix distinguishes a field of milliseconds from the column that Flink computes from it.
const flinkTimeSuffix = "Millis"

// flinkProtobufSource returns the statements that declare an input. The view has the same columns as the table of JSON.
func flinkProtobufSource(in pipelineInput, watermark, options string) string {
	var columns, names []string
	for _, c := range in.columns {
		if c.Type == record.TimestampTZ {
			columns = append(columns, fmt.Sprintf("`%[1]s%[2]s` BIGINT, `%[1]s` AS CAST(TO_TIMESTAMP_LTZ(`%[1]s%[2]s`, 3) AS TIMESTAMP(3))", c.Name, flinkTimeSuffix))
		} else {
			columns = append(columns, fmt.Sprintf("`%s` %s", c.Name, flinkTypes[c.Type]))
		}
		names = append(names, "`"+c.Name+"`")
	}
	return fmt.Sprintf("CREATE TEMPORARY TABLE %[1]s_messages (%[2]s%[3]s) WITH ('format' = 'protobuf', 'protobuf.message-class-name' = 'nexmark.%[4]s', "+
		"'protobuf.read-default-values' = 'true', %[5]s);\nCREATE TEMPORARY VIEW %[1]s AS SELECT %[6]s FROM %[1]s_messages;\n",
		in.name, strings.Join(columns, ", "), watermark, in.messageName(), options, strings.Join(names, ", "))
}

// protocPOM names the protoc that matches protobuf-java in flink_pom.xml.
const protocPOM = `<project><modelVersion>4.0.0</modelVersion><groupId>millrace</groupId><artifactId>bench-protoc</artifactId><version>1</version>
<dependencies><dependency><groupId>com.google.protobuf</groupId><artifactId>protoc</artifactId><version>4.36.2</version>
<type>exe</type><classifier>linux-%s</classifier></dependency></dependencies></project>`

// generateMessages writes the Java classes of the inputs' messages into dir, and returns their files.
func (b *bench) generateMessages(dir string, inputs []pipelineInput) ([]string, error) {
	protoc, err := b.mavenClasspath("bench-protoc", fmt.Appendf(nil, protocPOM, map[string]string{"amd64": "x86_64", "arm64": "aarch_64"}[runtime.GOARCH]))
	if err == nil {
		err = os.Chmod(protoc, 0o755)
	}
	if err != nil {
		return nil, err
	}
	var files []string
	for _, in := range inputs {
		files = append(files, filepath.Join(dir, in.name+"_event.proto"))
		if err := os.WriteFile(files[len(files)-1], []byte(in.protoFile(flinkTimeSuffix)), 0o644); err != nil {
			return nil, err
		}
	}
	if out, err := exec.CommandContext(b.ctx, protoc, slices.Concat([]string{"-I", dir, "--java_out", dir}, files)...).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("protoc: %w: %s", err, out)
	}
	return filepath.Glob(filepath.Join(dir, "nexmark", "*.java"))
}
