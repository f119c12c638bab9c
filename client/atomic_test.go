package client

import (
	"slices"
	"testing"
)

// A function's body has semicolons that end nothing.
func TestSplitAtomic(t *testing.T) {
	t.Parallel()
	for text, want := range map[string][]string{
		"CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT 1; END; SELECT 2;":                                 {"CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT 1; END", "SELECT 2"},
		"create or replace function f() returns int begin atomic select case when true then 1 end; end; begin;": {"create or replace function f() returns int begin atomic select case when true then 1 end; end", "begin"},
		"BEGIN; SELECT 1; END;":                             {"BEGIN", "SELECT 1", "END"},
		"SELECT 1 AS begin, 2 AS atomic; SELECT 'x;y';":     {"SELECT 1 AS begin, 2 AS atomic", "SELECT 'x;y'"},
		"CREATE FUNCTION f() RETURNS int RETURN 1; COMMIT;": {"CREATE FUNCTION f() RETURNS int RETURN 1", "COMMIT"},
	} {
		list, rest := Split(text)
		var got []string
		for _, s := range list {
			got = append(got, s.Text)
		}
		if !slices.Equal(got, want) || rest != "" {
			t.Errorf("%s\n%q and %q, want %q", text, got, rest, want)
		}
	}
	if list, rest := Split("CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT 1;"); len(list) > 0 || rest == "" {
		t.Errorf("the statement ends within the function's body: %v", list)
	}
}
