package frameworks

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/gin-gonic/gin"
	"github.com/labstack/echo/v4"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
)

const policies = `
{name: login, limits: [{name: failures, rate: 3, per: 1h}]}
---
{name: bill, limits: [{name: month, algorithm: fixed_window, rate: 100, per: month, keep: 1}]}
---
{name: running, limits: [{algorithm: concurrency, max: 1}]}`

// trial is an application that bills all but its own errors, and has a second limit.
type trial struct {
	*testing.T
	framework
	c      *client.Client
	server server
	addr   string
	next   chan work // a handler waits for its work
}

func (t *trial) start(second middleware) {
	bills := rlhttp.New(t.c, "bill", rlhttp.RefundIf(func(_ *http.Request, status int) bool { return status >= 500 }))
	t.server = t.newServer(bills, second, func() error { return (<-t.next)() })
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.addr = l.Addr().String()
	go t.server.Serve(l)
	t.Cleanup(func() { t.server.Shutdown(t.Context()) })
}

// want sends a request whose handler does some work, if it runs.
func (t *trial) want(status int, do work) http.Header {
	t.Helper()
	answers := make(chan answer)
	go func() {
		answers <- t.call(&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, "http://"+t.addr)
	}()
	var got answer
	select {
	case got = <-answers:
	case t.next <- do:
		got = <-answers
	}
	if got.status != status {
		t.Errorf("got the status %d, want %d", got.status, status)
	}
	return got.header
}

func (t *trial) wantUsed(policy string, want int64) {
	t.Helper()
	state, err := t.c.Peek(t.Context(), policy, "127.0.0.1")
	if got := state.Limit - state.Remaining; err != nil || got != want {
		t.Errorf("%s counts %d, want %d: %v", policy, got, want, err)
	}
}

func (t *trial) wantHeader(h http.Header, name, want string) {
	t.Helper()
	if got := strings.Join(h.Values(name), ", "); got != want {
		t.Errorf("got %s: %s, want %s", name, got, want)
	}
}

func limitFailures(c *client.Client) middleware {
	account := func(r *http.Request) string { // as if it found the account in the body
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		return rlhttp.ByIP()(r)
	}
	failures := rlhttp.New(c, "login", rlhttp.WithKey(account),
		rlhttp.RefundIf(func(_ *http.Request, status int) bool { return status < 400 }))
	return failures
}

func succeed() error { return nil }
func refuse() error  { return errPassword }

var promises = map[string]func(*trial){
	"only wrong passwords count": func(t *trial) {
		t.start(limitFailures(t.c))
		handledErrors.Store(0)
		for range 3 {
			t.want(200, succeed)
			t.want(401, refuse)
		}
		t.wantHeader(t.want(429, succeed), "Retry-After", "1200")
		t.wantUsed("bill", 6)
		if n := handledErrors.Load(); n > 3 {
			t.Errorf("3 errors were handled %d times", n)
		}
	},
	"a 500 is refunded": func(t *trial) {
		t.start(limitFailures(t.c))
		t.want(500, func() error { return errors.New("the database is down") })
		t.wantUsed("bill", 0)
		t.wantUsed("login", 1)
	},
	"a panic is refunded, and frees its permit": func(t *trial) {
		t.start(rlhttp.New(t.c, "running", rlhttp.WithPermit()))
		t.want(500, func() error { panic("a bug") })
		t.wantUsed("bill", 0)
		t.wantUsed("running", 0)
	},
	"a permit lasts as long as its handler": func(t *trial) {
		t.start(rlhttp.New(t.c, "running", rlhttp.WithPermit()))
		t.want(200, func() error {
			t.wantHeader(t.want(429, succeed), "Retry-After", "1")
			return nil
		})
		t.want(200, succeed)
	},
	"two limits act as one": func(t *trial) {
		t.start(rlhttp.New(t.c, "login"))
		for range 3 {
			t.want(200, succeed)
		}
		t.wantHeader(t.want(429, succeed), "RateLimit-Policy", `"month";q=100;w=2678400, "failures";q=3;w=3600`)
		t.wantUsed("bill", 3)
	},
	"a graceful stop is no hang-up": func(t *trial) {
		stopFirst := func(*http.Request) bool {
			go t.server.Shutdown(t.Context())
			for conn, err := net.Dial("tcp", t.addr); err == nil; conn, err = net.Dial("tcp", t.addr) {
				conn.Close()
			}
			return false
		}
		t.start(rlhttp.New(t.c, "running", rlhttp.WithPermit(), rlhttp.WithSkip(stopFirst)))
		t.want(200, succeed)
		t.wantUsed("bill", 1)
		t.wantUsed("running", 0)
	},
}

func TestEachRecipeKeepsEachPromise(t *testing.T) {
	for name, f := range frameworks {
		for promise, check := range promises {
			t.Run(name+"/"+promise, func(t *testing.T) {
				check(&trial{T: t, framework: f, c: rltest.New(t, policies).Client(), next: make(chan work)})
			})
		}
	}
}

func TestGinRefundsOnlyASuccessThatItsHandlerHasStated(t *testing.T) {
	gin.SetMode(gin.ReleaseMode)
	for name, tc := range map[string]struct {
		login gin.HandlerFunc
		want  []int
	}{
		"a stored error": {func(c *gin.Context) { c.Set("error", errPassword) }, []int{401, 401, 401, 429}},
		"an error after a 204": {func(c *gin.Context) {
			c.Status(http.StatusNoContent)
			c.Error(errPassword)
		}, []int{401, 401, 401, 429}},
		"an unwritten 200": {func(c *gin.Context) { c.Status(http.StatusOK) }, []int{200, 200, 200, 429}},
		"an unwritten 204": {func(c *gin.Context) { c.Status(http.StatusNoContent) }, []int{204, 204, 204, 204}},
		"a written 200": {func(c *gin.Context) {
			c.Status(http.StatusOK)
			c.Writer.WriteHeaderNow()
		}, []int{200, 200, 200, 200}},
	} {
		router := gin.New()
		router.Use(func(c *gin.Context) {
			c.Next()
			if _, isStored := c.Get("error"); isStored || len(c.Errors) > 0 {
				c.String(http.StatusUnauthorized, "wrong password")
			}
		})
		router.POST("/login", inGin(limitFailures(rltest.New(t, policies).Client())), tc.login)
		for i, want := range tc.want {
			w := httptest.NewRecorder()
			router.ServeHTTP(w, httptest.NewRequest("POST", "/login", nil))
			if w.Code != want {
				t.Errorf("%s: request %d got %d, want %d", name, i+1, w.Code, want)
			}
		}
	}
}

func TestEchosPlainWrapperTakesNoErrorForASuccess(t *testing.T) {
	failures := limitFailures(rltest.New(t, policies).Client())
	router := echo.New()
	router.POST("/login", func(echo.Context) error { return echo.ErrForbidden }, echo.WrapMiddleware(failures))
	for _, want := range []int{403, 403, 403, 429} {
		w := httptest.NewRecorder()
		router.ServeHTTP(w, httptest.NewRequest("POST", "/login", nil))
		if w.Code != want {
			t.Errorf("a wrong password got %d, want %d", w.Code, want)
		}
	}
}
