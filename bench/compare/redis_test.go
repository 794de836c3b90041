package main

import (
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
