package health

import (
	"fmt"
	"time"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Names of the problems of paused views. A view that a limit has paused is reported as ViewFailed.
const (
	ViewPaused      = "view_paused"
	ViewIncomplete  = "view_incomplete"
	InputIncomplete = "input_incomplete"
	RetentionHeld   = "retention_held"
)

// Paused is a view or alert that the catalog has paused.
type Paused struct {
	Name    string
	Alter   string // the beginning of a statement that alters it
	Group   string // the beginning of one that alters its resource group
	Pause   *internalv1.ViewPause
	Readers []string // the views over it, which are paused with it
}

// Hold is a stream whose retention waits for a view that is paused or has failed.
type Hold struct {
	Stream, View string
	Limit        time.Duration // 0: none
}

// Incomplete is a view that sets keys aside.
type Incomplete struct{ Name, Reason string }

// IncompleteReader is a sink, queue or share group whose rows come from an incomplete view. Its target or workers cannot be warned.
type IncompleteReader struct{ Kind, Name, View string }

func pauseProblems(f Facts) (out []Problem) {
	for _, v := range f.Paused {
		p := Problem{Name: ViewFailed, Object: v.Name, Severity: Critical, Text: fmt.Sprintf("view %s is paused: %s", v.Name, v.Pause.Reason), Advice: v.advice()}
		switch v.Pause.Cause {
		case internalv1.ViewPause_CAUSE_STATEMENT:
			p.Name, p.Severity = ViewPaused, Warning
		case internalv1.ViewPause_CAUSE_FAILURE:
			p.Text = fmt.Sprintf("view %s has failed: %s", v.Name, v.Pause.Reason)
		}
		if len(v.Readers) > 0 {
			p.Text += fmt.Sprintf("; the views over it are paused too (%s)", list(v.Readers))
		}
		if v.Pause.Released {
			p.Advice += "; it no longer holds its input, so it must be replaced or rebuilt if that has been removed"
		}
		out = append(out, p)
	}
	for _, h := range f.Holds {
		when := "when the disk is nearly full"
		if h.Limit > 0 {
			when = fmt.Sprintf("%v after it stopped, or %s", h.Limit, when)
		}
		out = append(out, Problem{Name: RetentionHeld, Object: h.Stream, Severity: Warning,
			Text:   fmt.Sprintf("the retention of stream %s waits for view %s, which is not running", h.Stream, h.View),
			Advice: "resume or drop the view; it releases the records by itself " + when})
	}
	for _, v := range f.Incomplete {
		out = append(out, Problem{Name: ViewIncomplete, Object: v.Name, Severity: Warning,
			Text:   fmt.Sprintf("the result of view %s is incomplete, because it has set keys aside: %s", v.Name, v.Reason),
			Advice: "SHOW VIEWS reports the latest such key; correct the query or exclude the key with CREATE OR REPLACE, or REBUILD the view once the key fits the limit"})
	}
	for _, r := range f.Downstream {
		out = append(out, Problem{Name: InputIncomplete, Object: r.Name, Severity: Warning,
			Text:   fmt.Sprintf("%s %s delivers an incomplete result, because view %s has set keys aside", r.Kind, r.Name, r.View),
			Advice: fmt.Sprintf("correct or rebuild view %s, as its problem %s advises; the missing changes are then delivered", r.View, ViewIncomplete)})
	}
	return out
}

func (v Paused) advice() string {
	switch v.Pause.Cause {
	case internalv1.ViewPause_CAUSE_MEMORY:
		return "correct the query with CREATE OR REPLACE, or raise --memory or the memory_share of its resource group; it then resumes automatically"
	case internalv1.ViewPause_CAUSE_LIMIT:
		return "correct the query with CREATE OR REPLACE; a view over tables also resumes automatically when their data is corrected"
	case internalv1.ViewPause_CAUSE_DISK_QUOTA:
		return fmt.Sprintf("drop views that SHOW USAGE lists, or raise the quota with %s SET (disk_quota = ...); it then resumes automatically", v.Group)
	case internalv1.ViewPause_CAUSE_DISK_LOW:
		return "drop the view, or free disk space; it then resumes automatically"
	case internalv1.ViewPause_CAUSE_CRASH:
		return fmt.Sprintf("correct the query with CREATE OR REPLACE, or try again with %s RESUME", v.Alter)
	case internalv1.ViewPause_CAUSE_FAILURE:
		return fmt.Sprintf("fix the cause, then run %s RESUME", v.Alter)
	}
	return fmt.Sprintf("run %s RESUME", v.Alter)
}
