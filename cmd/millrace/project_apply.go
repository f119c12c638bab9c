package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/session/ddl"
	"github.com/millrace/millrace/session/project"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

func (a *app) planCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "plan [DIR]",
		Short: "Show what applying a project would change",
		Long: `Compare the SQL files in a directory with the cluster. The plan lists what would be created, altered,
rebuilt or dropped, how much input each view reads, and what would be lost. It changes nothing.`,
		Example: "  millrace plan shop",
		Args:    cobra.MaximumNArgs(1),
	}
	o := addProjectFlags(c)
	check := c.Flags().Bool("check", false, "fail unless the plan is empty")
	failOnLoss := c.Flags().Bool("fail-on-loss", false, "exit with status 3 if apply would refuse the plan because it loses data")
	allowed := allowDataLossFlag(c, "with --fail-on-loss, allow")
	c.RunE = func(c *cobra.Command, args []string) error {
		if *allowed != "" && !*failOnLoss {
			return usagef("--allow-data-loss requires --fail-on-loss")
		}
		return a.withProject(c.Context(), directoryIn(args), o, func(p *openProject) error {
			changes, err := p.do(c.Context(), syntax.PlanProject, nil)
			if err != nil {
				return err
			}
			if *failOnLoss && losesMoreThan(changes.rows, *allowed) {
				err = lossError(lossAdvice(changes.rows))
			} else if *check && len(changes.rows) > 0 {
				err = errors.New("the cluster differs from the project")
			}
			return cmp.Or(p.print(changes, printPlan), err)
		})
	}
	return c
}

func allowDataLossFlag(c *cobra.Command, usagePrefix string) *string {
	allowed := c.Flags().String("allow-data-loss", "", usagePrefix+" changes that lose data: all, or with =NAME,... those of some objects")
	c.Flags().Lookup("allow-data-loss").NoOptDefVal = syntax.AllObjects
	return allowed
}

// lossError ends the command with exitLoss.
type lossError string

func (e lossError) Error() string { return string(e) }

// losesMoreThan reports whether a plan has a loss that a value of --allow-data-loss does not cover.
func losesMoreThan(changes []map[string]string, allowed string) bool {
	names := parser.SplitObjectNames(allowed)
	return !slices.Contains(names, syntax.AllObjects) && slices.ContainsFunc(changes, func(c map[string]string) bool {
		return c["loss"] != "" && !slices.Contains(names, c["name"])
	})
}

func printPlan(out io.Writer, changes []map[string]string) {
	var losing []string
	for _, c := range changes {
		heading := fmt.Sprintf("%-8s %s %s", c["action"], c["kind"], c["name"])
		if c["source"] != "" {
			heading += " (" + c["source"] + ")"
		}
		lines := []string{printable(heading)}
		if c["detail"] != "" {
			lines = append(lines, printable(c["detail"]))
		}
		if size, err := strconv.ParseUint(c["input_bytes"], 10, 64); err == nil && (c["input_rows"] != "0" || c["action"] != "create") {
			lines = append(lines, fmt.Sprintf("reads %s rows (%s)", c["input_rows"], stats.SizeText(size)))
		}
		if c["loss"] != "" {
			lines, losing = append(lines, "LOSES "+printable(c["loss"])), append(losing, printable(c["name"]))
		}
		fmt.Fprintln(out, strings.Join(lines, "\n         "))
	}
	if len(changes) == 0 {
		fmt.Fprintln(out, "No changes.")
	} else if len(losing) > 0 {
		fmt.Fprintf(out, "This plan loses data in: %s\n", strings.Join(losing, ", "))
	}
}

func (a *app) applyCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "apply [DIR]",
		Short: "Make the cluster agree with a project",
		Long: `Carry out the plan of a project as a job. New and changed views are built beside the old ones, and all
switch at one tick. The job continues if this command or a node stops; CANCEL JOB ends it.`,
		Example: "  millrace apply shop\n  millrace apply shop --allow-data-loss=old_orders",
		Args:    cobra.MaximumNArgs(1),
	}
	o := addProjectFlags(c)
	allowed := allowDataLossFlag(c, "allow")
	detach := c.Flags().Bool("detach", false, "return when the job has started")
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.withProject(c.Context(), directoryIn(args), o, func(p *openProject) error { return p.apply(c.Context(), *allowed, *detach) })
	}
	return c
}

func (p *openProject) apply(ctx context.Context, allowed string, detach bool) error {
	changes, err := p.do(ctx, syntax.ApplyProject, map[string]string{"allow_data_loss": allowed, "wait": "false"})
	if fault.HasReason(err, ddl.ReasonDataLoss) {
		if changes, err = p.do(ctx, syntax.PlanProject, nil); err != nil {
			return err
		}
		return cmp.Or(p.print(changes, printPlan), errors.New("nothing was changed, because "+lossAdvice(changes.rows)))
	}
	if err == nil {
		err = p.print(changes, printPlan)
	}
	if err != nil || !slices.ContainsFunc(changes.rows, func(c map[string]string) bool { return c["action"] != project.ActionDiffers }) {
		return err
	}
	id := changes.tag[strings.LastIndexByte(changes.tag, ' ')+1:]
	if detach {
		fmt.Fprintf(p.stderr, "Job %s has started.\n", id)
		return nil
	}
	return p.awaitJob(ctx, id)
}

// lossAdvice explains how to accept exactly the losses of a plan.
func lossAdvice(changes []map[string]string) string {
	var names []string
	keep := ", or --keep to leave the objects that the project lacks"
	for _, c := range changes {
		if c["loss"] != "" {
			if names = append(names, printable(c["name"])); c["action"] != "drop" {
				keep = ""
			}
		}
	}
	list := strings.Join(names, ",")
	if strings.ContainsAny(list, " ()[]<>$*?&|;'\"`\\") {
		list = "'" + strings.ReplaceAll(list, "'", `'\''`) + "'"
	}
	return fmt.Sprintf("the plan loses data; use --allow-data-loss=%s to accept that%s", list, keep)
}

// jobPatience is how long the cluster may be unreachable while a command waits for a job.
const jobPatience = 2 * time.Minute

// awaitJob waits for the end of a job, and reports its progress every few seconds.
func (p *openProject) awaitJob(ctx context.Context, id string) error {
	answered, reported := time.Now(), time.Now()
	for backoff := (retry.Backoff{Min: 10 * time.Millisecond, Max: 500 * time.Millisecond}); backoff.Wait(ctx) == nil && time.Since(answered) < jobPatience; {
		list, err := p.ask(ctx, p.Client, "SHOW JOBS")
		if fault.Retryable(err) || ctx.Err() != nil {
			continue
		} else if err != nil {
			return fmt.Errorf("cannot follow job %s, which continues: %w", id, err)
		}
		at := slices.IndexFunc(list.rows, func(job map[string]string) bool { return job["id"] == id })
		if answered = time.Now(); at < 0 {
			return fmt.Errorf("job %s has ended, but its outcome is no longer recorded; run millrace plan", id)
		}
		switch job := list.rows[at]; {
		case job["state"] == "succeeded":
			fmt.Fprintf(p.stderr, "Applied by job %s.\n", id)
			return nil
		case job["finished"] != "":
			return fmt.Errorf("job %s did not finish: %s; millrace plan shows what is left", id, job["error"])
		case time.Since(reported) > 5*time.Second:
			progress, _ := strconv.ParseFloat(job["progress"], 64) // 0 while the job is undone
			fmt.Fprintln(p.stderr, strings.TrimSpace(fmt.Sprintf("job %s: %s, %.0f%% %s", id, cmp.Or(job["step"], job["state"]), 100*progress, printable(job["error"]))))
			reported = time.Now()
		}
	}
	return fmt.Errorf("job %s continues in the background; see SHOW JOBS, or end it with CANCEL JOB %[1]s", id)
}
