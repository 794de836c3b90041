package rlhttp

import (
	"cmp"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/rlstore/rlstore/internal/middleware"
)

// running lets a middleware find the earlier charges of its request. The request's context can't carry them: with a
// copy of the request, outer code would miss what a handler writes to it, and others may be reading the original.
//
// Middleware may copy the request or buffer the response, so a charge is listed under the headers of both. If both are
// new, a handler has made a request of its own, as for a batch. Its denial must not refund the batch.
var running = struct {
	sync.Mutex
	byHeader map[any][]runningCharge // oldest first
}{byHeader: map[any][]runningCharge{}}

type runningCharge struct {
	by     *config
	charge *middleware.Charge

	// These are from its request, before a handler could change them.
	url              *url.URL
	path, requestURI string
}

// isFor tells the charged request from the inner requests of a batch, which may share its header. They have a URL of
// their own. So does a request behind [http.StripPrefix], but it keeps its RequestURI.
func (e runningCharge) isFor(r *http.Request) bool {
	return r.URL == e.url || r.RequestURI == e.requestURI && strings.HasSuffix(e.path, pathOf(r))
}

func pathOf(r *http.Request) string { return cmp.Or(r.URL, &url.URL{}).Path } // a test's request may have no URL

func identityOf(h http.Header) any {
	if h == nil {
		return new(byte) // unlike any other
	}
	return reflect.ValueOf(h).UnsafePointer()
}

// earlierCharge returns the last charge of a request, or nil.
func (c *config) earlierCharge(w http.ResponseWriter, r *http.Request) *middleware.Charge {
	response, request := identityOf(w.Header()), identityOf(r.Header)
	running.Lock()
	defer running.Unlock()
	if list := running.byHeader[response]; len(list) > 0 {
		return list[len(list)-1].charge
	}
	var last *middleware.Charge
	for _, e := range running.byHeader[request] {
		if e.by == c { // the request is reused, as by a parallel test
			return nil
		}
		if e.isFor(r) {
			last = e.charge
		}
	}
	return last
}

// listCharge lists a charge under a header, until unlist is called.
func (c *config) listCharge(h http.Header, r *http.Request, charge *middleware.Charge) (unlist func()) {
	id := identityOf(h)
	running.Lock()
	defer running.Unlock()
	running.byHeader[id] = append(running.byHeader[id], runningCharge{c, charge, r.URL, pathOf(r), r.RequestURI})
	return func() {
		running.Lock()
		defer running.Unlock()
		isOwn := func(e runningCharge) bool { return e.charge == charge }
		running.byHeader[id] = slices.DeleteFunc(running.byHeader[id], isOwn)
		if len(running.byHeader[id]) == 0 {
			delete(running.byHeader, id)
		}
	}
}
