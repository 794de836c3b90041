package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

// A list shows in a flag's type, in its help, or in a plural name for its value.
func takesList(f *pflag.Flag) bool {
	_, isSlice := f.Value.(pflag.SliceValue)
	value, _ := pflag.UnquoteUsage(f)
	isPlural := strings.HasSuffix(value, "s") && !strings.HasSuffix(value, "ss")
	return isSlice || isPlural || regexp.MustCompile(`comma-separated|repeat|several`).MatchString(f.Usage)
}

func TestRepeatingAListFlagAddsToTheList(t *testing.T) {
	_, leaves := allCommands()
	lists := 0
	for _, cmd := range leaves {
		check := func(f *pflag.Flag) {
			if !takesList(f) {
				return
			}
			lists++
			err := cmd.ParseFlags([]string{"--" + f.Name, "first=1", "--" + f.Name, "second=2"})
			if got := f.Value.String(); err != nil || !strings.Contains(got, "first") || !strings.Contains(got, "second") {
				t.Errorf("%s --%s, given twice, is %q: %v", cmd.CommandPath(), f.Name, got, err)
			}
		}
		cmd.LocalFlags().VisitAll(check)
		cmd.InheritedFlags().VisitAll(check)
	}
	if lists <= len(leaves) { // each command has --endpoints
		t.Errorf("found only %d list flags in %d commands", lists, len(leaves))
	}
}
