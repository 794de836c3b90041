package rlhttp_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"

	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
)

func Example() {
	store, err := rltest.Open("name: api\nlimits: [{name: burst, rate: 1, per: 1m}]")
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	c := store.Client() // in production: client.New(endpoints)

	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "hello") })
	limit := rlhttp.New(c, "api",
		rlhttp.WithKey(rlhttp.ByIP(netip.MustParsePrefix("10.0.0.0/8"))),
		rlhttp.WithSkip(func(r *http.Request) bool { return r.URL.Path == "/healthz" }))
	handler := limit(mux)

	for range 2 {
		r := httptest.NewRequest("GET", "/", nil)
		r.RemoteAddr = "10.0.0.1:4711" // the load balancer
		r.Header.Set("X-Forwarded-For", "192.0.2.7")
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, r)
		fmt.Printf("%d %s retry after %qs\n", w.Code, rawHeader(w.Header(), "RateLimit"), w.Header().Get("Retry-After"))
	}
	// Output:
	// 200 ["burst";r=0;t=60;a=0;w=60] retry after ""s
	// 429 ["burst";r=0;t=60;a=0;w=60] retry after "60"s
}

// Writes have a stricter policy than reads.
func ExampleWithPolicy() {
	store, err := rltest.Open(`
name: api/write
limits: [{rate: 1, per: 1m}]
---
name: api/read
limits: [{rate: 100, per: 1m}]
`)
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	c := store.Client() // in production: client.New(endpoints)

	limit := rlhttp.New(c, "",
		rlhttp.WithKey(rlhttp.Hashed(rlhttp.ByHeader("X-Api-Key"))),
		rlhttp.WithPolicy(func(r *http.Request) string {
			if r.Method == http.MethodGet {
				return "api/read"
			}
			return "api/write"
		}),
		rlhttp.OnError(func(r *http.Request, err error) { log.Print(err) })) // such as a missing policy

	handler := limit(http.NotFoundHandler())
	for _, call := range []struct{ method, apiKey string }{{"POST", "k1"}, {"GET", "k1"}, {"GET", ""}} {
		r := httptest.NewRequest(call.method, "/", nil)
		r.Header.Set("X-Api-Key", call.apiKey)
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, r)
		fmt.Println(w.Code, rawHeader(w.Header(), "RateLimit"))
	}
	// Output:
	// 404 ["default";r=0;t=60;a=0;w=60]
	// 404 ["default";r=99;t=1;a=99;w=1]
	// 400 []
}

// Customers have API keys. All others are anonymous and have a lower limit.
func ExampleWithAnonymous() {
	store, err := rltest.Open(`
name: public
limits: [{rate: 100, per: 1s}]
anonymous:
  limits: [{rate: 5, per: 1s}]
`)
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	c := store.Client() // in production: client.New(endpoints)
	customer := func(r *http.Request) string { return map[string]string{"k1": "ann"}[r.Header.Get("X-Api-Key")] }

	limit := rlhttp.New(c, "public",
		rlhttp.WithKey(customer), // returns "" if the API key is missing or wrong
		rlhttp.WithAnonymous(rlhttp.ByIP(netip.MustParsePrefix("10.0.0.0/8"))))

	handler := limit(http.NotFoundHandler())
	for _, apiKey := range []string{"k1", "wrong", ""} {
		r := httptest.NewRequest("GET", "/", nil)
		r.Header.Set("X-Api-Key", apiKey)
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, r)
		fmt.Println(rawHeader(w.Header(), "RateLimit"))
	}
	// Output:
	// ["default";r=99;t=1;a=99;w=1]
	// ["default";r=4;t=1;a=4;w=1]
	// ["default";r=3;t=1;a=3;w=1]
}

// A login form limits attempts from each address and on each account. Attackers can't lock out
// people who have logged in before, because their browsers have a cookie.
func ExampleWithAnonymous_login() {
	store, err := rltest.Open(`
name: login/attempts
limits: [{rate: 30, per: 1m, burst: 100}]
---
name: login/address
limits: [{rate: 1, per: 1m, burst: 20}]
---
name: login/account
limits: [{rate: 1, per: 3m, burst: 10}]
anonymous:
  limits: [{rate: 1, per: 3m, burst: 10}]
`)
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	c := store.Client() // in production: client.New(endpoints)
	mux := http.NewServeMux()
	cookies := map[string]string{"secret": "ann@example.com"} // from earlier logins
	passwordIsCorrect := func(_, password string) bool { return password == "right" }

	address := rlhttp.ByIP(netip.MustParsePrefix("127.0.0.1/32"))
	account := func(r *http.Request) string { return strings.ToLower(strings.TrimSpace(r.PostFormValue("email"))) }
	knownBrowser := func(r *http.Request) string {
		cookie, err := r.Cookie("known")
		if err != nil || cookies[cookie.Value] != account(r) {
			return "" // the attempt is anonymous
		}
		return account(r)
	}
	attempts := rlhttp.New(c, "login/attempts", rlhttp.WithKey(address))
	unlessWrong := rlhttp.RefundOnSuccess()
	perAddress := rlhttp.New(c, "login/address", rlhttp.WithKey(address), unlessWrong)
	perAccount := rlhttp.New(c, "login/account", rlhttp.WithKey(knownBrowser), rlhttp.WithAnonymous(account), unlessWrong)

	login := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !passwordIsCorrect(account(r), r.PostFormValue("password")) {
			http.Error(w, "wrong password", http.StatusForbidden)
			return
		}
		rlhttp.MarkSuccess(r.Context())
		if owner := knownBrowser(r); owner != "" {
			c.RefundN(r.Context(), "login/account", owner, 10) // clears earlier failures; after an error, they still count
		}
	})
	mux.Handle("POST /login", attempts(perAddress(perAccount(login))))

	try := func(times int, cookie, password string) (statuses []int) {
		for spaces := range times {
			form := "email=Ann@example.com" + strings.Repeat("+", spaces) + "&password=" + password
			r := httptest.NewRequest("POST", "/login", strings.NewReader(form))
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			r.AddCookie(&http.Cookie{Name: "known", Value: cookie})
			w := httptest.NewRecorder()
			mux.ServeHTTP(w, r)
			statuses = append(statuses, w.Code)
		}
		return statuses
	}
	fmt.Println("Ann, on a new laptop:", try(11, "", "right"))
	fmt.Println("an attacker:", try(11, "", "guess"))
	fmt.Println("Ann, with her cookie:", try(11, "secret", "right"))
	fmt.Println("the attacker again:", try(1, "", "guess"))
	fmt.Println("Ann mistypes:", try(3, "secret", "wrong"), try(1, "secret", "right"))
	left, _ := c.Peek(context.Background(), "login/account", "ann@example.com")
	fmt.Println("her attempts left:", left.Remaining)
	try(100, "", "guess")
	fmt.Println("the attacker's address, even with a correct password:", try(1, "secret", "right"))
	// Output:
	// Ann, on a new laptop: [200 200 200 200 200 200 200 200 200 200 200]
	// an attacker: [403 403 403 403 403 403 403 403 403 403 429]
	// Ann, with her cookie: [200 200 200 200 200 200 200 200 200 200 200]
	// the attacker again: [429]
	// Ann mistypes: [403 403 403] [200]
	// her attempts left: 10
	// the attacker's address, even with a correct password: [429]
}
