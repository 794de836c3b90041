//go:build check

package main

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestOnlyNewVersionsOfRedisAreAccepted(t *testing.T) {
	for version, want := range map[string]bool{
		"7.0.15": false, "8.6.2": false, "8.8.0": true, "8.10.1": true, "9.0.0": true,
	} {
		testutil.Equal(t, version, hasINCREX("Redis server v="+version+" sha=0:0"), want)
	}
}

func TestAPeerGetsItsBestSettingInEachRound(t *testing.T) {
	for suffix, want := range map[string]string{"": "[100 100] in 5 trials", " p50": "[10 10] in 4 trials"} {
		r := run{figures: figures{}}
		trials := 0
		for range 2 {
			settings := []setting{{callers: 90}, {callers: 100}, {callers: 10}}
			testutil.Must(t, r.keepBest("peer", suffix, settings, func(s setting) error {
				trials++
				r.figures.add("peer"+suffix, float64(s.callers))
				return nil
			}))
		}
		testutil.Equal(t, "peer"+suffix, fmt.Sprint(r.figures["peer"+suffix], " in ", trials, " trials"), want)
	}
}
