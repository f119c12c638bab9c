package sso

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/millrace/millrace/internal/access"
)

// values returns the strings of a claim that is a string or an array of them.
func values(claim json.RawMessage) []string {
	var list jwt.Audience
	if json.Unmarshal(claim, &list) != nil {
		return nil
	}
	return list
}

// roleValues also returns the text of numbers and booleans, and the names of an object's members that are true or objects.
func roleValues(claim json.RawMessage) (out []string) {
	var members map[string]json.RawMessage
	if len(claim) == 0 || json.Unmarshal(claim, &members) == nil {
		for name, value := range members {
			if value[0] == '{' || string(value) == "true" {
				out = append(out, name)
			}
		}
		return out
	}
	var elements []json.RawMessage
	if json.Unmarshal(claim, &elements) != nil {
		elements = []json.RawMessage{claim}
	}
	for _, element := range elements {
		var text string
		if json.Unmarshal(element, &text) != nil {
			text = string(element)
		}
		out = append(out, text)
	}
	return out
}

// leftOut reports whether a token only refers to a claim: by section 5.6.2 of OpenID Connect Core, or by Entra ID's hasgroups.
func leftOut(user *access.User, claim string) bool {
	first, _, _ := strings.Cut(claim, ".")
	return user.Claim("_claim_names."+claim) != nil || user.Claim("_claim_names."+first) != nil || claim == "groups" && string(user.Claim("hasgroups")) == "true"
}

// malformedClaims names the registered claim that has a wrong type.
func malformedClaims(token *jwt.JSONWebToken) error {
	var all map[string]json.RawMessage
	_ = token.UnsafeClaimsWithoutVerification(&all) // the last message covers that
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if one, _ := json.Marshal(map[string]json.RawMessage{name: all[name]}); json.Unmarshal(one, new(jwt.Claims)) != nil {
			kind := "string"
			if name == "exp" || name == "nbf" || name == "iat" {
				kind = "number"
			}
			return refuse("the token's claim %q must be a %s", name, kind)
		}
	}
	return refuse("the token is malformed: its claims are not a JSON object")
}
