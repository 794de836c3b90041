package frameworks

import (
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5"
	chiware "github.com/go-chi/chi/v5/middleware"
	"github.com/gofiber/fiber/v2"
	"github.com/gofiber/fiber/v2/middleware/adaptor"
	echo4 "github.com/labstack/echo/v4"
	echo5 "github.com/labstack/echo/v5"

	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
)

// attempt checks a password, and returns the status to send, or storedError.
type attempt func(context.Context) int

// storedError makes a handler leave the response to an outer middleware.
const storedError = 0

var loginApps = map[string]func(failures middleware, try attempt) http.Handler{
	"chi": func(failures middleware, try attempt) http.Handler {
		router := chi.NewRouter()
		router.With(failures).Post("/login", func(w http.ResponseWriter, r *http.Request) {
			if status := try(r.Context()); status != storedError {
				w.WriteHeader(status)
			}
		})
		return router
	},
	"gin": func(failures middleware, try attempt) http.Handler {
		gin.SetMode(gin.ReleaseMode)
		router := gin.New()
		router.POST("/login", inGin(failures), func(c *gin.Context) {
			if status := try(c.Request.Context()); status != storedError {
				c.String(status, "a page")
				return
			}
			c.Error(errPassword)
		})
		return router
	},
	"echo4": func(failures middleware, try attempt) http.Handler {
		router := echo4.New()
		router.POST("/login", func(c echo4.Context) error {
			if status := try(c.Request().Context()); status != storedError {
				return c.NoContent(status)
			}
			c.Set("error", errPassword)
			return nil
		}, inEcho4(failures))
		return router
	},
	"echo5": func(failures middleware, try attempt) http.Handler {
		router := echo5.New()
		router.POST("/login", func(c *echo5.Context) error {
			if status := try(c.Request().Context()); status != storedError {
				return c.NoContent(status)
			}
			c.Set("error", errPassword)
			return nil
		}, inEcho5(failures))
		return router
	},
	"fiber": func(failures middleware, try attempt) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			app := fiber.New()
			app.Use(func(c *fiber.Ctx) error {
				c.SetUserContext(r.Context()) // for its deadline
				return c.Next()
			})
			app.Post("/login", inFiber(failures), func(c *fiber.Ctx) error {
				if status := try(c.UserContext()); status != storedError {
					return c.SendStatus(status)
				}
				c.Locals("error", errPassword)
				return nil
			})
			adaptor.FiberApp(app)(w, r)
		})
	},
	"huma": func(failures middleware, try attempt) http.Handler {
		return humaLogin(try, inHuma(failures))
	},
	"huma, with a wrapped context": func(failures middleware, try attempt) http.Handler {
		wrap := func(c huma.Context, next func(huma.Context)) { next(huma.WithValue(humaWrapper{c}, userKey{}, "ann")) }
		return humaLogin(try, wrap, inHuma(failures))
	},
	"connect": func(failures middleware, try attempt) http.Handler {
		rpc, mux := connect.NewServer(inConnect(failures)), http.NewServeMux()
		rpc.Register(connectMethod(connect.Spec{Procedure: "/login"}, func(ctx context.Context) error {
			if try(ctx) == storedError {
				return errPassword
			}
			return nil
		}))
		connecthttp.Mount(mux, rpc)
		return mux
	},
}

type humaContext = huma.Context

type humaWrapper struct{ humaContext }

func (w humaWrapper) Unwrap() huma.Context { return w.humaContext }

func humaLogin(try attempt, middlewares ...func(huma.Context, func(huma.Context))) http.Handler {
	type output struct{ Status int }
	mux := http.NewServeMux()
	api := humago.New(mux, huma.DefaultConfig("app", "1"))
	api.UseMiddleware(middlewares...)
	huma.Post(api, "/login", func(ctx context.Context, _ *struct{}) (*output, error) {
		if status := try(ctx); status != storedError {
			return &output{status}, nil
		}
		return nil, errPassword
	})
	return mux
}

// postLogin returns the status behind chi's Timeout.
func postLogin(app http.Handler) (status int) {
	defer func() {
		if recover() != nil {
			status = http.StatusInternalServerError
		}
	}()
	w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/login", strings.NewReader("{}"))
	r.Header.Set("Content-Type", "application/json")
	chiware.Timeout(time.Second)(app).ServeHTTP(w, r)
	return w.Code
}

func timeOut(ctx context.Context) int {
	<-ctx.Done()
	return storedError
}

func TestOnlyWrongPasswordsCountHoweverALoginResponds(t *testing.T) {
	responses := map[string]attempt{
		"a redirect":     func(context.Context) int { return http.StatusSeeOther },
		"a 200":          func(context.Context) int { return http.StatusOK },
		"a stored error": func(context.Context) int { return storedError },
		"a panic":        func(context.Context) int { panic("a bug") },
		"a timeout":      timeOut,
	}
	for framework, newApp := range loginApps {
		for name, respond := range responses {
			t.Run(framework+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { checkLogin(t, newApp, respond) })
			})
		}
	}
}

func checkLogin(t *testing.T, newApp func(middleware, attempt) http.Handler, respond attempt) {
	c := rltest.New(t, policies).Client()
	account := func(*http.Request) string { return "ann" }
	failures := rlhttp.New(c, "login", rlhttp.WithKey(account), rlhttp.RefundOnSuccess())
	var password string
	checked := map[string]int{}
	app := newApp(failures, func(ctx context.Context) int {
		checked[password]++
		if password == "right" {
			rlhttp.MarkSuccess(ctx)
		}
		return respond(ctx)
	})
	for _, password = range []string{"right", "wrong"} {
		for range 5 {
			postLogin(app)
		}
	}
	if want := map[string]int{"right": 5, "wrong": 3}; !maps.Equal(checked, want) {
		t.Errorf("the handler checked %v, want %v", checked, want)
	}
	if status := postLogin(app); status != http.StatusTooManyRequests {
		t.Errorf("the last guess got %d, want 429", status)
	}
}

func TestHumaAcceptsAnUncomparableContext(t *testing.T) {
	type uncomparable struct {
		context.Context
		_ []int
	}
	override := func(c huma.Context, next func(huma.Context)) {
		next(huma.WithContext(c, uncomparable{Context: c.Context()}))
	}
	limit := rlhttp.New(rltest.New(t, policies).Client(), "login")
	app := humaLogin(func(context.Context) int { return http.StatusOK }, override, inHuma(limit))
	w := httptest.NewRecorder()
	app.ServeHTTP(w, httptest.NewRequest("POST", "/login", nil))
	if w.Code != http.StatusOK {
		t.Errorf("got %d, want 200", w.Code)
	}
}

func TestHumaLeaksNoCanceledContextToOuterMiddleware(t *testing.T) {
	cancelAfterward := func(c huma.Context, next func(huma.Context)) {
		ctx, cancel := context.WithCancel(c.Context())
		defer cancel()
		next(huma.WithContext(humaWrapper{c}, ctx))
	}
	limit := rlhttp.New(rltest.New(t, policies).Client(), "login", rlhttp.RefundOnSuccess())
	app := humaLogin(func(context.Context) int { return http.StatusOK }, cancelAfterward, inHuma(limit))
	w := httptest.NewRecorder()
	r := httptest.NewRequest("POST", "/login", nil)
	app.ServeHTTP(w, r)
	if err := r.Context().Err(); err != nil || w.Code != http.StatusOK {
		t.Errorf("got status %d and context error %v, want 200 and none", w.Code, err)
	}
}

func TestChisTimeoutIsRefunded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unlessServed := rlhttp.RefundIf(func(_ *http.Request, status int) bool { return status >= 500 })
		app := loginApps["chi"](rlhttp.New(rltest.New(t, policies).Client(), "login", unlessServed), timeOut)
		for range 5 { // more than the limit
			if status := postLogin(app); status != http.StatusGatewayTimeout {
				t.Errorf("got %d, want 504", status)
			}
		}
	})
}
