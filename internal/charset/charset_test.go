package charset

import (
	"bufio"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestNewReader(t *testing.T) {
	for _, c := range []struct{ stated, data, want, example string }{
		{data: "", want: ""},
		{data: "é", want: "é"},
		{data: "\xef\xbb\xbfé", want: "é"},
		{data: "\xff\xfe", want: ""},
		{data: "\xff\xfe\xe9\x00", want: "é"},
		{data: "\xfe\xff\x00\xe9", want: "é"},
		{data: "\xff\xfe\x00\x00\xe9\x00\x00\x00", want: "é"},
		{data: "\x00\x00\xfe\xff\x00\x00\x00\xe9", want: "é"},

		{stated: "latin1", data: "\xe9\x80", want: "é€"},
		{stated: "Win1251", data: "\xe6", want: "ж"},
		{stated: "cp850", data: "\x82", want: "é"},
		{stated: "shift_jis", data: "\x93\xfa", want: "日"},
		{stated: "utf-16le", data: "a\x00", want: "a"},
		{stated: "UTF_16BE", data: "\x00a", want: "a"},
		{stated: "utf-8", data: "a\x00", want: "a\x00"},

		// A mark overrides a stated encoding, and valid UTF-8 does not.
		{stated: "windows-1252", data: "\xef\xbb\xbfé", want: "é"},
		{stated: "utf-16le", data: "\xfe\xff\x00\xe9", want: "é"},
		{stated: "windows-1252", data: "é", want: "Ã©"},

		{data: "a\x00b\x00", example: "utf-16le"},
		{data: "\x00a\x00b", example: "utf-16be"},
		{data: "caf\xe9", example: "windows-1252"},
		{stated: "shift_jis", data: "a\x93", example: "windows-1252"},
		{stated: "iso-8859-2", data: "\x80", example: "windows-1252"},
	} {
		e, err := Find(c.stated)
		if err != nil {
			t.Fatal(err)
		}
		var text []byte
		r, err := NewReader(bufio.NewReader(iotest.OneByteReader(strings.NewReader(c.data))), e)
		if err == nil {
			if text, err = io.ReadAll(r); err == nil {
				err = e.Check(text)
			}
		}
		if c.example == "" && (err != nil || string(text) != c.want) || c.example != "" && (!errors.Is(err, ErrInvalid) || Example(err) != c.example) {
			t.Errorf("%q as %q: got %q and the error %v", c.data, c.stated, text, err)
		}
	}
}

func TestNewline(t *testing.T) {
	for name, want := range map[string]string{"": "\n", "shift_jis": "\n", "utf-16le": "\n\x00", "csUTF16": "\x00\n", "utf-32be": "\x00\x00\x00\n", "cp037": "\x25"} {
		if e, err := Find(name); err != nil || string(e.Newline()) != want {
			t.Errorf("%q: got %q and the error %v", name, e.Newline(), err)
		}
	}
}

func TestPostgreSQLDecoder(t *testing.T) {
	for _, c := range []struct{ name, data, want string }{
		{"LATIN1", "\xe9\x80", "é\u0080"},
		{"win-1252", "\xe9\x80", "é€"},
		{"SJIS", "\x93\xfa\x96\x7b", "日本"},
		{"WIN1252", "\x81", ""},
		{"SJIS", "\x93", ""},
	} {
		e, err := FindPostgreSQL(c.name)
		if err != nil {
			t.Fatal(err)
		}
		var text []byte
		for d, i := e.NewDecoder(), 0; i < len(c.data) && err == nil; i++ {
			text, err = d.Append(text, []byte{c.data[i]}, i == len(c.data)-1)
		}
		if string(text) != c.want || errors.Is(err, ErrInvalid) != (c.want == "") {
			t.Errorf("%q as %s: got %q and the error %v", c.data, c.name, text, err)
		}
	}
}
