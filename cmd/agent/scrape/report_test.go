package scrape

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestErrorLabelBoundsSeries(t *testing.T) {
	var l errorLabel
	for port := range 100 {
		if got := l.of(fmt.Errorf("read tcp [::1]:%d->[::1]:9100: reset", port)); got != "read tcp [::1]:9100: reset" {
			t.Fatal(got)
		}
	}
	if got := l.of(errors.New("\xff" + strings.Repeat("é", maxErrorBytes))); len(got) > maxErrorBytes+8 || !strings.Contains(got, "é") || !utf8.ValidString(got) {
		t.Errorf("a long error became %q", got)
	}
	texts := map[string]bool{}
	for i := range 1000 {
		if texts[l.of(fmt.Errorf("attempt %d", i))] = true; l.of(nil) != "" {
			t.Fatal("a success has an error")
		}
	}
	if len(texts) != errorBurst-2 || texts[""] {
		t.Errorf("changing errors became %v", texts)
	}
}
