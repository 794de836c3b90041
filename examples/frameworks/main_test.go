package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/labstack/echo/v4"

	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
)

func newStore(t *testing.T) *rltest.Store {
	policies, err := os.ReadFile("../application/policies.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return rltest.New(t, string(policies))
}

func try(h http.Handler, path, password string) *httptest.ResponseRecorder {
	r := httptest.NewRequest("POST", path, strings.NewReader("password="+password))
	r.Header = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "X-User": {"ann"}}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func TestOnlyFailedLoginsCountInEachFramework(t *testing.T) {
	for _, framework := range []string{"chi", "gin", "echo"} {
		h := routes(newStore(t).Client())
		var statuses []int
		var last *httptest.ResponseRecorder
		for _, password := range strings.Split("open+sesame,a,open+sesame,b,c,d,e,open+sesame", ",") {
			last = try(h, "/"+framework+"/login", password)
			statuses = append(statuses, last.Code)
		}
		if got := fmt.Sprint(statuses); got != "[200 403 200 403 403 403 403 429]" {
			t.Errorf("%s: got the statuses %s", framework, got)
		}
		const want = `["default";q=300;w=300, "notes/login-account/default";q=5;w=900]`
		if got := fmt.Sprint(map[string][]string(last.Header())["RateLimit-Policy"]); got != want {
			t.Errorf("%s: got the policies %s, want %s", framework, got, want)
		}
	}
}

func TestEchosPlainWrapperTakesNoErrorForASuccess(t *testing.T) {
	failures := rlhttp.New(newStore(t).Client(), "notes/login-account",
		rlhttp.RefundIf(func(_ *http.Request, status int) bool { return status < 400 }))
	router := echo.New()
	router.POST("/login", func(echo.Context) error { return echo.ErrForbidden }, echo.WrapMiddleware(failures))
	for range 5 {
		try(router, "/login", "wrong")
	}
	if got := try(router, "/login", "wrong").Code; got != http.StatusTooManyRequests {
		t.Errorf("the sixth wrong password got %d, want 429", got)
	}
}
