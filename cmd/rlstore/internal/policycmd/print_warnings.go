package policycmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/warnings"
)

// The commands ask package warnings themselves, so that they can warn before they write. They therefore
// ignore the warnings in responses.

// maxOverrideWarnings keeps a large file from flooding the terminal.
const maxOverrideWarnings = 20

func printWarnings(w io.Writer, list []warnings.Warning) {
	for _, warning := range list {
		fmt.Fprintln(w, "warning:", warning.ForCommandLine())
	}
}

func warnAboutOverrides(w io.Writer, p *api.Policy, changes []warnings.Change) {
	list := warnings.OfOverrides(p, changes)
	printWarnings(w, list[:min(len(list), maxOverrideWarnings)])
	if more := len(list) - maxOverrideWarnings; more > 0 {
		fmt.Fprintf(w, "warning: and %d more\n", more)
	}
}

// warnAboutReplaced names the layers that writes have ended. list has the first of total.
func warnAboutReplaced(w io.Writer, list []api.Override, total int) {
	list = list[:min(len(list), maxOverrideWarnings)]
	for i := range list {
		printWarnings(w, []warnings.Warning{warnings.Replaced(&list[i])})
	}
	if more := total - len(list); more > 0 {
		fmt.Fprintf(w, "warning: this replaces %d more\n", more)
	}
}

func textsOf(list []warnings.Warning) (texts []string) {
	for _, warning := range list {
		texts = append(texts, warning.ForCommandLine())
	}
	return texts
}

func printTexts(w io.Writer, texts []string) {
	for _, text := range texts {
		fmt.Fprintln(w, "warning:", text)
	}
}

// confirmLosses asks one question about all texts that aren't empty.
func confirmLosses(a *cli.App, confirmation *cli.Confirmation, texts ...string) error {
	texts = slices.DeleteFunc(texts, func(text string) bool { return text == "" })
	if len(texts) == 0 {
		return nil
	}
	return a.ConfirmOrWarn(confirmation, strings.Join(texts, "\nwarning: "))
}
