package usagecmd

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheTableShowsUnconfirmedTokens(t *testing.T) {
	var out strings.Builder
	writeList(&out, api.UsageList{Usage: []api.Usage{{Key: "k", LimitName: "day", Used: 5, Limit: 10, Unconfirmed: 3}}}, false, nil)
	testutil.Contains(t, "the table", out.String(), "UNCONFIRMED\nk\tday\t5\t10\t50%\t-\t3\n\nUnconfirmed tokens are")
}
