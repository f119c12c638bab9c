package console

import "testing"

func TestInstanceLabel(t *testing.T) {
	for key, want := range map[string]string{
		`{}`: "full",
		`{"zone":"a \"b\"","id":9007199254740993,"owner":null}`: `full: zone = a "b", id = 9007199254740993, owner = NULL`,
		`{"labels":{"job":"api","port":"80"},"ids":[1,2]}`:      "full: job = api, port = 80, ids = [1,2]",
	} {
		if got := instanceLabel("full", key); got != want {
			t.Errorf("%s: got %q, want %q", key, got, want)
		}
	}
}
