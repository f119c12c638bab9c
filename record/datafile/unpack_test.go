package datafile

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"strings"
	"testing"
)

// TestArchives holds that the head of a tar archive isn't taken for a file's text, packed or not.
func TestArchives(t *testing.T) {
	const text = "id,name\n1,a\n"
	var plain, packed bytes.Buffer
	w := tar.NewWriter(&plain)
	if err := w.WriteHeader(&tar.Header{Name: "a.csv", Mode: 0o600, Size: int64(len(text))}); err != nil {
		t.Fatal(err)
	}
	w.Write([]byte(text)) //nolint:errcheck // Close tells
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	z := gzip.NewWriter(&packed)
	z.Write(plain.Bytes()) //nolint:errcheck // Close tells
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	for name, file := range map[string]*bytes.Buffer{"tar": &plain, "tar.gz": &packed} {
		if _, err := Unpack(file); err == nil || !strings.Contains(err.Error(), "tar archive") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
