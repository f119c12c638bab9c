package access

import "testing"

func TestKeyIdentifiesUserAcrossRequests(t *testing.T) {
	key := func(from, claims string) Key {
		return Identity{Role: 7, From: from, User: &User{Claims: []byte(claims)}, session: &Session{}}.Key()
	}
	if key("a", `{"sub":"ann"}`) != key("b", `{"sub":"ann"}`) {
		t.Error("two requests of one user have different keys")
	}
	if key("a", `{"sub":"ann"}`) == key("a", `{"sub":"bob"}`) {
		t.Error("two users of one role have the same key")
	}
}
