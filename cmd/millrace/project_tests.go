package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/cmd/projectdir"
	"github.com/millrace/millrace/cmd/scenario"
)

// testOptions are the flags of millrace test.
type testOptions struct {
	rewrite    bool
	junit, run string
}

func (a *app) testCommand() *cobra.Command {
	var o testOptions
	c := &cobra.Command{
		Use:   "test [DIR]",
		Short: "Run the tests of a project, without a server",
		Long: `Run each .test file against a fresh copy of the project, inside this process. A test sends records,
moves the clock and the watermarks, and states the expected rows, changes and alerts. Sources,
sinks and receivers are not contacted. millrace init writes an example.`,
		Example: "  millrace test shop\n  millrace test shop --run orders --rewrite",
		Args:    cobra.MaximumNArgs(1),
		RunE:    func(c *cobra.Command, args []string) error { return a.runTests(c.Context(), directoryIn(args), o) },
	}
	c.Flags().BoolVar(&o.rewrite, "rewrite", false, "replace the expected output in the tests with the actual output")
	c.Flags().StringVar(&o.junit, "junit", "", "file to write the results to, as JUnit XML")
	c.Flags().StringVar(&o.run, "run", "", "run only the tests whose path contains this text")
	return c
}

func (a *app) runTests(ctx context.Context, dir string, o testOptions) error {
	var unset []string
	files, err := projectdir.Load(dir, func(name string) (string, bool) {
		value, ok := os.LookupEnv(name)
		if !ok && !slices.Contains(unset, name) {
			unset = append(unset, name)
		}
		return value, true // tests need no credentials
	})
	if err != nil {
		return err
	}
	paths, err := projectdir.Find(dir, projectdir.Test)
	if paths = slices.DeleteFunc(paths, func(file string) bool { return !strings.Contains(file, o.run) }); err != nil || len(paths) == 0 {
		return cmp.Or(err, fmt.Errorf("%s has no %s file to run", dir, projectdir.Test))
	}
	results, failed := make([]scenario.Result, len(paths)), 0
	var g errgroup.Group
	g.SetLimit(min(2*runtime.GOMAXPROCS(0), 8))
	for i, file := range paths {
		g.Go(func() error {
			results[i] = runTest(ctx, files, file, o.rewrite)
			return ctx.Err()
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for i, r := range results {
		status, details := "ok", r.Failures
		if r.Err != nil {
			status, details, failed = "ERROR", r.Err.Error()+"\n", failed+1
		} else if details != "" && o.rewrite {
			status, results[i].Failures = "rewrote", ""
		} else if details != "" {
			status, failed = "FAIL", failed+1
		}
		fmt.Fprintf(a.stdout, "%-7s %s (%v)\n%s", status, r.Path, r.Took.Round(time.Millisecond), details)
	}
	if o.junit != "" {
		report, encoding := scenario.JUnit(dir, results)
		err = cmp.Or(encoding, os.MkdirAll(filepath.Dir(o.junit), 0o777), os.WriteFile(o.junit, report, 0o666))
	}
	if failed > 0 && len(unset) > 0 {
		fmt.Fprintf(a.stdout, "These environment variables are not set, and were replaced by empty text: %s\n", strings.Join(unset, ", "))
	}
	if failed > 0 {
		return errors.Join(fmt.Errorf("%d of %d tests failed", failed, len(results)), err)
	}
	return err
}

func runTest(ctx context.Context, files projectdir.Files, file string, rewrite bool) scenario.Result {
	began, failures := time.Now(), ""
	var script *scenario.Script
	text, err := projectdir.ReadText(file)
	if err = cmp.Or(err, ctx.Err()); err == nil {
		script, err = scenario.Parse(file, text)
	}
	if err == nil {
		err = script.Run(ctx, files)
	}
	if err == nil {
		if failures = script.Failures(); rewrite && failures != "" {
			err = os.WriteFile(file, []byte(script.Rewritten()), 0o666)
		}
	}
	return scenario.Result{Path: file, Took: time.Since(began), Failures: failures, Err: err}
}
