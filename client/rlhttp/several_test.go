package rlhttp_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const application = `
name: address
limits: [{rate: 50, per: 24h}]
---
name: quota
limits: [{algorithm: fixed_window, rate: 100, per: month, keep: 1}]
headers: [x-ratelimit]
---
name: search
limits: [{rate: 3, per: 1h}]
---
name: windows
limits: [{name: second, algorithm: fixed_window, rate: 2, per: 1s}, {name: day, rate: 10, per: 24h}]
---
name: prepaid
limits: [{name: running, algorithm: concurrency, max: 1}, {name: month, algorithm: fixed_window, rate: 0, per: month, credits: true}]
---
name: fast
limits: [{rate: 100, per: 1s}]
on_unavailable: open
---
name: jobs
limits: [{name: running, algorithm: concurrency, max: 1}, {name: day, rate: 10, per: 24h}]
`

// caller is the address of httptest's requests.
const caller = "192.0.2.1"

func left(t *testing.T, c *client.Client, policy string) (remaining []int64) {
	t.Helper()
	s, err := c.Peek(context.Background(), policy, caller)
	testutil.Must(t, err)
	for _, l := range s.Limits {
		remaining = append(remaining, l.Remaining)
	}
	return remaining
}

func wantLeft(t *testing.T, c *client.Client, policy string, want ...int64) {
	t.Helper()
	testutil.Equal(t, "the tokens of "+policy, fmt.Sprint(left(t, c, policy)), fmt.Sprint(want))
}

func respondWith(status int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }
}

var unlessFailed = rlhttp.RefundIf(func(_ *http.Request, status int) bool { return status < 400 })

func TestNobodyIsBilledForALaterDenial(t *testing.T) {
	c := rltest.New(t, application).Client()
	h := rlhttp.New(c, "address")(rlhttp.New(c, "quota")(rlhttp.New(c, "search")(hello)))
	var r *http.Response
	for range 30 {
		r = get(h)
	}
	wantLeft(t, c, "address", 20)
	wantLeft(t, c, "quota", 97)
	usage, err := c.Usage(t.Context(), api.UsageQuery{Policy: "quota"})
	testutil.Must(t, err)
	testutil.Equal(t, "the usage", usage.Usage[0].Used, 3)

	wantStatus(t, r, 429)
	policies := rawHeader(r.Header, "RateLimit-Policy")
	testutil.Equal(t, "lines of RateLimit-Policy", len(policies), 1)
	testutil.Contains(t, "RateLimit-Policy", policies[0], `"default";q=50;`, `, "quota/default";q=100;`, `, "search/default";q=3;`)
	testutil.Equal(t, "X-RateLimit", fmt.Sprint(rawHeader(r.Header, "X-RateLimit-Limit"),
		rawHeader(r.Header, "X-RateLimit-Remaining"), rawHeader(r.Header, "X-RateLimit-Reset")), "[3] [0] [1200]")
	body, _ := io.ReadAll(r.Body)
	testutil.Contains(t, "the body", string(body), `"violated-policies":["search/default"]`)
}

func TestNobodyIsBilledForALaterFailure(t *testing.T) {
	for name, option := range map[string]rlhttp.Option{
		"no key":         rlhttp.WithKey(rlhttp.ByHeader("Missing")),
		"unknown policy": rlhttp.WithPolicy(func(*http.Request) string { return "unknown" }),
		"panic":          rlhttp.WithCost(func(*http.Request) int64 { panic("a bug") }),
	} {
		t.Run(name, func(t *testing.T) {
			c := rltest.New(t, application).Client()
			never := rlhttp.RefundIf(func(*http.Request, int) bool { return false })
			failing := rlhttp.New(c, "search", option, rlhttp.OnError(func(*http.Request, error) {}))
			func() {
				defer func() { _ = recover() }()
				get(rlhttp.New(c, "address")(rlhttp.New(c, "quota")(rlhttp.New(c, "windows", never)(failing(hello)))))
			}()
			wantLeft(t, c, "address", 49)
			wantLeft(t, c, "quota", 100)
			wantLeft(t, c, "windows", 2, 10)
		})
	}
}

func TestTheSamePolicyTwiceGetsDistinctNames(t *testing.T) {
	c := rltest.New(t, application).Client()
	limit := rlhttp.New(c, "address")
	testutil.Equal(t, "RateLimit-Policy", fmt.Sprint(rawHeader(get(limit(limit(limit(hello)))).Header, "RateLimit-Policy")),
		`["default";q=50;w=86400, "address/default";q=50;w=86400, "address#2/default";q=50;w=86400]`)
}

func TestTheResetCanBeAUnixTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(300 * time.Millisecond)
		s := rltest.New(t, `
{name: window, limits: [{algorithm: fixed_window, rate: 2, per: 1h}], headers: [x-ratelimit, x-ratelimit-unix]}
---
{name: bucket, limits: [{rate: 1, per: 10s}], headers: [x-ratelimit-unix]}`, rltest.At(time.Now()))
		time.Sleep(time.Millisecond) // the store's clock is a little behind
		for policy, want := range map[string]time.Time{
			"window": time.Now().Truncate(time.Hour).Add(time.Hour),
			"bucket": time.Now().Truncate(time.Second).Add(11 * time.Second),
		} {
			got := rawHeader(get(rlhttp.New(s.Client(), policy)(hello)).Header, "X-RateLimit-Reset")
			testutil.Equal(t, policy, got[0], strconv.FormatInt(want.Unix(), 10))
		}
	})
}

func TestRefundIfCountsOnlySomeOutcomes(t *testing.T) {
	c := rltest.New(t, application).Client()
	limit := rlhttp.New(c, "search", unlessFailed)
	hints := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusEarlyHints)
		w.WriteHeader(http.StatusForbidden)
	})
	silent := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	for _, h := range []http.Handler{hello, silent, respondWith(302), respondWith(403), hints} {
		get(limit(h))
	}
	wantLeft(t, c, "search", 1)
	func() {
		defer func() { _ = recover() }()
		get(limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic("a bug") })))
	}()
	wantLeft(t, c, "search", 0)
	wantStatus(t, get(limit(hello)), 429)
	wantLeft(t, c, "search", 0)
}

func TestHangingUpEarnsNoRefundOnceTheHandlerHasBegun(t *testing.T) {
	c := rltest.New(t, application).Client()
	for _, isAfterStatus := range []bool{true, false} {
		ctx, hangUp := context.WithCancel(t.Context())
		rlhttp.New(c, "quota", unlessFailed)(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if isAfterStatus {
				w.WriteHeader(http.StatusOK)
			}
			hangUp()
		})).ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/", nil))
	}
	wantLeft(t, c, "quota", 99)
}

func TestNoRefundReachesALaterWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rltest.New(t, application, rltest.Running()).Client()
		get(rlhttp.New(c, "windows", unlessFailed)(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			time.Sleep(time.Second)
			_, err := c.Take(t.Context(), "windows", caller, 2)
			testutil.Must(t, err)
		})))
		wantLeft(t, c, "windows", 0, 8)
	})
}

func TestAPermitLastsUntilTheHandlerEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rltest.New(t, application, rltest.Running()).Client()
		limit := rlhttp.New(c, "jobs", rlhttp.WithPermit(), rlhttp.WithCost(func(*http.Request) int64 { return 2 }))
		ctx, hangUp := context.WithCancel(t.Context())
		limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			hangUp()
			time.Sleep(5 * time.Minute) // much longer than its ttl
			wantStatus(t, get(limit(hello)), 429)
		})).ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/", nil))
		wantLeft(t, c, "jobs", 1, 8)

		wantStatus(t, get(rlhttp.New(c, "jobs", rlhttp.WithPermit(), unlessFailed)(hello)), 200)
		wantLeft(t, c, "jobs", 1, 8)
		wantStatus(t, get(limit(rlhttp.New(c, "search", rlhttp.WithKey(rlhttp.ByHeader("Missing")))(hello))), 400)
		wantLeft(t, c, "jobs", 1, 8)
		wantStatus(t, get(rlhttp.New(c, "search", rlhttp.WithPermit())(hello)), 200) // it has no concurrency limit
		wantLeft(t, c, "search", 2)
	})
}

func TestAMistakeOfTheProgrammerIsA500WithACause(t *testing.T) {
	c := rltest.New(t, application).Client()
	withoutTag := func(*http.Request) []client.TakeOption { return []client.TakeOption{client.Also("address", "other")} }
	for says, option := range map[string]rlhttp.Option{
		"rlhttp.WithPermit": rlhttp.WithPolicy(func(*http.Request) string { return "jobs" }),
		"policy":            rlhttp.WithPolicy(func(*http.Request) string { return "" }),
		"tag":               rlhttp.WithOptions(withoutTag),
	} {
		cause := errors.New("none")
		onError := rlhttp.OnError(func(_ *http.Request, err error) { cause = err })
		wantStatus(t, get(rlhttp.New(c, "search", option, onError)(hello)), 500)
		testutil.Contains(t, "the cause", cause.Error(), says)
	}
}

func TestStreamsAndUpgradesPassThroughRefundIf(t *testing.T) {
	limit := rlhttp.New(rltest.New(t, application).Client(), "address", unlessFailed)
	server := httptest.NewServer(limit(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := http.NewResponseController(w).SetWriteDeadline(time.Time{}); err != nil {
			t.Error(err)
		}
		if r.URL.Path == "/stream" {
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		} else if conn, _, err := w.(http.Hijacker).Hijack(); err == nil {
			io.WriteString(conn, "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
			conn.Close()
		}
	})))
	defer server.Close()
	for path, status := range map[string]int{"/stream": 200, "/upgrade": 204} {
		r, err := server.Client().Get(server.URL + path)
		testutil.Must(t, err)
		wantStatus(t, r, status)
		r.Body.Close()
	}
}

// withAndWithoutACopy also runs a test with RefundOnSuccess, whose handler gets a copy of the request.
func withAndWithoutACopy(t *testing.T, test func(*testing.T, func(http.Handler) http.Handler)) {
	c := rltest.New(t, application).Client()
	t.Run("plain", func(t *testing.T) { test(t, rlhttp.New(c, "address")) })
	t.Run("RefundOnSuccess", func(t *testing.T) { test(t, rlhttp.New(c, "address", onSuccess)) })
}

// Metrics name the route after the handler has returned, and the server then deletes the files of the upload.
func TestOuterCodeStillSeesTheRouteAndTheUpload(t *testing.T) {
	withAndWithoutACopy(t, func(t *testing.T, limit func(http.Handler) http.Handler) {
		mux := http.NewServeMux()
		mux.HandleFunc("POST /things/{id}", func(_ http.ResponseWriter, r *http.Request) { r.FormValue("name") })
		var body bytes.Buffer
		form := multipart.NewWriter(&body)
		testutil.Must(t, errors.Join(form.WriteField("name", "ann"), form.Close()))
		r := httptest.NewRequest("POST", "/things/7", strings.NewReader(body.String()))
		r.Header.Set("Content-Type", form.FormDataContentType())
		limit(mux).ServeHTTP(httptest.NewRecorder(), r)
		testutil.Equal(t, "the route", r.Pattern+" "+r.PathValue("id"), "POST /things/{id} 7")
		testutil.Equal(t, "it has the upload", r.MultipartForm != nil, true)
	})
}

func TestOuterCodeStillSeesTheParsedForm(t *testing.T) {
	withAndWithoutACopy(t, func(t *testing.T, limit func(http.Handler) http.Handler) {
		r := httptest.NewRequest("POST", "/", strings.NewReader("name=ann"))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		parse := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { r.ParseForm() })
		limit(parse).ServeHTTP(httptest.NewRecorder(), r)
		testutil.Equal(t, "the name", r.FormValue("name"), "ann")
	})
}

func TestAPermitThatWasNeverUsedReturnsItsCredits(t *testing.T) {
	c := rltest.New(t, application).Client()
	_, err := c.AddCredits(t.Context(), api.CreditRequest{Policy: "prepaid", Key: caller, ID: "pack", Amount: 50})
	testutil.Must(t, err)
	for range 10 {
		get(rlhttp.New(c, "prepaid", rlhttp.WithPermit())(rlhttp.New(c, "search")(hello)))
	}
	wantLeft(t, c, "prepaid", 1, 47)
}

func TestABudgetThatIsFullAgainDoesNotStopTheRefundOfOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rltest.New(t, application, rltest.Running()).Client()
		also := func(*http.Request) []client.TakeOption { return []client.TakeOption{client.Also("fast", caller)} }
		get(rlhttp.New(c, "search", unlessFailed, rlhttp.WithOptions(also))(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			time.Sleep(time.Second)
			_, err := c.Take(t.Context(), "fast", caller, 100)
			testutil.Must(t, err)
		})))
		wantLeft(t, c, "search", 3)
		wantLeft(t, c, "fast", 0)
	})
}

func TestOnlyTheRequestsOwnDenialRefundsIt(t *testing.T) {
	c := rltest.New(t, application).Client()
	quota, search := rlhttp.New(c, "quota"), rlhttp.New(c, "search")(hello)
	batch := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		search.ServeHTTP(httptest.NewRecorder(), r.Clone(r.Context()))
	})
	for range 5 {
		wantStatus(t, get(quota(batch)), 200)
	}
	wantStatus(t, get(quota(http.TimeoutHandler(search, time.Minute, ""))), 429)
	wantLeft(t, c, "quota", 95)
}

func TestARequestWithAnIDIsBilledOnce(t *testing.T) {
	c := rltest.New(t, application).Client()
	quota := rlhttp.New(c, "quota", rlhttp.WithOptions(func(*http.Request) []client.TakeOption {
		return []client.TakeOption{client.RequestID("order-7")}
	}))
	turnedAway := quota(rlhttp.New(c, "search", rlhttp.WithKey(rlhttp.ByHeader("Missing")))(hello))
	wantStatus(t, get(turnedAway), 400)
	wantStatus(t, get(quota(hello)), 200)
	wantStatus(t, get(turnedAway), 400)
	wantLeft(t, c, "quota", 99)
}

func TestWithPermitKeepsTheFallbackOfAPolicyWithoutPermits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := rltest.New(t, application, rltest.Running())
		c, quiet := s.Client(), rlhttp.OnError(func(*http.Request, error) {})
		fast, jobs := rlhttp.New(c, "fast", rlhttp.WithPermit())(hello), rlhttp.New(c, "jobs", rlhttp.WithPermit(), quiet)(hello)
		wantStatus(t, get(fast), 200)
		s.SetOutage(rltest.NoLeader)
		wantStatus(t, get(fast), 200)
		wantStatus(t, get(jobs), 503)
	})
}

func TestACallerWhoIsStillThereGets503DuringAShutdown(t *testing.T) {
	ctx, stop := context.WithCancelCause(t.Context())
	stop(errors.New("terminated")) // as signal.NotifyContext does
	w := httptest.NewRecorder()
	rlhttp.New(rltest.New(t, application).Client(), "address")(hello).
		ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/", nil))
	wantStatus(t, w.Result(), 503)
}

func TestFailingOpenIsReportedOnceForEachOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := rltest.New(t, application, rltest.Running())
		var warnings []string
		onError := rlhttp.OnError(func(_ *http.Request, err error) { warnings = append(warnings, err.Error()) })
		h := rlhttp.New(s.Client(client.WithUnavailable(client.Open)), "fast", onError)(hello)
		for i, outage := range []rltest.Outage{rltest.NoAnswer, rltest.Healthy, rltest.NoLeader, rltest.Healthy} {
			s.SetOutage(outage)
			for range 20 {
				wantStatus(t, get(h), 200)
				time.Sleep(time.Second)
			}
			testutil.Equal(t, "the warnings", len(warnings), i/2+1)
		}
		testutil.Contains(t, "the warning", warnings[0], "fast", "without a limit")
	})
}

func TestLimitingLocallyIsReportedToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := rltest.New(t, "{name: p, limits: [{rate: 9, per: 1s}], on_unavailable: local}", rltest.Running())
		var warnings []string
		onError := rlhttp.OnError(func(_ *http.Request, err error) { warnings = append(warnings, err.Error()) })
		h := rlhttp.New(s.Client(), "p", onError)(hello)
		for range 5 {
			wantStatus(t, get(h), 200)
			s.SetOutage(rltest.NoAnswer)
		}
		testutil.Equal(t, "the warnings", len(warnings), 1)
		testutil.Contains(t, "the warning", fmt.Sprint(warnings), "counts requests locally")
	})
}

func TestParallelTestsCanShareARequest(t *testing.T) {
	c := rltest.New(t, application).Client()
	r, begun, end := httptest.NewRequest("GET", "/", nil), make(chan bool), make(chan bool)
	wait := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { begun <- true; <-end })
	h := rlhttp.New(c, "quota")(rlhttp.New(c, "search")(wait))
	defer close(end)
	for range 3 {
		go h.ServeHTTP(httptest.NewRecorder(), r)
		<-begun
	}
	h.ServeHTTP(httptest.NewRecorder(), r) // its denial refunds only its own take
	wantLeft(t, c, "quota", 97)
}

func TestABatchIsBilledAlthoughItsRequestsShareItsHeader(t *testing.T) {
	c := rltest.New(t, application).Client()
	quota, search := rlhttp.New(c, "quota"), rlhttp.New(c, "search")(hello)
	post := func(h http.HandlerFunc) {
		quota(h).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", "/api/batch", nil))
	}
	for _, path := range []string{"/search", "/api/batch"} {
		post(func(_ http.ResponseWriter, r *http.Request) {
			for range 5 {
				inner, _ := http.NewRequest("POST", path, nil)
				inner.Header, inner.RemoteAddr = r.Header, r.RemoteAddr
				search.ServeHTTP(httptest.NewRecorder(), inner)
			}
		})
	}
	post(func(_ http.ResponseWriter, r *http.Request) {
		inner := *r
		inner.URL = &url.URL{Path: "/search"}
		search.ServeHTTP(httptest.NewRecorder(), &inner)
	})
	wantLeft(t, c, "quota", 97)

	post(http.TimeoutHandler(http.StripPrefix("/api", search), time.Minute, "").ServeHTTP) // this is no batch
	wantLeft(t, c, "quota", 97)
}

func TestOuterCodeStillSeesTheRouteOfAGRPCCall(t *testing.T) {
	withAndWithoutACopy(t, func(t *testing.T, limit func(http.Handler) http.Handler) {
		mux := http.NewServeMux()
		mux.Handle("/shop.Shop/", hello)
		r := httptest.NewRequest("POST", "/shop.Shop/Buy", nil)
		r.Header.Set("Content-Type", "application/grpc")
		limit(mux).ServeHTTP(httptest.NewRecorder(), r)
		testutil.Equal(t, "the route", r.Pattern, "/shop.Shop/")
	})
}
