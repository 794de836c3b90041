package rltest

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"

	"github.com/rlstore/rlstore/api"
)

// exchange passes a request to the handler and returns the response. With refuse, the response says
// that there is no leader.
func (s *Store) exchange(r *http.Request, refuse bool) (*http.Response, error) {
	if r.Body != nil {
		defer r.Body.Close()
	}
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	w := httptest.NewRecorder()
	if refuse {
		body, err := json.Marshal(api.NewProblem(api.NoLeader, "rltest is simulating an outage"))
		if err != nil {
			return nil, err
		}
		w.Header().Set("Content-Type", api.MediaProblem)
		w.WriteHeader(http.StatusServiceUnavailable)
		w.Write(body)
	} else {
		in := r.Clone(r.Context()) // a transport must not change its request
		if in.Body == nil {
			in.Body = http.NoBody
		}
		s.ServeHTTP(w, in)
	}
	resp := w.Result()
	resp.Request, resp.ContentLength = r, int64(w.Body.Len())
	header := http.Header{} // in canonical form, as from the network
	for name, values := range resp.Header {
		for _, v := range values {
			header.Add(name, v)
		}
	}
	resp.Header = header
	return resp, nil
}
