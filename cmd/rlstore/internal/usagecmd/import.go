package usagecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/policyfiles"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/text/usagecsv"
)

// importer is one run of usage import.
type importer struct {
	cli.Confirmation
	app          *cli.App
	client       *client.Client
	policy       string
	files        []string
	rows         []fileRow
	lastProgress time.Time
}

type fileRow struct {
	usagecsv.Row
	file string
}

func newImport(a *cli.App) *cobra.Command {
	im := importer{app: a}
	cmd := &cobra.Command{
		Use:   "import POLICY -f FILE",
		Short: "Set how much keys have used in the current window, from a CSV file",
		Long: `Set how much keys have used in the current window. FILE is CSV with the columns key, used and, if
the policy has several limits, limit_name. It can come from a spreadsheet or from 'rlstore usage list'.

The command checks the whole file before it changes anything. Each row replaces the key's usage,
so you can run it again. Keys that are not in the file stay as they are.`,
		Example:     "  rlstore usage import api -f usage.csv",
		SuggestFor:  []string{"load", "set"},
		Annotations: cli.NeedsRole(api.RoleWrite),
		Args:        cli.ArgsBetween(1, 1),
		PreRunE: func(_ *cobra.Command, args []string) error {
			im.policy = args[0]
			return im.read()
		},
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			im.client = c
			return im.run(ctx)
		}),
	}
	cmd.Flags().StringArrayVarP(&im.files, "file", "f", nil, "CSV `file`; - is standard input; can be repeated")
	im.Register(cmd)
	return cmd
}

// read reads the files, and checks what it can without a cluster.
func (im *importer) read() error {
	if im.files = policyfiles.Distinct(im.files); im.files == nil {
		return cli.Usagef("missing -f FILE")
	}
	for _, file := range im.files {
		if err := im.readFile(file); err != nil {
			return err
		}
	}
	fileOf := map[[2]string]string{}
	for _, row := range im.rows {
		id := [2]string{row.Key, row.LimitName}
		if other, ok := fileOf[id]; ok && other != row.file {
			text := fmt.Sprintf("key %q is also in %s; keep one row", row.Key, other)
			return im.reject(row.file, []usagecsv.Remark{{Line: row.Line, Text: text}})
		}
		fileOf[id] = row.file
	}
	return nil
}

func (im *importer) readFile(file string) error {
	in := im.app.Stdin
	if file != "-" {
		opened, err := os.Open(file)
		if err != nil {
			return err
		}
		defer opened.Close()
		in = opened
	}
	file = policyfiles.Name(file)
	f, err := usagecsv.ReadFrom(in, time.Now())
	if err != nil {
		return cli.WithSubject(file, err)
	}
	if len(f.Errors) > 0 {
		return im.reject(file, f.Errors)
	}
	im.printRemarks(file, f.Notes)
	for _, row := range f.Rows {
		im.rows = append(im.rows, fileRow{row, file})
	}
	return nil
}

func (im *importer) run(ctx context.Context) error {
	if err := im.check(ctx); err != nil {
		return err
	}
	count := describe.Count(len(im.rows), "row", "rows")
	err := im.app.Confirm(&im.Confirmation,
		fmt.Sprintf("This imports %s into policy %s. Each replaces what its key has used in the current window.",
			count, im.policy))
	if err != nil {
		return err
	}
	if err := im.apply(ctx); err != nil {
		return err
	}
	result := api.UsageImportResult{Imported: len(im.rows), Errors: []api.UsageRowError{}}
	return im.app.Print(result, func(w io.Writer) { fmt.Fprintf(w, "imported %s into policy %s\n", count, im.policy) })
}

// check lets the cluster check all rows. Only it knows which limits each key has.
func (im *importer) check(ctx context.Context) error {
	if len(im.rows) == 0 { // no request below would notice a wrong name
		name, _ := api.CutAnonymous(im.policy)
		_, err := im.client.Policy(ctx, name)
		return err
	}
	var invalid []usagecsv.Remark
	for done := 0; done < len(im.rows); {
		batch := nextBatch(im.rows[done:])
		result, err := im.send(ctx, batch, true)
		if err != nil {
			return err
		}
		invalid = append(invalid, rowErrors(batch, result)...)
		done += len(batch)
		im.showProgress("checked", done)
		endsFile := done == len(im.rows) || im.rows[done].file != batch[0].file
		if endsFile && len(invalid) > 0 {
			return im.reject(batch[0].file, invalid)
		}
	}
	return nil
}

// apply imports the rows in order, and stops after the first batch that has a failure.
func (im *importer) apply(ctx context.Context) error {
	interrupted, stop := cli.UntilSignal(ctx) // Ctrl-C lets the batch finish, so that its outcome is known
	defer stop()
	for done := 0; done < len(im.rows); {
		if interrupted.Err() != nil {
			return im.stopped(done, done, errors.New("interrupted"))
		}
		batch := nextBatch(im.rows[done:])
		result, err := im.send(ctx, batch, false)
		switch {
		case errors.Is(err, client.ErrOutcomeUnknown):
			fmt.Fprintf(im.app.Stderr, "The rows on lines %d to %s may or may not have been imported.\n",
				batch[0].Line, im.lineOf(batch[len(batch)-1]))
			return im.stopped(done, done+len(batch), err)
		case err != nil:
			return im.stopped(done, done, err)
		case len(result.Errors) > 0:
			im.printRemarks(batch[0].file, rowErrors(batch, result))
			return im.stopped(done+result.Imported, done+len(batch), batchError(batch, result))
		}
		done += len(batch)
		im.showProgress("imported", done)
	}
	return nil
}

// stopped says how far the import got, and returns the command's error. Rows from index next on are untouched.
func (im *importer) stopped(imported, next int, err error) error {
	w := im.app.Stderr
	fmt.Fprintf(w, "Imported %d of %d rows.", imported, len(im.rows))
	if next < len(im.rows) {
		fmt.Fprintf(w, " No row from line %s on was imported.", im.lineOf(im.rows[next]))
	}
	fmt.Fprintln(w, " To finish, run the command again.")
	if errors.Is(err, client.ErrOutcomeUnknown) {
		return err // StoppedAfter would call only one row unknown
	}
	return cli.StoppedAfter(imported, len(im.rows), err)
}

// lineOf returns a row's line, and its file if there are several.
func (im *importer) lineOf(row fileRow) string {
	if len(im.files) == 1 {
		return fmt.Sprint(row.Line)
	}
	return fmt.Sprintf("%d of %s", row.Line, row.file)
}

// nextBatch returns as many of the first rows of one file as fit into one request.
func nextBatch(rows []fileRow) []fileRow {
	const (
		escaped  = len(`\u003c`) // the most that one byte takes in JSON
		overhead = 64            // of a row: field names and the number
	)
	room := api.MaxBody - 1024 // for the other fields
	for i, row := range rows {
		room -= escaped*(len(row.Key)+len(row.LimitName)) + overhead
		if i == api.MaxBatch || room < 0 && i > 0 || row.file != rows[0].file {
			return rows[:i]
		}
	}
	return rows
}

func (im *importer) send(ctx context.Context, batch []fileRow, dryRun bool) (api.UsageImportResult, error) {
	in := api.UsageImport{Policy: im.policy, DryRun: dryRun}
	for _, row := range batch {
		in.Usage = append(in.Usage, row.UsageRow)
	}
	return im.client.ImportUsage(ctx, in)
}

func rowErrors(batch []fileRow, result api.UsageImportResult) (list []usagecsv.Remark) {
	for _, e := range result.Errors {
		text := cli.ErrorText(e.Error)
		if e.Error.Outcome == api.Unknown {
			text += " (the row may have been imported)"
		}
		list = append(list, usagecsv.Remark{Line: batch[e.Index].Line, Text: text})
	}
	return list
}

// batchError sums up the rows that have failed in a batch.
func batchError(batch []fileRow, result api.UsageImportResult) error {
	text := fmt.Sprintf("%d of the %d rows on lines %d to %d failed",
		len(batch)-result.Imported, len(batch), batch[0].Line, batch[len(batch)-1].Line)
	outage := true
	for _, e := range result.Errors {
		if e.Error.Outcome == api.Unknown {
			return fmt.Errorf("%s: %w", text, unconfirmedError{})
		}
		outage = outage && e.Error.Status == http.StatusServiceUnavailable
	}
	if outage {
		return cli.UnavailableError(text)
	}
	return errors.New(text)
}

// unconfirmedError gives the command the exit code for an unknown outcome.
type unconfirmedError struct{}

func (unconfirmedError) Error() string { return "the cluster did not confirm them in time" }
func (unconfirmedError) Unwrap() error { return client.ErrOutcomeUnknown }

func (im *importer) reject(file string, errs []usagecsv.Remark) error {
	im.printRemarks(file, errs)
	return fmt.Errorf("nothing was changed, because the file has %s", describe.Count(len(errs), "error", "errors"))
}

// maxRemarks fits on a screen. A mistake in one column often affects every row.
const maxRemarks = 20

func (im *importer) printRemarks(file string, list []usagecsv.Remark) {
	for _, r := range list[:min(len(list), maxRemarks)] {
		fmt.Fprintf(im.app.Stderr, "%s: line %d: %s\n", file, r.Line, r.Text)
	}
	if len(list) > maxRemarks {
		fmt.Fprintf(im.app.Stderr, "%s: and %d more, up to line %d\n",
			file, len(list)-maxRemarks, list[len(list)-1].Line)
	}
}

// showProgress prints at most a line per second, and one at the end. A file that needs one request gets none.
func (im *importer) showProgress(verb string, done int) {
	if done == len(im.rows) && !im.lastProgress.IsZero() ||
		done < len(im.rows) && time.Since(im.lastProgress) >= time.Second {
		fmt.Fprintf(im.app.Stderr, "%s %d of %d rows\n", verb, done, len(im.rows))
		im.lastProgress = time.Now()
	}
}
