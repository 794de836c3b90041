package dashboard

import (
	"net/http"

	"github.com/rlstore/rlstore/internal/policy/describe"
)

// CallerKey returns the key of an IPv6 caller if a field of the form has its address, and otherwise "".
func (req *pageRequest) CallerKey(field string) string {
	return describe.CallerKey(req.FormValue(field))
}

// pageOfCaller returns the same page with [pageRequest.CallerKey] in a field. Use it if the address itself is unknown.
func (req *pageRequest) pageOfCaller(field string) redirect {
	query := req.URL.Query()
	query.Set("address", req.FormValue(field))
	query.Set(field, req.CallerKey(field))
	return redirect(req.URL.Path + "?" + query.Encode())
}

// mayMeanOther reports whether the page may lead to a likelier key or tag if nothing is known about the visitor's.
func (req *pageRequest) mayMeanOther() bool {
	return req.Method == http.MethodGet && req.FormValue("exact") == "" && req.FormValue("done") == ""
}
