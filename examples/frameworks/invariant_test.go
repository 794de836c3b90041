package frameworks

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5"
	"github.com/labstack/echo/v4"

	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
)

type (
	userKey     struct{}
	originalKey struct{}
)

var awkward = map[string]http.HandlerFunc{
	"leaves the body unread": func(http.ResponseWriter, *http.Request) {},
	"reads half of it":       func(_ http.ResponseWriter, r *http.Request) { io.CopyN(io.Discard, r.Body, 4) },
	"parses the form":        func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, r.FormValue("name")) },
	"puts the body back": func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(strings.NewReader(string(body)))
	},
	"leaves a user in the context": func(w http.ResponseWriter, r *http.Request) {
		*r = *r.WithContext(context.WithValue(r.Context(), userKey{}, "ann"))
		w.WriteHeader(http.StatusCreated)
	},
	"rewrites the request": func(_ http.ResponseWriter, r *http.Request) { r.Method, r.Host = "PUT", "tenant" },
	"compares the request": func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, *r.Context().Value(originalKey{}).(**http.Request) == r)
	},
	"streams, with a trailer": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Trailer", "Sum")
		io.WriteString(w, "one")
		w.(http.Flusher).Flush()
		io.WriteString(w, "two")
		w.Header().Set("Sum", "2")
	},
	"serves a file": func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(strings.Repeat("<p>", 9000)))
	},
	"sets a deadline": func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, http.NewResponseController(w).SetWriteDeadline(time.Time{}))
	},
	"flushes a 204": func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNoContent)
		w.(http.Flusher).Flush()
	},
	"panics": func(http.ResponseWriter, *http.Request) { panic("a bug") },
	"upgrades": func(w http.ResponseWriter, r *http.Request) {
		io.ReadAll(r.Body)
		conn, _, _ := http.NewResponseController(w).Hijack()
		io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: chat\r\n\r\nhello")
		conn.Close()
	},
}

var routers = map[string]func(http.Handler, ...middleware) http.Handler{
	"net/http": func(h http.Handler, limits ...middleware) http.Handler {
		mux := http.NewServeMux()
		mux.Handle("/things/{id}", h)
		return chi.Chain(limits...).Handler(mux)
	},
	"chi": func(h http.Handler, limits ...middleware) http.Handler {
		router := chi.NewRouter()
		router.Use(limits...)
		router.Handle("/things/{id}", h)
		return router
	},
	"gin": func(h http.Handler, limits ...middleware) http.Handler {
		router := gin.New()
		for _, limit := range limits {
			router.Use(inGin(limit))
		}
		router.POST("/things/:id", gin.WrapH(h))
		return router
	},
	"echo": func(h http.Handler, limits ...middleware) http.Handler {
		router := echo.New()
		for _, limit := range limits {
			router.Use(inEcho4(limit))
		}
		router.POST("/things/:id", echo.WrapHandler(h))
		return router
	},
}

// observe returns what a caller and an outer logger see of one request.
func observe(t *testing.T, h http.Handler) string {
	logged := make(chan string, 1)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.WithContext(context.WithValue(r.Context(), originalKey{}, &r))
		defer func() {
			rest, _ := io.ReadAll(r.Body)
			logged <- fmt.Sprintln(recover(), r.Context().Value(userKey{}), r.Method, r.Host, r.Pattern,
				r.PathValue("id"), r.Form, string(rest))
		}()
		h.ServeHTTP(w, r)
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.Start()
	defer server.Close()
	request, _ := http.NewRequest("POST", server.URL+"/things/7", strings.NewReader("name=ann"))
	request.Host, request.Header = "app", http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	r, err := server.Client().Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	for _, name := range []string{"Date", "RateLimit", "RateLimit-Policy"} {
		r.Header.Del(name)
	}
	return fmt.Sprintln(<-logged, r.Status, r.Header, r.TransferEncoding, r.Trailer, err, string(body))
}

func TestUnderALimitThatDeniesNothingAnApplicationBehavesAsWithoutIt(t *testing.T) {
	gin.SetMode(gin.ReleaseMode)
	c := rltest.New(t, `
{name: billed, limits: [{algorithm: fixed_window, rate: 10000, per: month, keep: 1}]}
---
{name: running, limits: [{algorithm: concurrency, max: 100}]}`).Client()
	plain := rlhttp.New(c, "billed")
	refunds := rlhttp.New(c, "billed", rlhttp.RefundIf(func(*http.Request, int) bool { return true }))
	permits := rlhttp.New(c, "running", rlhttp.WithPermit())
	logins := rlhttp.New(c, "billed", rlhttp.RefundOnSuccess())
	for framework, route := range routers {
		for name, h := range awkward {
			t.Run(framework+"/"+name, func(t *testing.T) {
				want := observe(t, route(h))
				chains := [][]middleware{{plain}, {refunds}, {permits}, {plain, permits, refunds}}
				if name != "compares the request" { // a new context needs a copy
					chains = append(chains, []middleware{logins}, []middleware{logins, refunds, logins})
				}
				for i, limits := range chains {
					if got := observe(t, route(h, limits...)); got != want {
						t.Errorf("with limits %d:\n%.300s\nwithout:\n%.300s", i, got, want)
					}
				}
			})
		}
	}
}
