package client_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// usageClient returns a client of two nodes that take this long to answer. Its nth request gets bodies[n]. The
// connection fails if that is nil or missing.
func usageClient(t *testing.T, delay time.Duration, bodies ...io.Reader) *client.Client {
	return newClient(t, []string{"n1", "n2"}, withTransport(roundTripper(func(r *http.Request) (*http.Response, error) {
		time.Sleep(delay)
		if err := r.Context().Err(); err != nil {
			return nil, err
		}
		var body io.Reader
		if len(bodies) > 0 {
			body, bodies = bodies[0], bodies[1:]
		}
		if body == nil {
			return nil, io.ErrUnexpectedEOF
		}
		header := http.Header{"Content-Type": {r.Header.Get("Accept")}}
		return &http.Response{StatusCode: http.StatusOK, Header: header, Body: io.NopCloser(body)}, nil
	})))
}

func cutOff(text string) io.Reader {
	return io.MultiReader(strings.NewReader(text), iotest.ErrReader(io.ErrUnexpectedEOF))
}

func TestUsageOutlastsTheClientsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := usageClient(t, 50*time.Second, strings.NewReader(`{"total":7}`))
		list, err := c.Usage(t.Context(), api.UsageQuery{Policy: "api"})
		testutil.Must(t, err)
		testutil.Equal(t, "total", list.Total, 7)
	})
}

func TestUsageRetriesUntilTheClientsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := usageClient(t, 0, nil, nil, cutOff(`{"total":`), strings.NewReader(`{"total":7}`))
		list, err := c.Usage(t.Context(), api.UsageQuery{Policy: "api"})
		testutil.Must(t, err)
		testutil.Equal(t, "total", list.Total, 7)

		_, err = c.Usage(t.Context(), api.UsageQuery{Policy: "api"})
		wantError(t, "outage", err, client.ErrUnavailable)
	})
}

func TestKeyUsageNeverListsOtherKeys(t *testing.T) {
	c := rltest.New(t, apiPolicy).Client()
	for _, key := range []string{"acme", "hooli"} {
		_, err := c.Take(t.Context(), "api", key, 1)
		testutil.Must(t, err)
	}
	list, err := c.KeyUsage(t.Context(), api.UsageQuery{Policy: "api", Key: "acme"})
	testutil.Must(t, err)
	testutil.Equal(t, "rows", list.Total, 1)
	testutil.Equal(t, "key", list.Usage[0].Key, "acme")

	_, err = c.KeyUsage(t.Context(), api.UsageQuery{Policy: "api"})
	wantError(t, "an empty key", err, client.ErrInvalidRequest)
}

func TestUsageCSVNeverContinuesADownloadThatBrokeOff(t *testing.T) {
	var out strings.Builder
	c := usageClient(t, 0, nil, cutOff("half"), strings.NewReader("whole"))
	wantError(t, "download", c.UsageCSV(t.Context(), api.UsageQuery{Policy: "api"}, &out), client.ErrUnavailable)
	testutil.Equal(t, "output", out.String(), "half")
}

func TestImportUsageDoesNotLetJSONChangeAKey(t *testing.T) {
	c := usageClient(t, 0, strings.NewReader(`{"imported":1}`))
	_, err := c.ImportUsage(t.Context(), api.UsageImport{Policy: "api", Usage: []api.UsageRow{{Key: "caf\xe9"}}})
	wantError(t, "import", err, client.ErrInvalidRequest)
}
