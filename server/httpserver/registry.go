package httpserver

import (
	"net/http"
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/server/registry"
)

// authorizeRegistry authorizes a request to the schema registry. A subject has the privileges of the topic that it is named after, as
// clicks-value has those of clicks. Privileges on the registry's own table apply to all subjects.
func (s *Server) authorizeRegistry(r *http.Request) error {
	ctx, subject := r.Context(), r.PathValue("subject")
	topic := s.Auth.Relation(registry.TopicOf(subject))
	all := access.Object{Class: access.Relation, Name: internaltable.Registry, Kind: "table"}
	who, err := s.Auth.Who(ctx)
	if err != nil {
		return err
	}
	p := s.Applied.Policy()
	has := func(o access.Object, any access.Privilege) bool {
		held, _ := p.Privileges(who.Role, o)
		return held&any != 0
	}
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodPost && !strings.HasSuffix(r.Pattern, "/subjects/{subject}/versions") ||
		strings.Contains(r.Pattern, "/compatibility/")
	switch {
	case p.IsSuperuser(who):
		return nil
	case subject == "" && r.Pattern != "GET /subjects" && r.Pattern != "GET /schemas" && reads:
		return p.Standing(who) // a lookup by a record's schema ID, or a global setting
	case subject == "" && !reads:
		return p.Superuser(who, "a setting for all subjects")
	case reads:
		if has(all, access.Select) || subject != "" && has(topic, access.Select|access.Insert) {
			return p.Standing(who)
		}
		if subject == "" {
			return s.Auth.Check(ctx, access.Select, all)
		}
		return s.Auth.Check(ctx, access.Select, topic)
	case r.Method == http.MethodPost:
		unmade := s.Applied.Snapshot().ByName[topic.Name] == nil && has(access.Public, access.Create) // producers register a schema before they create its topic
		if has(all, access.Insert) || unmade {
			return p.Standing(who)
		}
		if underPolicies, _ := s.Auth.CheckAppend(ctx, s.Auth.Relation(topic.Name)); underPolicies {
			return nil
		}
		return s.Auth.Check(ctx, access.Insert, topic)
	}
	return p.Owns(who, topic)
}
