package amqp

import (
	"cmp"
	"encoding/hex"
	"strings"
	"testing"

	"github.com/millrace/millrace/connect"
)

func TestTypesThatTheLibraryLacks(t *testing.T) {
	for value, want := range map[string]string{
		"c1 09 02 a1 01 63 73 000000e9":       `{"c":"é"}`,
		"e0 0a 02 73 00000061 00000062":       `["a","b"]`,
		"e0 06 01 c0 03 01 54 07":             `[[7]]`,
		"74 318004d2":                         "12.34",
		"74 6cb8967f":                         "9999999",
		"74 f8000000":                         "-Infinity",
		"84 b1a000000000000f":                 "-1.5",
		"94 30420000000000000000000000000007": "70",
		"73 00":                               "",
		"c0 02 05 40":                         "",
	} {
		encoded, err := hex.DecodeString("005377" + strings.ReplaceAll(value, " ", ""))
		if err != nil {
			t.Fatal(err)
		}
		// A message that cannot be decoded is kept as it is.
		if r := Record(&connect.SourceSpec{}, encoded, nil); (r.Invalid != nil) != (want == "") || string(r.Value) != cmp.Or(want, string(encoded)) {
			t.Errorf("%s: got %q (%v), want %q", value, r.Value, r.Invalid, want)
		}
	}
}
