package servecmd

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/edge"
)

// flagLabels has, by the name of a flag, the variable or the line of a file that set it.
type flagLabels map[string]string

// locate rewrites an error that starts with a flag, so that it names the place where the user can fix it.
func (l flagLabels) locate(err error) error {
	text := err.Error()
	flag := text[:max(strings.IndexAny(text, ": "), 0)]
	if name, isFlag := strings.CutPrefix(flag, "--"); isFlag && l[name] != "" {
		return errors.New(l[name] + text[len(flag):])
	}
	return err
}

// loadEdgeFlags sets the flags that are not on the command line from their variables, or else from the file. Every
// flag is a setting, so a new one needs no code here. Some of the flags point into cfg.
func loadEdgeFlags(a *cli.App, cmd *cobra.Command, cfg *edge.Config) (labels flagLabels, err error) {
	flags := cmd.Flags()
	var settings []config.Setting
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Name != "config" && f.Name != "help" && f.Name != "output" {
			settings = append(settings, config.NewSetting(f.Name, newField(f)))
		}
	})
	var places map[string]string
	if file := configFile(a, flags); file != "" {
		if places, err = config.ReadFile(file, settings, "http-addr: 127.0.0.1:8201"); err != nil {
			return nil, err
		}
	}
	if a.Getenv("RLSTORE_TOKEN") != "" {
		delete(places, "token-file") // a variable overrides the file
	}
	labels = flagLabels{}
	for _, s := range settings {
		variable := config.EnvName(s.Name)
		value := a.Getenv(variable)
		if places[s.Name] != "" && config.IsImageValue(s.Name, value) {
			value = "" // the image's variable is a default for nodes, not the user's choice
		}
		var texts []string
		switch {
		case flags.Changed(s.Name):
		case value != "" && cmd.LocalFlags().Lookup(s.Name) == nil: // package cli reads the global flags' variables
		case value != "":
			labels[s.Name] = variable
			texts = []string{value}
		case places[s.Name] != "":
			labels[s.Name] = places[s.Name] + ": " + s.Name
			texts = flagTexts(s)
		}
		for _, text := range texts {
			if flags.Set(s.Name, text) != nil {
				kind := flags.Lookup(s.Name).Value.Type()
				return nil, fmt.Errorf("%s: %q is not a valid %s", labels[s.Name], text, kind)
			}
		}
	}
	// A reverse proxy works without a public API, so the image's address must not keep it from starting.
	hasImageAddr := labels["http-addr"] == "RLSTORE_HTTP_ADDR" && config.IsImageValue("http-addr", cfg.HTTPAddr)
	wantsPublicAPI := cfg.Insecure || cfg.CertsDir != "" || cfg.CallerTokenFile != ""
	if hasImageAddr && cfg.Proxy.Addr != "" && !wantsPublicAPI {
		cfg.HTTPAddr = flags.Lookup("http-addr").DefValue
	}
	return labels, nil
}

// newField returns a place for a flag's value in the file.
func newField(f *pflag.Flag) any {
	if _, isList := f.Value.(pflag.SliceValue); isList {
		return new(config.Items)
	}
	switch f.Value.Type() {
	case "bool":
		return new(bool)
	case "duration":
		return new(time.Duration)
	}
	return new(string)
}

// flagTexts returns a setting as the arguments of its flag, which is repeated for a list.
func flagTexts(s config.Setting) []string {
	if items, isList := s.Value().(config.Items); isList {
		return items
	}
	return []string{fmt.Sprint(s.Value())}
}
