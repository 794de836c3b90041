package server_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/observe/health"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

func TestMemoryWarnsBeforeKeysOverflowAndItsCommandEndsTheWarning(t *testing.T) {
	t.Parallel()
	const billed = "algorithm: fixed_window, rate: 10, per: month, keep: 12"
	for cause, tc := range map[string]struct {
		policy string
		keys   int // that fill about 90% of the share
	}{
		"buckets": {"limits: [{rate: 1, per: 24h}]", 1850},
		"refunds": {"limits: [{" + billed + "}]", 480},
		"usage":   {"limits: [{name: a, " + billed + "}, {name: b, " + billed + "}]", 580},
	} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()
			node := servertest.Start(t, 1, config.Config{Shards: 1})[0]
			c := servertest.Client(t, node)
			_, err := c.PutPolicyYAML(t.Context(), "shop/api", []byte(tc.policy))
			testutil.Must(t, err)
			setMemory := func(size string) {
				var s api.Settings
				testutil.Must(t, s.BucketMemory.UnmarshalText([]byte(size)))
				_, err := c.SetSettings(t.Context(), s)
				testutil.Must(t, err)
			}
			take := func(from, to int) []client.BatchResult {
				var takes []client.Request
				for i := from; i < to; i++ {
					takes = append(takes, client.Request{Policy: "shop/api", Key: fmt.Sprintf("%0200d", i)})
				}
				results, err := c.TakeBatch(t.Context(), takes)
				testutil.Must(t, err)
				return results
			}
			warnings := func() string { return strings.Join(health.Assess(new(node.Cluster())).Warnings(), "\n") }
			await := func(text string) {
				testutil.EventuallyOK(t, text, func() error {
					if got := warnings(); !strings.Contains(got, text) {
						return fmt.Errorf("the warnings are %q", got)
					}
					return nil
				})
			}

			setMemory("1MiB")
			take(0, tc.keys)
			if cause == "refunds" {
				for _, r := range take(0, tc.keys) {
					testutil.Must(t, c.Refund(t.Context(), r.Decision))
				}
			}
			await("policy shop/api has used over 80% of its share of bucket-memory, mostly for " + cause)
			testutil.Equal(t, "healthy", health.Assess(new(node.Cluster())).Healthy, true)
			testutil.Equal(t, "the source of a new key", take(tc.keys, tc.keys+1)[0].Source, api.SourceStore)

			next := tc.keys
			testutil.Eventually(t, "keys overflow", func() bool {
				next += 20
				return take(next, next+20)[0].Source == api.SourceOverflow
			})
			await("has used up its share")
			setMemory(regexp.MustCompile(`'rlstore cluster set bucket-memory (\w+)'`).FindStringSubmatch(warnings())[1])
			testutil.Eventually(t, "the warning ends", func() bool { return warnings() == "" })
		})
	}
}
