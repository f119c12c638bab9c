package protofile

import (
	"fmt"
	"strings"
	"testing"
)

func TestBuiltinFilesCompile(t *testing.T) {
	files := strings.Split(builtinFiles, "\nfile ")[1:]
	if len(files) < 20 {
		t.Fatalf("%d built-in files", len(files))
	}
	for _, file := range files {
		name, _, _ := strings.Cut(file, "\n")
		if _, err := CompileText(fmt.Sprintf(`syntax = "proto3"; import %q;`, name)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
