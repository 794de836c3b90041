package dashboard

import (
	"cmp"
	"io"
	"mime"
	"net/http"
	"net/url"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// responded is what a page returns after it has written the response itself.
type responded struct{}

// downloadUsage streams the API's CSV to the browser. If the listing fails midway, the API's handler panics with
// [http.ErrAbortHandler]. That breaks the connection, so the browser reports a failed download.
func (d *dashboard) downloadUsage(req *pageRequest) (any, error) {
	if d.shortensKeys { // with shortened keys the file would be wrong, and with whole ones it would give them away
		return nil, api.NewProblem(api.Forbidden,
			"there are no downloads, because --ui-key-length hides keys; use 'rlstore usage list POLICY -o csv'")
	}
	query := usageQuery(req)
	if wide := req.FormValue("wide"); wide != "" {
		query.Set("wide", wide)
	}
	r := req.apiRequest()
	r.Header.Set("Accept", api.MediaCSV)
	r.Method, r.URL = http.MethodGet, &url.URL{Path: "/v1/usage", RawQuery: query.Encode()}
	name := "usage-" + query.Get("policy") + "-" + cmp.Or(query.Get("window"), api.WindowCurrent) + ".csv"
	w := &download{
		browser: req.response, name: strings.NewReplacer("/", "-", ":", "-").Replace(name),
		failure: responseBuffer{header: http.Header{}},
	}
	d.api.ServeHTTP(w, r)
	return responded{}, w.failure.problem()
}

// download is an [http.ResponseWriter] that passes a successful response on as a file. It holds back any other
// response, so that the visitor gets an error page instead.
type download struct {
	browser http.ResponseWriter
	name    string // of the file
	failure responseBuffer
	body    io.Writer // browser or &failure; nil until the status is known
}

func (w *download) Header() http.Header { return w.failure.header }

func (w *download) WriteHeader(status int) {
	switch {
	case w.body != nil:
	case status != http.StatusOK:
		w.body, w.failure.status = &w.failure, status
	default:
		w.body = w.browser
		header := w.browser.Header()
		header.Set("Content-Type", w.Header().Get("Content-Type"))
		header.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": w.name}))
		header.Set("Cache-Control", "no-store")
	}
}

func (w *download) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.body.Write(b)
}

// FlushError is for [http.ResponseController].
func (w *download) FlushError() error {
	if w.WriteHeader(http.StatusOK); w.body != w.browser {
		return nil
	}
	return http.NewResponseController(w.browser).Flush()
}

// Unwrap lets the API's handler extend the connection's deadlines during a long download.
func (w *download) Unwrap() http.ResponseWriter { return w.browser }
