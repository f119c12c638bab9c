package protofile

import (
	_ "embed"
	"fmt"
	"path"
	"regexp"
	"strings"
)

//go:embed builtin.txt
var builtinFiles string

// builtinFile returns the text of a protobuf file that any schema may import.
func builtinFile(name string) (string, bool) {
	_, rest, ok := strings.Cut(builtinFiles, "\nfile "+name+"\n")
	if !ok {
		return "", false
	}
	body, _, _ := strings.Cut(rest, "\nfile ")
	return fmt.Sprintf("syntax = \"proto3\";\npackage %s;\n%s", strings.ReplaceAll(path.Dir(name), "/", "."), body), true
}

const metaFile = "confluent/meta.proto"

var metaOption = regexp.MustCompile(`\(\s*\.?confluent\.\w+_meta\s*\)`)

// withMetaImport adds the import for Confluent's options, which its registry does not require. At the end, it leaves line numbers in errors unchanged.
func withMetaImport(text string) string {
	if strings.Contains(text, metaFile) || !metaOption.MatchString(text) {
		return text
	}
	return text + "\nimport \"" + metaFile + "\";\n"
}
