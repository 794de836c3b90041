// Command frameworks puts the same two limits into chi, gin and echo: one on the site, and one on failed logins.
// With rlstore dev -f ../application/policies.yaml running, start it with go run . in this directory, and try:
//
//	curl -i -X POST -H 'X-User: ann' http://127.0.0.1:8080/gin/login
package main

import (
	"log"
	"net/http"

	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5"
	"github.com/labstack/echo/v4"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
)

type middleware = func(http.Handler) http.Handler

func main() {
	c, err := client.New([]string{"http://127.0.0.1:8101"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	log.Print(http.ListenAndServe("127.0.0.1:8080", routes(c)))
}

func routes(c *client.Client) http.Handler {
	site := rlhttp.New(c, "notes/site")
	failures := rlhttp.New(c, "notes/login-account", rlhttp.WithKey(rlhttp.ByHeader("X-User")),
		rlhttp.RefundIf(func(_ *http.Request, status int) bool { return status < 400 }))
	mux := http.NewServeMux()
	mux.Handle("/chi/", http.StripPrefix("/chi", withChi(site, failures)))
	mux.Handle("/gin/", http.StripPrefix("/gin", withGin(site, failures)))
	mux.Handle("/echo/", http.StripPrefix("/echo", withEcho(site, failures)))
	return mux
}

func passwordIsCorrect(r *http.Request) bool { return r.PostFormValue("password") == "open sesame" }

func withChi(site, failures middleware) http.Handler {
	login := func(w http.ResponseWriter, r *http.Request) {
		if !passwordIsCorrect(r) {
			w.WriteHeader(http.StatusForbidden)
		}
	}

	router := chi.NewRouter()
	router.Use(site)
	router.With(failures).Post("/login", login)
	return router
}

func inGin(limit func(http.Handler) http.Handler) gin.HandlerFunc {
	return func(c *gin.Context) {
		passed := false
		limit(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			passed, c.Request = true, r
			c.Next()
		})).ServeHTTP(c.Writer, c.Request)
		if !passed {
			c.Abort()
		}
	}
}

func withGin(site, failures middleware) http.Handler {
	login := func(c *gin.Context) {
		if !passwordIsCorrect(c.Request) {
			c.AbortWithStatus(http.StatusForbidden)
		}
	}

	router := gin.New()
	router.Use(inGin(site))
	router.POST("/login", inGin(failures), login)
	return router
}

func inEcho(limit func(http.Handler) http.Handler) echo.MiddlewareFunc {
	return func(next echo.HandlerFunc) echo.HandlerFunc {
		return echo.WrapMiddleware(limit)(func(c echo.Context) error {
			err := next(c)
			if err != nil {
				c.Error(err) // sets its status now, for RefundIf
			}
			return err
		})
	}
}

func withEcho(site, failures middleware) http.Handler {
	login := func(c echo.Context) error {
		if !passwordIsCorrect(c.Request()) {
			return echo.ErrForbidden
		}
		return c.NoContent(http.StatusOK)
	}

	router := echo.New()
	router.Use(inEcho(site))
	router.POST("/login", login, inEcho(failures))
	return router
}
