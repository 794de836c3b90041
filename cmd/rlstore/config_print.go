package main

import (
	"github.com/spf13/cobra"
)

func newConfigPrint(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use:         "print",
		Short:       "Show the settings that 'serve' would use and where each comes from",
		Example:     `  rlstore config print --config node.yaml`,
		Annotations: offline,
		Args:        argsBetween(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := a.loadConfig(cmd.Flags())
			if err != nil {
				return err
			}
			if a.wantsJSON() {
				return a.print(map[string]any{"settings": cfg.Effective()}, nil)
			}
			return cfg.WriteYAML(a.stdout)
		},
	}
	registerSettings(cmd.Flags())
	return cmd
}
