package show

import (
	"context"
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/result"
)

// Subjects is the schema registry.
type Subjects interface {
	// Versions returns the versions of a subject, or of all subjects if it is empty, ordered by subject and version.
	Versions(ctx context.Context, subject string) ([]SchemaVersion, error)
	// Relations returns the topic that a subject is named after, and the table of all subjects. Privileges on either apply to the subject.
	Relations(subject string) (topic, table string)
}

// SchemaVersion is a version of a subject.
type SchemaVersion struct {
	Subject             string
	Version, ID         int
	Type, Text          string
	References          []string // subjects
	Compatibility, Mode string
}

var (
	subjectsFields = record.Schema{
		result.Text("subject"), result.Text("type"), result.BigInt("version"), result.BigInt("id"), result.BigInt("versions"), result.Text("compatibility"), result.Text("mode"),
	}
	subjectFields = record.Schema{result.BigInt("version"), result.BigInt("id"), result.Text("type"), result.Text("refers_to"), result.Text("schema")}
)

// mayReadSubject applies the rule of the registry's API: SELECT or INSERT on the topic, or SELECT on the table of all subjects.
func (ex *Executor) mayReadSubject(subject string) error {
	topic, table := ex.lists.Subjects.Relations(subject)
	p, who := ex.catalog.Policy(), ex.auth.Current()
	on := access.Object{Class: access.Relation, Name: topic, Kind: "topic"}
	onTopic, _ := p.Privileges(who.Role, on)
	onAll, _ := p.Privileges(who.Role, access.Object{Class: access.Relation, Name: table})
	if onTopic&(access.Select|access.Insert) != 0 || onAll&access.Select != 0 {
		return nil
	}
	return p.Check(who, access.Select, on)
}

// showSubjects lists the subjects that the role may read, each with its latest version.
func (ex *Executor) showSubjects(ctx context.Context) (*result.Table, error) {
	all, err := ex.lists.Subjects.Versions(ctx, "")
	if err != nil {
		return nil, err
	}
	t, first := result.NewTable(subjectsFields...), 0
	for i, v := range all {
		if i+1 < len(all) && all[i+1].Subject == v.Subject {
			continue
		}
		if ex.mayReadSubject(v.Subject) == nil {
			t.Add(v.Subject, v.Type, int64(v.Version), int64(v.ID), int64(i+1-first), v.Compatibility, v.Mode)
		}
		first = i + 1
	}
	return t, nil
}

// showSubject lists the versions of a subject.
func (ex *Executor) showSubject(ctx context.Context, name string) (*result.Table, error) {
	if err := ex.mayReadSubject(name); err != nil {
		return nil, err
	}
	all, err := ex.lists.Subjects.Versions(ctx, name)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, fault.SQL(fault.NotFound, "42704", "subject %q does not exist; SHOW SUBJECTS lists them", name)
	}
	t := result.NewTable(subjectFields...)
	for _, v := range all {
		t.Add(int64(v.Version), int64(v.ID), v.Type, result.OrNull(strings.Join(v.References, ", ")), v.Text)
	}
	return t, nil
}
