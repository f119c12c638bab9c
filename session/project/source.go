package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// source is a statement of a project's file.
type source struct {
	file    string
	before  string // the text of the file before the statement
	text    string
	parsed  syntax.Statement
	defines object // without an ID; the zero value for a statement that creates nothing
}

// place returns the file and the line of the statement. s may be nil.
func (s *source) place() string {
	if s == nil {
		return ""
	}
	return fmt.Sprintf("%s:%d", s.file, strings.Count(s.before, "\n")+1)
}

// locate returns an error in the statement's text with its place in the file.
func (s *source) locate(err error) error {
	f, ok := errors.AsType[*fault.Error](err)
	if !ok || f.Place == nil {
		return s.blame(err)
	}
	characters := []rune(s.text)
	before := s.before + string(characters[:min(max(f.Place.Char-1, 0), len(characters))])
	if s.file == "" {
		return (&syntax.Source{Text: s.before + s.text}).Fail(len(before), f.GetSQLState(), f.Place.Hint, "%s", f.Place.Message)
	}
	line, column := strings.Count(before, "\n")+1, utf8.RuneCountInString(before[strings.LastIndexByte(before, '\n')+1:])+1
	return reworded(err, fmt.Sprintf("%s:%d:%d: %s", s.file, line, column, withoutPlace(err)))
}

// blame returns an error about the statement as a whole, or about one that was generated from it. s may be nil.
func (s *source) blame(err error) error {
	if _, again := errors.AsType[*obstacle](err); again || err == nil || s == nil || s.file == "" {
		return err
	}
	return reworded(err, s.place()+": "+withoutPlace(err))
}

func withoutPlace(err error) string {
	if f, ok := errors.AsType[*fault.Error](err); ok && f.Place != nil {
		return strings.TrimSuffix(f.Place.Message+"; "+f.Place.Hint, "; ")
	}
	return err.Error()
}

// reworded returns an error with the kind and the codes of err.
func reworded(err error, message string) *fault.Error {
	out := &fault.Error{Kind: fault.KindOf(err), Message: message}
	if f, ok := errors.AsType[*fault.Error](err); ok {
		out.Reason, out.SQLState, out.On = f.Reason, f.SQLState, f.On
	}
	return out
}

// parse returns the statements of all files.
func (ex *Executor) parse(files map[string]string) (all []*source, _ error) {
	for _, file := range slices.Sorted(maps.Keys(files)) {
		text := files[file]
		spans, err := parser.Split(text)
		if err != nil {
			return nil, (&source{file: file, text: text}).locate(err)
		}
		for _, span := range spans {
			s := &source{file: file, before: text[:span.From], text: text[span.From:span.To]}
			if external := isExternal.FindStringSubmatch(s.text); external != nil && ex.Offline {
				continue
			} else if external != nil && strings.EqualFold(external[2], "receiver") {
				s.text = strings.NewReplacer(syntax.Masked+"'", kept+"'", syntax.Masked+",", kept+",").Replace(s.text)
			}
			if err := s.parse(); err != nil {
				return nil, s.locate(err)
			}
			all = append(all, s)
		}
	}
	return all, nil
}

// isExternal matches the statements that tests leave out. They may lack their credentials, and then cannot be parsed.
var isExternal = regexp.MustCompile(`(?i)^CREATE\s+(OR\s+REPLACE\s+)?(SECRET|CONNECTION|SINK|RECEIVER)\b`)

func (s *source) parse() error {
	parsed, err := (&parser.Parser{Known: func(string) bool { return true }}).Parse(s.text)
	if err != nil {
		return err
	}
	s.parsed = parsed[0]
	if s.defines.kind, s.defines.name, _ = describe(s.parsed); s.defines.kind != "" {
		return nil
	}
	if accessRank(s.parsed) > 0 {
		if st, ok := s.parsed.(*syntax.CreateRole); ok {
			s.defines = object{kind: objectRole, name: st.Name}
		} else if st, ok := s.parsed.(*syntax.ChangeResourceGroup); ok && st.Verb == "CREATE" {
			s.defines = object{kind: objectGroup, name: st.Name}
		}
		return checkAccessStatement(s.parsed)
	}
	switch st := s.parsed.(type) {
	case *syntax.Comment, *syntax.CommentFunction, *syntax.AlterColumns, *syntax.Provided, *syntax.Rename:
		return nil
	case *syntax.AlterSequence:
		if !st.Restart {
			return nil
		}
	case *syntax.Insert:
		if st.Query == nil {
			return nil
		}
	}
	return fault.SQL(fault.Unsupported, "0A000", "a project cannot contain this %s statement; it describes objects and the access to them, so run it with millrace sql",
		authz.StatementTag(s.parsed))
}

// describe returns the object that a statement defines, if any. replace points to its OR REPLACE, and is nil if the statement has no such clause.
func describe(st syntax.Statement) (kind syntax.ObjectKind, name string, replace *bool) {
	switch st := st.(type) {
	case *syntax.CreateSchema:
		if st.Owner == nil {
			return syntax.ObjectSchema, st.Name, nil
		}
	case *syntax.CreateSecret:
		return syntax.ObjectSecret, st.Name, &st.Replace
	case *syntax.CreateConnection:
		return syntax.ObjectConnection, st.Name, &st.Replace
	case *syntax.CreateReceiver:
		return syntax.ObjectReceiver, st.Name, &st.Replace
	case *syntax.CreateEnum:
		return syntax.ObjectType, st.Name, nil
	case *syntax.CreateDomain:
		return syntax.ObjectDomain, st.Name, nil
	case *syntax.CreateSequence:
		return syntax.ObjectSequence, st.Name, nil
	case *syntax.CreateFunction:
		return syntax.ObjectFunction, st.Signature(), &st.Replace
	case *syntax.CreateStream:
		return syntax.ObjectStream, st.Name, nil
	case *syntax.CreateTable:
		return syntax.ObjectTable, st.Name, nil
	case *syntax.CreatePlainView:
		return syntax.ObjectPlainView, st.Name, &st.Replace
	case *syntax.CreateView:
		return syntax.ObjectView, st.Name, &st.Replace
	case *syntax.CreateAlert:
		return syntax.ObjectAlert, st.Name, &st.Replace
	case *syntax.CreateIndex:
		return syntax.ObjectIndex, st.Name, nil
	case *syntax.CreateQueue:
		return syntax.ObjectQueue, st.Name, nil
	case *syntax.CreateSink:
		return syntax.ObjectSink, st.Name, nil
	case *syntax.CreateRules:
		return objectRules, st.Name, &st.Replace
	case *syntax.CreateDashboard:
		return syntax.ObjectDashboard, st.Name, &st.Replace
	}
	return "", "", nil
}

// statement is a statement that applies a part of a project.
type statement struct {
	text string
	from *source // the statement itself, or the one that it was generated for; may be nil
	// batch is set instead of text for access statements that take effect together.
	batch []statement
}

// run runs a statement. A definition replaces an existing object if its kind allows that.
func (ex *Executor) run(ctx context.Context, s Session, st statement) error {
	if st.batch != nil {
		return ex.runBatch(ctx, st.batch)
	}
	parsed, err := s.Parse(st.text)
	if err == nil {
		err = ex.adapt(parsed[0])
	}
	if err == nil {
		_, err = s.RunNested(ctx, parsed[0], result.Discard)
	}
	if st.from != nil && st.text == st.from.text {
		return st.from.locate(err)
	}
	return st.from.blame(err)
}

func (ex *Executor) adapt(st syntax.Statement) error {
	if _, _, replace := describe(st); replace != nil {
		*replace = true
	}
	switch st := st.(type) {
	case *syntax.CreateSecret:
		st.IfNotExists = false
	case *syntax.CreateConnection:
		st.IfNotExists = false
	case *syntax.CreateDashboard:
		st.IfNotExists = false
	case *syntax.CreateReceiver:
		st.IfNotExists = false
		return cmp.Or(ex.owns(ex.Catalog.Snapshot(), object{kind: syntax.ObjectReceiver}), unmask(st, ex.Catalog.Snapshot().Receiver(st.Name)))
	}
	if ex.Offline {
		return disconnect(st)
	}
	return nil
}

// disconnect removes from a definition what refers to other systems.
func disconnect(st syntax.Statement) error {
	switch st := st.(type) {
	case *syntax.CreateTable:
		return disconnect(&st.CreateStream)
	case *syntax.CreateStream:
		if st.Connector != nil && !st.Declared() {
			return fault.New(fault.Invalid, "a test cannot get the columns of %q from its source; declare them", st.Name)
		}
		st.Connector, st.WatermarkMarkers = nil, true
	case *syntax.CreateAlert:
		st.Notify = nil
	case *syntax.CreateRules:
		st.Notify = nil
	}
	return nil
}

// kept stands for syntax.Masked, which the parser rejects.
const kept = "*~*"

// unmask replaces the masked credentials of a receiver with those of the existing one, which may be nil. They must keep their destination.
func unmask(st *syntax.CreateReceiver, old *internalv1.ReceiverDef) error {
	missing := func(option string) error {
		return fault.New(fault.Invalid, "option %s of receiver %q is masked, and the cluster has no such receiver to take it from; "+
			"write %[1]s = :'NAME', and set the environment variable NAME", option, st.Name)
	}
	for i, url := range st.URLs {
		if !strings.HasSuffix(url, kept) {
			continue
		}
		if i >= len(old.GetUrls()) || syntax.ShownURL(old.Type, old.Urls[i]) != strings.TrimSuffix(url, kept)+syntax.Masked {
			return missing("url")
		}
		st.URLs[i] = old.Urls[i]
	}
	for _, option := range slices.Sorted(maps.Keys(st.Options)) {
		if !strings.Contains(st.Options[option], kept) {
			continue
		}
		if st.Options[option] = old.GetOptions()[option]; st.Options[option] == "" || !slices.Equal(st.URLs, old.Urls) {
			return missing(option)
		}
	}
	return nil
}
