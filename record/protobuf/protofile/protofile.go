// Package protofile compiles .proto files. It is separate from package protobuf so that programs which only decode records, such as those that use
// package client, do not link a compiler.
package protofile

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/protobuf"
)

// Compile compiles the file with a name, which files supplies together with its imports. The files google/protobuf/*, google/type/* and confluent/* are
// built in.
func Compile(name string, files protocompile.Resolver) (_ protoreflect.FileDescriptor, err error) {
	defer func() { // a defect of the compiler must not let a client's schema end the node
		if p := recover(); p != nil {
			err = fmt.Errorf("the protobuf compiler failed: %v", p)
		}
	}()
	compiler := protocompile.Compiler{MaxParallelism: 1, Resolver: protocompile.WithStandardImports(protocompile.ResolverFunc(
		func(path string) (protocompile.SearchResult, error) {
			found, err := files.FindFileByPath(path)
			if text, ok := builtinFile(path); ok && err != nil {
				return Source(text), nil
			}
			return found, err
		}))}
	out, err := compiler.Compile(context.Background(), name)
	if err != nil {
		return nil, err
	}
	return out[0], nil
}

// Source returns the text of a file as a resolver does.
func Source(text string) protocompile.SearchResult {
	return protocompile.SearchResult{Source: strings.NewReader(withMetaImport(text))}
}

// CompileText returns the FileDescriptorSet of a file that imports only built-in files. It never reads the disk. Errors are fault.Invalid.
func CompileText(text string) ([]byte, error) {
	const name = "schema.proto"
	return serialize(Compile(name, protocompile.ResolverFunc(func(path string) (protocompile.SearchResult, error) {
		if path != name {
			return protocompile.SearchResult{}, fmt.Errorf("%q cannot be imported here; use millrace send --proto, or the option descriptor", path)
		}
		return Source(text), nil
	})))
}

// FromOption returns the FileDescriptorSet that the option proto or descriptor stands for. The latter is in base64, or in hexadecimal after \x.
// Errors are fault.Invalid.
func FromOption(name, value string) (set []byte, err error) {
	if name == "proto" {
		return CompileText(value)
	}
	text := strings.Join(strings.Fields(value), "")
	if digits, ok := strings.CutPrefix(text, `\x`); ok {
		set, err = hex.DecodeString(digits)
	} else {
		set, err = base64.StdEncoding.DecodeString(text)
	}
	if err != nil {
		return nil, fault.SQL(fault.Invalid, "22023", `malformed %s; write base64, or \x and hexadecimal digits`, name)
	}
	_, err = protobuf.Parse(set)
	return set, err
}

// CompileFile returns the FileDescriptorSet of a file on the disk. Its imports are searched in importPaths, in its own directory, and in the directories above
// that. Errors are fault.Invalid.
func CompileFile(path string, importPaths []string) ([]byte, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	disk := &protocompile.SourceResolver{ImportPaths: append([]string(nil), importPaths...)}
	for dir, below := filepath.Dir(path), ""; dir != below; dir, below = filepath.Dir(dir), dir {
		disk.ImportPaths = append(disk.ImportPaths, dir)
	}
	name := filepath.Base(path)
	return serialize(Compile(name, protocompile.ResolverFunc(func(file string) (protocompile.SearchResult, error) {
		if file == name { // an import path may have another file with that name
			return (&protocompile.SourceResolver{}).FindFileByPath(path)
		}
		found, err := disk.FindFileByPath(file)
		if errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("the import %q was not found; name its root directory with --proto-path", file)
		}
		return found, err
	})))
}

func serialize(file protoreflect.FileDescriptor, err error) ([]byte, error) {
	if err != nil {
		return nil, fault.SQL(fault.Invalid, "22023", "invalid .proto file: %v", err)
	}
	return protobuf.Serialize(file)
}
