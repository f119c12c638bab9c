package syntax

import (
	"strings"
)

// ProjectVerb is the first word of a statement about a project.
type ProjectVerb string

// The statements about a project.
const (
	DumpProject     ProjectVerb = "DUMP"
	PlanProject     ProjectVerb = "PLAN"
	ApplyProject    ProjectVerb = "APPLY"
	RehearseProject ProjectVerb = "REHEARSE"
)

// AllObjects in Project.AllowLoss stands for every object.
const AllObjects = "*"

// Project is DUMP PROJECT, PLAN | APPLY | REHEARSE PROJECT (FILE 'path' AS 'text', ...), or REHEARSE CREATE ....
type Project struct {
	Base
	Verb ProjectVerb
	// Files has the SQL by path. The statement after REHEARSE has the empty path, and keeps its position in the text.
	Files     map[string]string
	Schemas   []string // if not empty, the project covers only these
	Keep      bool     // objects that the files lack are not dropped
	AllowLoss []string // the objects that may lose data
	NoWait    bool     // APPLY returns when its job has started
	Only      []string // the views and alerts to rehearse; empty: all that change
	Last      int64    // how much history is rehearsed, in microseconds; 0: all
	MaxRows   int      // of a rehearsal, for each view or alert; 0: the default
}

// Tag returns the statement's command tag.
func (s *Project) Tag() string {
	if s.Verb == RehearseProject {
		return string(s.Verb)
	}
	return string(s.Verb) + " PROJECT"
}

// Blank replaces each character of a text with a space, except the ends of lines. What follows the result keeps its line and column.
func Blank(text string) string {
	return strings.Map(func(r rune) rune {
		if r == '\n' {
			return r
		}
		return ' '
	}, text)
}
